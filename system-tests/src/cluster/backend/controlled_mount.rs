//! A quotafs mount that the `quotafs` command can inspect and change.

use std::fs;
use std::path::Path;
use std::sync::mpsc::channel;

use anyhow::Context as _;
use parking_lot::Mutex;
use quotafs::Mount;
use quotafs::control::{Server, Stop, socket_of};
use quotafs::fault::Faults;
use quotafs::quota::Limits;
use quotafs::volume::Volume;

/// A quotafs mount with a control socket, unmounted on drop. Its files are removed with the test run's directory.
#[derive(Debug)]
pub(super) struct ControlledMount {
    pub(super) mount: Mount,
    /// The mutex exists only to make this type `Sync`.
    server: Mutex<Option<Server>>,
}

impl ControlledMount {
    pub(super) fn new(home: &Path, name: &str, bytes: u64, power_loss: bool) -> anyhow::Result<Self> {
        let home = home.canonicalize()?;
        let backing = home.join("backing").join(name);
        let mountpoint = home.join(name);
        for path in [&backing, &mountpoint] {
            fs::create_dir_all(path).with_context(|| format!("creating {}", path.display()))?;
        }

        let limits = Limits { bytes: Some(bytes), ..Limits::default() };
        limits.check()?;
        let volume = Volume::open(&backing, limits, &mut |_| ())?;
        let volume = if power_loss { volume.with_record() } else { volume };
        let mount = Mount::temporary(volume, Faults::new(0, power_loss), &mountpoint)?;

        let (stop, stops) = channel::<Stop>();
        let server =
            Server::start(&socket_of(&mountpoint), &mount, stop).context("opening the control socket")?;
        std::thread::spawn(move || {
            for stop in stops {
                // Reject an unmount request that arrives on the control socket, because the test runner owns this
                // mount. Ignore a send error, because the requesting client may have disconnected.
                let _ =
                    stop.done.send(Err("system-tests owns this disk, and unmounts it when it exits".into()));
            }
        });
        Ok(Self { mount, server: Mutex::new(Some(server)) })
    }
}

impl Drop for ControlledMount {
    fn drop(&mut self) {
        *self.server.get_mut() = None;
        if let Err(error) = self.mount.unmount(true) {
            // Only log the failure, because the unmount is retried when the test run's directory is removed.
            tracing::warn!(mount = %self.mount.path().display(), %error, "cannot unmount");
        }
    }
}
