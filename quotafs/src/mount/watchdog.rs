//! A watchdog process that aborts a mount when its server dies.
//!
//! A thread of the server can wait for the server itself: in a call on its own mount, or in a cache invalidation that
//! needs a page which a hung read has locked. If the process is killed then, that thread waits forever. It keeps
//! `/dev/fuse` open, so the kernel does not notice that the server is dead. Only another process can abort the
//! connection.

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Sender, channel};

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};

use super::connection::Connection;

const THREAD_NAME: &str = "quotafs-watch";
const PROCESS_NAME: &CStr = c"fuse-watchdog";

/// What becomes of the mount point after the server's death. Either way, a write to it fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterDeath {
    /// The aborted mount stays in place.
    KeepMounted,
    /// It is unmounted, and the empty directory is removed.
    Remove,
}

/// A mount's watchdog process. Dropping it kills the watchdog and leaves the mount alone.
#[derive(Debug)]
pub(super) struct Watchdog {
    process: Child,
    /// Dropping this ends the thread that holds the watchdog's pipe.
    _held: Sender<()>,
}

impl Watchdog {
    pub(super) fn start(connection: Connection, after_death: AfterDeath) -> io::Result<Self> {
        let ((started, start), (held, hold)) = (channel(), channel::<()>());
        // The watchdog detects this process's death when its stdin pipe closes. A stuck thread would keep the shared
        // descriptor table open, so hold the pipe in a thread that has a private table and never uses the mount.
        std::thread::Builder::new().name(THREAD_NAME.to_owned()).spawn(move || {
            let mut process =
                leave_descriptor_table().and_then(|()| command(connection, after_death).spawn());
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

/// Gives this thread a descriptor table that has none of the process's files. Copies of the standard streams would
/// keep a daemon's caller waiting for the end of its output.
fn leave_descriptor_table() -> io::Result<()> {
    unshare_descriptors()?;
    let null = File::options().read(true).write(true).open("/dev/null")?;
    rustix::stdio::dup2_stdin(&null)?;
    rustix::stdio::dup2_stdout(&null)?;
    Ok(rustix::stdio::dup2_stderr(&null)?)
}

/// Builds the watchdog command. The child does its work between `fork` and `exec`. It executes the shell only if it
/// must unmount and lacks the privilege.
fn command(connection: Connection, after_death: AfterDeath) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", r#"fusermount3 -uqz -- "$0"; rmdir -- "$0""#]);
    command.arg(connection.path()).current_dir("/");
    // The abort file is passed as standard output, because the child closes all descriptors but the standard ones.
    let abort_file = connection.open_abort_file();
    let has_abort_file = abort_file.is_some();
    command
        .stdin(Stdio::piped())
        .stdout(abort_file.map_or_else(Stdio::null, Stdio::from))
        .stderr(Stdio::null());
    // Use a separate process group, so that a signal to the FUSE server's group does not kill the watchdog.
    command.process_group(0);

    let command_line = CommandLine::new();
    let watch = move || {
        // A signal to all processes of a service or session must not end the watchdog before the server, or run the
        // server's handlers in it.
        block_signals();
        // With the server's name or command line, a command that kills the server by either would kill the watchdog too.
        if let Some(command_line) = &command_line {
            // Ignore errors: the watchdog works with any command line.
            let _ = command_line.install();
        }
        rustix::thread::set_name(PROCESS_NAME)?;
        // Close the inherited descriptors. They include the pipe on which the parent's `spawn` waits for the `exec`,
        // so this lets `spawn` return.
        close_descriptors(0)?;
        while rustix::io::read(rustix::stdio::stdin(), &mut [0; 1]) == Err(Errno::INTR) {}

        connection.abort(has_abort_file.then(rustix::stdio::stdout));
        if after_death == AfterDeath::Remove && connection.is_attached() {
            if unmount(&connection.mountpoint, UnmountFlags::DETACH) == Err(Errno::PERM) {
                return Ok(());
            }
            // Ignore errors, because nobody is left to report them to.
            let _ = rustix::fs::rmdir(&connection.mountpoint);
        }
        // SAFETY: `_exit` ends the single-threaded child without running any of the parent's exit handlers.
        unsafe { libc::_exit(0) }
    };
    // SAFETY: the `watch` closure only makes system calls. It does not allocate or take locks.
    unsafe { command.pre_exec(watch) };
    command
}

/// The bytes that replace the command line which the watchdog inherits.
struct CommandLine {
    address: u64,
    bytes: Vec<u8>,
}

impl CommandLine {
    fn new() -> Option<Self> {
        let addresses = crate::process::own_command_line()?;
        let length = usize::try_from(addresses.end.checked_sub(addresses.start)?).ok()?;
        let mut bytes = PROCESS_NAME.to_bytes().to_vec();
        bytes.resize(length.checked_sub(1)?, 0);
        // Without a final NUL, the kernel would show the environment too.
        bytes.push(0);
        Some(Self { address: addresses.start, bytes })
    }

    /// Overwrites the arguments of the calling process, which must not read them afterwards. Does not allocate.
    fn install(&self) -> Result<usize, Errno> {
        let memory = rustix::fs::open(c"/proc/self/mem", OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())?;
        rustix::io::pwrite(memory, &self.bytes, self.address)
    }
}

/// Gives this thread a descriptor table of its own, with only the standard streams.
pub(crate) fn unshare_descriptors() -> io::Result<()> {
    // Signal handlers wake their process by writing to a descriptor, whose number means another file here.
    block_signals();
    close_descriptors(libc::CLOSE_RANGE_UNSHARE)
}

/// Blocks all signals in the calling thread.
fn block_signals() {
    let mut all = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: the pointer is valid for writing a signal set.
    unsafe { libc::sigfillset(all.as_mut_ptr()) };
    // SAFETY: `sigfillset` has initialized the set, and the old mask may be null.
    unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, all.as_ptr(), std::ptr::null_mut()) };
}

/// Close all descriptors but standard input, output and error.
fn close_descriptors(flags: libc::c_uint) -> io::Result<()> {
    // SAFETY: nothing uses these descriptors again: the caller is either a forked child, or a thread that
    // unshares its descriptor table with this call.
    match unsafe { libc::syscall(libc::SYS_close_range, 3, libc::c_uint::MAX, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
