//! A process that ends a mount when the one that serves it dies.
//!
//! A thread that is inside a call on a mount of its own process waits for a response that will not come once
//! the process is killed. While it waits, it keeps the process and all its descriptors, `/dev/fuse` among
//! them, so the kernel does not see that nobody serves the mount. Only somebody else can abort the
//! connection.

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

/// A mount point, and the way to take it from everybody who uses it. All of this can be done in a fork.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    mountpoint: CString,
    /// Where others than root may abort what they mounted.
    abort: CString,
}

impl Connection {
    /// That of what is mounted on `path`.
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        // Does not ask the filesystem.
        let device = statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::empty())?.stx_dev_minor;
        let abort = CString::new(format!("/sys/fs/fuse/connections/{device}/abort"))?;
        Ok(Self { mountpoint: CString::new(path.as_os_str().as_bytes())?, abort })
    }

    /// Fail every call on the mount from now on, those that wait too, and unmount it. `false` if that is left
    /// to `fusermount3`, since only root may.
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

/// Watches over a mount; ends without a trace on drop.
#[derive(Debug)]
pub(crate) struct Watchdog {
    process: Child,
    /// Lets the thread go that holds the pipe to the process.
    _held: Sender<()>,
}

impl Watchdog {
    /// Watch over what is mounted on `path`, where nothing else may be mounted later.
    pub(crate) fn start(path: &Path, connection: Connection) -> io::Result<Self> {
        let mut command = command(path, connection);
        let ((started, start), (held, hold)) = (channel(), channel::<()>());
        // The pipe closes when the process dies, for it is in the descriptor table of this thread alone,
        // which makes no call on the mount.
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
        // Either fails only if it has ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Whether this is a watchdog's thread. As it starts, it closes its copies of the process's descriptors, and every
/// mount on which the process has an open file sees those closes.
pub(crate) fn is_own_thread(thread: u32) -> bool {
    crate::process::name(thread).is_some_and(|name| name == THREAD_NAME.as_bytes())
}

/// Waits in a fork of this process, and becomes `fusermount3` only where that has to unmount.
fn command(path: &Path, connection: Connection) -> Command {
    let mut command = Command::new("fusermount3");
    command.arg("-uqz").arg("--").arg(path).current_dir("/");
    // A signal to the mount's process group must not kill the watchdog.
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
    let watch = move || {
        // With the other descriptors goes the one by which `spawn` waits for this process.
        close_descriptors(0)?;
        while rustix::io::read(rustix::stdio::stdin(), &mut [0; 1]) == Err(Errno::INTR) {}
        if connection.end() {
            // SAFETY: it ends a process that has one thread, and runs nothing of it.
            unsafe { libc::_exit(0) }
        }
        Ok(())
    };
    // SAFETY: it makes system calls alone, and neither allocates nor takes a lock.
    unsafe { command.pre_exec(watch) };
    command
}

/// Close all descriptors but standard input, output and error.
pub(crate) fn close_descriptors(flags: libc::c_uint) -> io::Result<()> {
    // SAFETY: nothing uses them any more: the caller is either a new process, or a thread that gets a table
    // of its own by this.
    match unsafe { libc::syscall(libc::SYS_close_range, 3, libc::c_uint::MAX, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
