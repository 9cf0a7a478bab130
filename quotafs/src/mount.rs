//! A volume, mounted.

use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use fuser::{BackgroundSession, MountOption, Session, SessionACL};
use rustix::io::Errno;
use rustix::mount::UnmountFlags;

use crate::durability::{Loss, Survives};
use crate::fault::Faults;
use crate::fuse::{Kernel, Server, Turns};
use crate::trace::Trace;
use crate::volume::{CrashError, Volume};

/// The filesystem's type in `/proc/mounts` is `fuse.` and this.
pub(crate) const SUBTYPE: &str = "quotafs";

/// The number of session threads: half of the CPUs, because the callers need the others. The kernel wakes
/// them in turn, so more make each request slower. Blocking calls run on other threads.
fn threads() -> usize {
    std::thread::available_parallelism().map_or(2, |processors| (processors.get() / 2).clamp(2, 8))
}

/// A mounted volume; unmounted on drop.
#[derive(Debug)]
pub struct Mount {
    volume: Arc<Volume>,
    faults: Faults,
    kernel: Kernel,
    path: PathBuf,
    session: Option<BackgroundSession>,
}

impl Mount {
    /// Mount a volume on an empty directory. `ended` is notified when it is unmounted for any reason.
    pub fn new(volume: Volume, faults: Faults, path: &Path, ended: Sender<()>) -> io::Result<Self> {
        Self::start(volume, faults, path, ended, fusermount().is_some())
    }

    /// The same for a mount that the caller watches over. The helper that unmounts for a process that is gone
    /// would only be in the way: it leaves those waiting who use the mount.
    pub(crate) fn watched(volume: Volume, faults: Faults, path: &Path) -> io::Result<Self> {
        Self::start(volume, faults, path, channel().0, false)
    }

    fn start(
        volume: Volume,
        faults: Faults,
        path: &Path,
        ended: Sender<()>,
        is_helped: bool,
    ) -> io::Result<Self> {
        for root in
            [std::fs::canonicalize(path)?, std::path::absolute(path)?, std::path::absolute(volume.root())?]
        {
            faults.add_root(root);
        }
        let volume = Arc::new(volume);
        let kernel = Kernel::new(volume.clone());
        let threads = threads();
        let turns = Arc::new(Turns::new(threads));
        let server = Server::new(faults.clone(), kernel.clone(), (threads, turns.clone()), ended);
        let session = Session::new(server, path, &config(&volume, threads, is_helped))?;
        turns.connect(session.as_fd().try_clone_to_owned()?);
        let session = session.spawn()?;
        kernel.connect(session.notifier());
        faults.on_change({
            let kernel = kernel.clone();
            let volume = volume.clone();
            move |wants_past| {
                volume.keep_past(wants_past);
                kernel.forget_all();
            }
        });
        Ok(Self { volume, faults, kernel, path: path.to_owned(), session: Some(session) })
    }

    /// Where it is mounted.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The filesystem.
    pub fn volume(&self) -> &Arc<Volume> {
        &self.volume
    }

    /// Its faults.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// Lose the power, where a record of what is durable is kept.
    pub fn crash(&self, survives: Survives) -> Result<Loss, CrashError> {
        self.kernel.crash(survives)
    }

    /// Make everything durable. `sync(2)` and `syncfs(2)` do not reach the mount.
    pub fn sync(&self) -> io::Result<()> {
        Ok(self.kernel.sync()?)
    }

    /// Collect the operations from now on.
    pub fn trace(&self) -> Trace {
        self.kernel.trace()
    }

    pub(crate) fn kernel(&self) -> &Kernel {
        &self.kernel
    }

    /// Unmount. If it is in use, also by a call that hangs on a fault, it stays mounted as it is (`EBUSY`),
    /// unless `force` takes it away from its users; then such calls continue first.
    pub fn unmount(&mut self, force: bool) -> io::Result<()> {
        if !force {
            detach(&self.path, false)?;
        }
        self.faults.clear();
        match self.session.take().map(BackgroundSession::umount_and_join) {
            // Its users have until this process ends.
            Some(Err(error)) if force && error.raw_os_error() == Some(libc::EBUSY) => Ok(()),
            // `detach` has done it. The kernel ends the connection a little later, and fuser goes by that.
            Some(Err(error)) if !force && error.raw_os_error() == Some(libc::EINVAL) => Ok(()),
            result => result.unwrap_or(Ok(())),
        }
    }
}

/// Take a mount out of the tree; with `force` even if it is in use or nobody serves it.
pub(crate) fn detach(path: &Path, force: bool) -> io::Result<()> {
    let flags = if force { UnmountFlags::DETACH } else { UnmountFlags::empty() } | UnmountFlags::NOFOLLOW;
    match rustix::mount::unmount(path, flags) {
        // Others than root have to ask the helper.
        Err(Errno::PERM) => {
            let options = if force { "-uz" } else { "-u" };
            let output =
                std::process::Command::new("fusermount3").arg(options).arg("--").arg(path).output()?;
            let reason = || io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned());
            if output.status.success() { Ok(()) } else { Err(reason()) }
        }
        result => Ok(result?),
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        self.faults.clear();
    }
}

fn config(volume: &Volume, threads: usize, is_helped: bool) -> fuser::Config {
    let mut config = fuser::Config::default();
    let is_root = rustix::process::geteuid().is_root();
    // Mounted without the helper, it has no subtype; libfuse's custom is then to put that before the name.
    let subtype = if is_root && !is_helped { format!("{SUBTYPE}#") } else { String::new() };
    config.mount_options = vec![
        MountOption::FSName(format!("{subtype}{}", volume.root().display())),
        MountOption::Subtype(SUBTYPE.to_owned()),
        MountOption::DefaultPermissions,
    ];
    if is_root {
        config.acl = SessionACL::All;
        config.mount_options.extend([MountOption::Dev, MountOption::Suid]);
        if is_helped {
            // Its helper unmounts when this process is gone, however it went.
            config.mount_options.push(MountOption::AutoUnmount);
        }
    }
    config.n_threads = Some(threads);
    config.clone_fd = true;
    config
}

/// The helper that mounts for users other than root, if it is installed.
pub(crate) fn fusermount() -> Option<std::fs::Metadata> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).find_map(|directory| directory.join("fusermount3").metadata().ok())
}
