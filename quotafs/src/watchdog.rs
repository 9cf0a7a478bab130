//! A watchdog process that aborts a mount when its server dies.
//!
//! If a process is killed while one of its threads is in a call on its own mount, that thread waits forever
//! for the reply. It keeps the process's descriptors open, including `/dev/fuse`, so the kernel does not
//! notice that the server is dead. Only another process can abort the connection.

use std::ffi::CString;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Sender, channel};

use rustix::fs::{AtFlags, CWD, Mode, OFlags, StatxFlags, statx};
use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};

const THREAD_NAME: &str = "quotafs-watch";

/// The paths needed to abort and unmount a FUSE mount, prepared so that they can be used after `fork`.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    mountpoint: CString,
    /// The fusectl file through which an unprivileged owner can abort the connection.
    abort: CString,
}

impl Connection {
    /// The connection of the filesystem mounted at `path`.
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        // `STATX_DONT_SYNC` avoids a FUSE request.
        let device = statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::empty())?.stx_dev_minor;
        let abort = CString::new(format!("/sys/fs/fuse/connections/{device}/abort"))?;
        Ok(Self { mountpoint: CString::new(path.as_os_str().as_bytes())?, abort })
    }

    /// Aborts the connection, which fails all pending and future calls, and unmounts. Returns false if the
    /// caller lacks the privilege to unmount, and must use `fusermount3`.
    pub(crate) fn end(&self) -> bool {
        if unmount(&self.mountpoint, UnmountFlags::FORCE | UnmountFlags::DETACH) != Err(Errno::PERM) {
            return true;
        }
        if let Ok(file) = rustix::fs::open(&self.abort, OFlags::WRONLY, Mode::empty()) {
            let _ = rustix::io::write(file, b"1");
        }
        false
    }
}

/// A mount's watchdog process. Dropping it kills the watchdog and leaves the mount alone.
#[derive(Debug)]
pub(crate) struct Watchdog {
    process: Child,
    /// Dropping this ends the thread that holds the watchdog's pipe.
    _held: Sender<()>,
}

impl Watchdog {
    /// Starts a watchdog for the mount at `path`. The watchdog unmounts by path, so nothing else may be mounted there
    /// while it runs.
    pub(crate) fn start(path: &Path, connection: Connection) -> io::Result<Self> {
        let mut command = command(path, connection);
        let ((started, start), (held, hold)) = (channel(), channel::<()>());
        // The watchdog detects this process's death when its stdin pipe closes. A thread that is stuck in a call on
        // the mount would keep the shared descriptor table open, so hold the pipe in a thread that has a private
        // table and never uses the mount.
        std::thread::Builder::new().name(THREAD_NAME.to_owned()).spawn(move || {
            let mut process = close_descriptors(libc::CLOSE_RANGE_UNSHARE).and_then(|()| command.spawn());
            let _pipe = process.as_mut().ok().and_then(|process| process.stdin.take());
            let _ = started.send(process);
            let _ = hold.recv();
        })?;
        Ok(Self { process: start.recv().map_err(io::Error::other)??, _held: held })
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // Ignore errors: `kill` and `wait` fail only if the watchdog has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Whether `thread` is a watchdog's helper thread. At startup it closes its copies of the process's descriptors,
/// which causes FUSE flush requests that callers should ignore.
pub(crate) fn is_own_thread(thread: u32) -> bool {
    crate::process::name(thread).is_some_and(|name| name == THREAD_NAME.as_bytes())
}

/// Builds the watchdog command. The child waits between `fork` and `exec` for its stdin to close, then unmounts.
/// It executes `fusermount3` only if it lacks the privilege to unmount.
fn command(path: &Path, connection: Connection) -> Command {
    let mut command = Command::new("fusermount3");
    command.arg("-uqz").arg("--").arg(path).current_dir("/");
    // Use a separate process group, so that a signal to the FUSE server's group does not kill the watchdog.
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
    let watch = move || {
        // Close the inherited descriptors. They include the pipe on which the parent's `spawn` waits for the `exec`,
        // so this lets `spawn` return.
        close_descriptors(0)?;
        while rustix::io::read(rustix::stdio::stdin(), &mut [0; 1]) == Err(Errno::INTR) {}
        if connection.end() {
            // SAFETY: `_exit` ends the single-threaded child without running any of the parent's exit
            // handlers.
            unsafe { libc::_exit(0) }
        }
        Ok(())
    };
    // SAFETY: the `watch` closure only makes system calls. It does not allocate or take locks.
    unsafe { command.pre_exec(watch) };
    command
}

/// Close all descriptors but standard input, output and error.
pub(crate) fn close_descriptors(flags: libc::c_uint) -> io::Result<()> {
    // SAFETY: nothing uses these descriptors again: the caller is either a forked child, or a thread that
    // unshares its descriptor table with this call.
    match unsafe { libc::syscall(libc::SYS_close_range, 3, libc::c_uint::MAX, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
