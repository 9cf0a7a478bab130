//! Mounts and unmounts a volume.

mod connection;
mod replace;
pub(crate) mod watchdog;

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use fuser::{BackgroundSession, MountOption, Session, SessionACL};

use crate::durability::{Loss, Survives};
use crate::fault::Faults;
use crate::fuse::{DirectIo, Kernel, Server, Turns};
use crate::trace::Trace;
use crate::volume::{CrashError, Volume};
use connection::{Connection, detach};
pub(crate) use connection::{FUSECTL, detach_dead, find_dead, has_fusectl};
use watchdog::{AfterDeath, Watchdog};

/// The FUSE subtype: `/proc/mounts` shows the type as `fuse.quotafs`.
pub(crate) const SUBTYPE: &str = "quotafs";

/// How long a forced unmount lets the calls in progress complete, before it aborts the connection.
const ABORT_DELAY: Duration = Duration::from_millis(500);

/// The number of threads that read FUSE requests. Uses half of the CPUs, leaving the rest to the programs that use
/// the mount. More threads would make each request slower, because the kernel wakes them in rotation. Blocking calls
/// can be handed to separate worker threads.
fn threads() -> usize {
    std::thread::available_parallelism().map_or(2, |processors| (processors.get() / 2).clamp(2, 8))
}

/// A mounted volume. Dropping it unmounts it, after which every call on a file that is still open in it fails.
///
/// A watchdog process fails all calls on the mount if this process dies, so that no process stays blocked. It is
/// forked, and so keeps the files that are mapped at that time in use until the mount is dropped.
#[derive(Debug)]
pub struct Mount {
    volume: Arc<Volume>,
    faults: Faults,
    kernel: Kernel,
    path: PathBuf,
    connection: Connection,
    /// The dead mount that this one lies on.
    replaced: Option<Connection>,
    abort_file: Option<OwnedFd>,
    session: Option<BackgroundSession>,
    // Fields are dropped in declaration order, and the watchdog must outlive the session.
    _watchdog: Watchdog,
}

impl Mount {
    /// Mounts a volume on an empty directory. `ended` is notified when it is unmounted for any reason.
    ///
    /// If this process dies, the mount stays in place and fails every call with `ENOTCONN`, so that no write lands in
    /// the directory below it. `quotafs unmount` removes such a mount, and root can replace it with a new mount.
    pub fn new(volume: Volume, faults: Faults, path: &Path, ended: Sender<()>) -> io::Result<Self> {
        Self::start(volume, faults, path, ended, AfterDeath::KeepMounted, DirectIo::Asynchronous)
    }

    /// Mounts a volume on an empty directory that exists only for this mount. If this process dies, the volume is
    /// unmounted and the directory is removed.
    pub fn temporary(volume: Volume, faults: Faults, path: &Path) -> io::Result<Self> {
        Self::start(volume, faults, path, channel().0, AfterDeath::Remove, DirectIo::Asynchronous)
    }

    /// A [temporary](Self::temporary) mount for a sweep, which injects short writes and no hangs.
    pub(crate) fn for_sweep(volume: Volume, faults: Faults, path: &Path) -> io::Result<Self> {
        Self::start(volume, faults, path, channel().0, AfterDeath::Remove, DirectIo::Synchronous)
    }

    fn start(
        volume: Volume,
        faults: Faults,
        path: &Path,
        ended: Sender<()>,
        after_death: AfterDeath,
        direct_io: DirectIo,
    ) -> io::Result<Self> {
        let replaced = find_dead(path).map(|dead| Connection::of(&dead)).transpose()?;
        let mountpoint = match &replaced {
            Some(dead) => dead.path().to_owned(),
            None => std::fs::canonicalize(path)?,
        };
        for root in [mountpoint.clone(), std::path::absolute(path)?, std::path::absolute(volume.root())?] {
            faults.add_root(root);
        }

        let volume = Arc::new(volume);
        let kernel = Kernel::new(volume.clone());
        let threads = threads();
        let turns = Arc::new(Turns::new(threads));
        let server = Server::new(faults.clone(), kernel.clone(), (threads, turns.clone()), direct_io, ended);

        let config = config(&volume, threads);
        let session = if replaced.is_some() {
            let device = replace::mount_on_dead(volume.root(), &mountpoint, config.acl)?;
            Session::from_fd(server, device, config.acl, config)?
        } else {
            Session::new(server, path, &config).map_err(explain_mount_error)?
        };
        turns.connect(session.as_fd().try_clone_to_owned()?);
        let session = session.spawn()?;
        let connection = Connection::of(&mountpoint)?;
        let watchdog = Watchdog::start(connection.clone(), after_death)?;
        kernel.connect(session.notifier());

        faults.before_full({
            let volume = volume.clone();
            move || volume.write_back_all_mapped()
        });
        faults.on_change({
            let kernel = kernel.clone();
            let volume = volume.clone();
            move |needs_stale_data| {
                volume.keep_past(needs_stale_data);
                kernel.invalidate_all();
            }
        });
        Ok(Self {
            volume,
            faults,
            kernel,
            path: path.to_owned(),
            abort_file: connection.open_abort_file(),
            connection,
            replaced,
            session: Some(session),
            _watchdog: watchdog,
        })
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
    /// hangs on a fault. With `force`, hung calls are resumed and the mount is detached anyway. Files that are still
    /// open in it then fail every call.
    pub fn unmount(&mut self, force: bool) -> io::Result<()> {
        if !force {
            detach(&self.path, false)?;
        }
        self.faults.clear();
        let Some(session) = self.session.take() else { return Ok(()) };
        if self.replaced.is_none() {
            self.end_session(session, force)?;
        } else if force && self.abort_file.is_some() && self.connection.is_attached() {
            // fuser does not unmount what it has not mounted, and waits for such a session without a timeout.
            detach(self.connection.path(), true)?;
            self.end_session(session, force)?;
        }
        self.detach_all()
    }

    /// Unmounts lazily, and waits for the session's end. Aborts the connection if the mount stays in use.
    fn end_session(&self, session: BackgroundSession, force: bool) -> io::Result<()> {
        let (running, ended) = channel::<()>();
        let connection = &self.connection;
        let abort_file = self.abort_file.as_ref().map(AsFd::as_fd);
        let abort_if_late = move || {
            if ended.recv_timeout(ABORT_DELAY) == Err(RecvTimeoutError::Timeout) {
                connection.abort(abort_file);
            }
        };
        let result = std::thread::scope(|scope| {
            if force {
                std::thread::Builder::new()
                    .name("quotafs-abort".to_owned())
                    .spawn_scoped(scope, abort_if_late)?;
            }
            let result = session.umount_and_join();
            drop(running);
            result
        });
        match result {
            // Ignore `EBUSY`: the mount is detached, but there is no way to abort its connection.
            Err(error) if force && error.raw_os_error() == Some(libc::EBUSY) => Ok(()),
            // Ignore `EINVAL`: `detach` has already unmounted, but fuser tries again if the kernel has not yet
            // closed the connection.
            Err(error) if !force && error.raw_os_error() == Some(libc::EINVAL) => Ok(()),
            result => result,
        }
    }

    /// Aborts the connection, and removes what is left of this mount and of those that it has replaced.
    fn detach_all(&self) -> io::Result<()> {
        // Files may still be open, for example after a test panics. A pending request on such a file would keep this
        // process from exiting.
        self.connection.abort(self.abort_file.as_ref().map(AsFd::as_fd));
        if self.connection.is_attached() {
            detach(self.connection.path(), true)?;
        }
        match &self.replaced {
            Some(dead) if dead.is_attached() => detach_dead(dead.path()),
            _ => Ok(()),
        }
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        if let Err(error) = self.detach_all() {
            tracing::warn!(%error, path = %self.path.display(), "cannot unmount");
        }
        self.faults.clear();
    }
}

/// Names `/dev/fuse` if a mount has failed and that cannot be opened.
fn explain_mount_error(error: io::Error) -> io::Error {
    let Err(cause) = std::fs::File::options().read(true).write(true).open("/dev/fuse") else { return error };
    let remedy = match cause.kind() {
        io::ErrorKind::NotFound => "load the module with `modprobe fuse`",
        io::ErrorKind::PermissionDenied => "run as root, or allow all users with `chmod 666 /dev/fuse`",
        _ => return error,
    };
    let container = "a container needs `--device /dev/fuse --cap-add SYS_ADMIN`";
    io::Error::new(cause.kind(), format!("cannot open /dev/fuse: {cause}; {remedy}; {container}"))
}

fn config(volume: &Volume, threads: usize) -> fuser::Config {
    let mut config = fuser::Config::default();
    config.mount_options = vec![
        MountOption::FSName(volume.root().display().to_string()),
        MountOption::Subtype(SUBTYPE.to_owned()),
        MountOption::DefaultPermissions,
    ];
    if rustix::process::geteuid().is_root() {
        config.acl = SessionACL::All;
        config.mount_options.extend([MountOption::Dev, MountOption::Suid]);
    }
    config.n_threads = Some(threads);
    config.clone_fd = true;
    config
}
