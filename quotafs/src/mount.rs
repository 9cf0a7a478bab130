//! Mounts and unmounts a volume.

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

/// The FUSE subtype: `/proc/mounts` shows the type as `fuse.quotafs`.
pub(crate) const SUBTYPE: &str = "quotafs";

/// The number of threads that read FUSE requests. Uses half of the CPUs, leaving the rest to the programs that use
/// the mount. More threads would make each request slower, because the kernel wakes them in rotation. Blocking calls
/// can be handed to separate worker threads.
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

    /// Like [`new`](Self::new), for a mount that a watchdog process cleans up if this process dies. It does not use
    /// `fusermount3`'s auto-unmount, which does not abort the FUSE connection and so could leave the mount's users
    /// blocked.
    pub(crate) fn watched(volume: Volume, faults: Faults, path: &Path) -> io::Result<Self> {
        Self::start(volume, faults, path, channel().0, false)
    }

    fn start(
        volume: Volume,
        faults: Faults,
        path: &Path,
        ended: Sender<()>,
        uses_fusermount: bool,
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

        let session = Session::new(server, path, &config(&volume, threads, uses_fusermount))?;
        turns.connect(session.as_fd().try_clone_to_owned()?);
        let session = session.spawn()?;
        kernel.connect(session.notifier());

        faults.on_change({
            let kernel = kernel.clone();
            let volume = volume.clone();
            move |needs_stale_data| {
                volume.keep_past(needs_stale_data);
                kernel.invalidate_all();
            }
        });
        Ok(Self { volume, faults, kernel, path: path.to_owned(), session: Some(session) })
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The filesystem.
    pub fn volume(&self) -> &Arc<Volume> {
        &self.volume
    }

    /// The mount's fault rules.
    pub fn faults(&self) -> &Faults {
        &self.faults
    }

    /// Simulates a power loss. Requires durability tracking.
    pub fn crash(&self, survives: Survives) -> Result<Loss, CrashError> {
        self.kernel.crash(survives)
    }

    /// Makes all changes durable. Use this instead of `sync(2)` or `syncfs(2)`, which the kernel does not forward to
    /// this mount.
    pub fn sync(&self) -> io::Result<()> {
        Ok(self.kernel.sync()?)
    }

    /// Starts tracing the mount's operations.
    pub fn trace(&self) -> Trace {
        self.kernel.trace()
    }

    pub(crate) fn kernel(&self) -> &Kernel {
        &self.kernel
    }

    /// Unmounts. Fails with `EBUSY` and changes nothing if the mount is in use, including by a call that
    /// hangs on a fault. With `force`, hung calls are resumed and the mount is detached anyway.
    pub fn unmount(&mut self, force: bool) -> io::Result<()> {
        if !force {
            detach(&self.path, false)?;
        }
        self.faults.clear();
        match self.session.take().map(BackgroundSession::umount_and_join) {
            // A forced unmount ignores `EBUSY`. Processes that still use the mount are served until this process
            // exits.
            Some(Err(error)) if force && error.raw_os_error() == Some(libc::EBUSY) => Ok(()),
            // Ignore `EINVAL`: `detach` has already unmounted, but fuser tries again if the kernel has not yet
            // closed the connection.
            Some(Err(error)) if !force && error.raw_os_error() == Some(libc::EINVAL) => Ok(()),
            result => result.unwrap_or(Ok(())),
        }
    }
}

/// Unmounts `path`. With `force` the unmount is lazy, so it also works on a busy or dead mount.
pub(crate) fn detach(path: &Path, force: bool) -> io::Result<()> {
    let flags = if force { UnmountFlags::DETACH } else { UnmountFlags::empty() } | UnmountFlags::NOFOLLOW;
    match rustix::mount::unmount(path, flags) {
        // Unprivileged users must go through `fusermount3`.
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

fn config(volume: &Volume, threads: usize, uses_fusermount: bool) -> fuser::Config {
    let mut config = fuser::Config::default();
    let is_root = rustix::process::geteuid().is_root();
    // A mount made without `fusermount3` has no subtype field, so prefix the source name with `quotafs#` instead, as
    // libfuse does.
    let subtype = if is_root && !uses_fusermount { format!("{SUBTYPE}#") } else { String::new() };
    config.mount_options = vec![
        MountOption::FSName(format!("{subtype}{}", volume.root().display())),
        MountOption::Subtype(SUBTYPE.to_owned()),
        MountOption::DefaultPermissions,
    ];
    if is_root {
        config.acl = SessionACL::All;
        config.mount_options.extend([MountOption::Dev, MountOption::Suid]);
        if uses_fusermount {
            // Have `fusermount3` unmount the filesystem when this process exits, even if it is killed.
            config.mount_options.push(MountOption::AutoUnmount);
        }
    }
    config.n_threads = Some(threads);
    config.clone_fd = true;
    config
}

/// Looks up `fusermount3` in `PATH` and returns its file metadata.
pub(crate) fn fusermount() -> Option<std::fs::Metadata> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).find_map(|directory| directory.join("fusermount3").metadata().ok())
}
