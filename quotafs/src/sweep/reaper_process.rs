//! The code that runs inside the subreaper process started by [`super::reaper`]. That process is forked from a
//! multithreaded parent and never calls `exec`, so this code must not allocate or take locks.

use std::ffi::CStr;
use std::io::{self, IoSliceMut, Read as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{Mode, OFlags, RawDir};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendFlags, recvmsg, send};
use rustix::process::{self as system, Pid, Signal, WaitOptions};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout};

/// Linux's upper limit on a command's arguments and environment, including a pointer to each string.
pub(super) const REQUEST_BYTES_MAX: usize = 6 << 20;
/// Sent to the parent after a command's wait status, once all of the command's descendants have exited.
pub(super) const NO_DESCENDANTS: i32 = -1;

/// The subreaper, which spawns a command for each request on its socket. A request is a header with the command's
/// stdin, stdout and stderr attached, followed by C strings: the working directory, arguments and environment. The
/// header holds the strings' total length and the argument count.
///
/// For each request, the subreaper sends three replies in turn: the command's PID, its wait status and
/// [`NO_DESCENDANTS`]. If the spawn fails, it sends a negated `errno` instead.
pub(super) struct ReaperProcess {
    socket: UnixStream,
    strings: Vec<u8>,
    /// `argv` and `envp`, as addresses in `strings`.
    pointers: Vec<usize>,
}

impl ReaperProcess {
    /// Allocates everything that [`run`](Self::run) needs.
    pub(super) fn new(socket: UnixStream) -> Self {
        let pointers = Vec::with_capacity(REQUEST_BYTES_MAX / size_of::<usize>() + 2);
        Self { socket, strings: Vec::with_capacity(REQUEST_BYTES_MAX), pointers }
    }

    /// Serves requests until the socket closes, and then kills all descendants and exits the process. Returns only if
    /// the initial setup fails.
    pub(super) fn run(&mut self) -> io::Result<()> {
        system::set_child_subreaper(Some(system::getpid()))?;
        // Close the close-on-exec descriptors. They include the pipe on which the parent's `Command::spawn` waits for
        // an `exec`, so this lets `spawn` return.
        close_as_exec_would(self.socket.as_raw_fd())?;
        while self.serve().is_ok() {}
        kill_descendants();
        // SAFETY: `_exit` ends this forked child without running any of the parent's exit handlers.
        unsafe { libc::_exit(0) }
    }

    fn serve(&mut self) -> io::Result<()> {
        let argument_count = self.receive()?;
        let spawned = self.spawn(argument_count);
        // Leave the command's working directory, so that the subreaper does not keep the mount busy.
        system::chdir(c"/")?;
        let command = match spawned {
            Ok(command) => command,
            Err(errno) => return self.report(-errno.raw_os_error()),
        };

        let reaped = self.report(command).and_then(|()| self.reap(command));
        if reaped.is_err() {
            // This needs no list of children, which not every kernel has. Ignore errors: the group may be empty.
            let _ = Pid::from_raw(command).map(|group| system::kill_process_group(group, Signal::KILL));
        }
        reaped
    }

    /// Reaps children until none is left. Fails if the socket closes first, because the parent has died.
    fn reap(&self, command: i32) -> io::Result<()> {
        let exits = ChildExits::watch()?;
        loop {
            match system::wait(WaitOptions::NOHANG) {
                Ok(Some((child, status))) if child.as_raw_pid() == command => self.report(status.as_raw())?,
                Ok(Some(_)) => {}
                Ok(None) => exits.wait(&self.socket)?,
                Err(_) => return self.report(NO_DESCENDANTS),
            }
        }
    }

    /// Reads a request, installs the attached descriptors as this process's stdin, stdout and stderr, and returns the
    /// command's argument count.
    fn receive(&mut self) -> io::Result<usize> {
        let mut header = [[0; size_of::<usize>()]; 2];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        retry_on_intr(|| {
            let buffers = &mut [IoSliceMut::new(header.as_flattened_mut())];
            recvmsg(&self.socket, buffers, &mut control, RecvFlags::CMSG_CLOEXEC)
        })?;

        let Some(RecvAncillaryMessage::ScmRights(mut streams)) = control.drain().next() else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        for adopt in [dup2_stdin, dup2_stdout, dup2_stderr] {
            adopt(streams.next().ok_or(Errno::MFILE)?)?;
        }

        let [length, argument_count] = header.map(usize::from_ne_bytes);
        self.strings.resize(length, 0);
        self.socket.read_exact(&mut self.strings)?;
        Ok(argument_count)
    }

    /// Starts the requested command in a new process group.
    fn spawn(&mut self, argument_count: usize) -> Result<i32, Errno> {
        system::chdir(CStr::from_bytes_until_nul(&self.strings).map_err(|_| Errno::INVAL)?)?;

        let strings = self.strings.split_inclusive(|byte| *byte == 0).skip(1);
        let mut addresses = strings.map(|string| string.as_ptr().expose_provenance());
        self.pointers.clear();
        self.pointers.extend(addresses.by_ref().take(argument_count).chain([0]));
        self.pointers.extend(addresses.chain([0]));
        let Some((argv @ [program, _, ..], envp)) = self.pointers.split_at_checked(argument_count + 1) else {
            return Err(Errno::INVAL);
        };

        let mut command = 0;
        let mut attributes = MaybeUninit::uninit();
        // SAFETY: the pointer is valid for writes. The initialized attributes own no memory, so they need no cleanup.
        unsafe { libc::posix_spawnattr_init(attributes.as_mut_ptr()) };
        // SAFETY: the attributes are initialized.
        unsafe { libc::posix_spawnattr_setflags(attributes.as_mut_ptr(), libc::POSIX_SPAWN_SETPGROUP as _) };
        // SAFETY: `argv` and `envp` end with a null pointer, and their other elements point to C strings that
        // outlive the call.
        let errno = unsafe {
            libc::posix_spawnp(
                &raw mut command,
                std::ptr::with_exposed_provenance(*program),
                std::ptr::null(),
                attributes.as_ptr(),
                argv.as_ptr().cast(),
                envp.as_ptr().cast(),
            )
        };
        if errno == 0 { Ok(command) } else { Err(Errno::from_raw_os_error(errno)) }
    }

    fn report(&self, number: i32) -> io::Result<()> {
        // `SIGPIPE` would end this process before it has killed its descendants.
        retry_on_intr(|| send(&self.socket, &number.to_ne_bytes(), SendFlags::NOSIGNAL))?;
        Ok(())
    }
}

/// Receives `SIGCHLD` through a descriptor. The signal is blocked only while this exists, so that no command inherits
/// the mask.
struct ChildExits {
    descriptor: OwnedFd,
    signals: libc::sigset_t,
}

impl ChildExits {
    fn watch() -> io::Result<Self> {
        let mut signals = MaybeUninit::uninit();
        // SAFETY: the pointer is valid for writing a signal set.
        unsafe { libc::sigemptyset(signals.as_mut_ptr()) };
        // SAFETY: `sigemptyset` has initialized the set.
        let mut signals = unsafe { signals.assume_init() };
        // SAFETY: the pointer refers to an initialized set.
        unsafe { libc::sigaddset(&raw mut signals, libc::SIGCHLD) };
        // SAFETY: the pointer refers to an initialized set.
        let descriptor = unsafe { libc::signalfd(-1, &raw const signals, libc::SFD_CLOEXEC) };
        if descriptor < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the set is initialized, and the old mask may be null.
        unsafe { libc::sigprocmask(libc::SIG_BLOCK, &raw const signals, std::ptr::null_mut()) };
        // SAFETY: `signalfd` has returned a new descriptor, which nothing else owns.
        Ok(Self { descriptor: unsafe { OwnedFd::from_raw_fd(descriptor) }, signals })
    }

    /// Waits until a child has changed its state. Fails if the other end of `socket` is closed.
    fn wait(&self, socket: &UnixStream) -> io::Result<()> {
        // `poll` reports a hangup without being asked.
        let mut sources =
            [PollFd::new(socket, PollFlags::empty()), PollFd::new(&self.descriptor, PollFlags::IN)];
        retry_on_intr(|| poll(&mut sources, None))?;
        let [socket, _] = sources;
        if !socket.revents().is_empty() {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        rustix::io::read(&self.descriptor, &mut [0; size_of::<libc::signalfd_siginfo>()])?;
        Ok(())
    }
}

impl Drop for ChildExits {
    fn drop(&mut self) {
        // SAFETY: the set is initialized, and the old mask may be null.
        unsafe { libc::sigprocmask(libc::SIG_UNBLOCK, &raw const self.signals, std::ptr::null_mut()) };
    }
}

/// Kills the children until none is left. The children of a killed process become children of this one.
fn kill_descendants() {
    while kill_children().is_ok_and(|killed| killed > 0) {
        // Ignore errors, because the next list shows what is left.
        let _ = system::wait(WaitOptions::empty());
    }
}

/// Kills as many children as one read lists, and returns their number.
fn kill_children() -> Result<usize, Errno> {
    let list = rustix::fs::open(c"/proc/thread-self/children", OFlags::CLOEXEC, Mode::empty())?;
    let mut buffer = [0; 4096];
    let length = rustix::io::read(list, &mut buffer)?;
    let text = buffer.get(..length).and_then(|bytes| str::from_utf8(bytes).ok()).ok_or(Errno::INVAL)?;
    // A space follows each PID, so one without it was cut off.
    let children =
        text.split_inclusive(' ').filter_map(|id| Pid::from_raw(id.strip_suffix(' ')?.parse().ok()?));
    Ok(children.filter(|child| system::kill_process(*child, Signal::KILL).is_ok()).count())
}

/// Closes every descriptor that has `FD_CLOEXEC` set, except `kept`. Descriptors without the flag stay open, so that
/// spawned commands inherit them.
fn close_as_exec_would(kept: RawFd) -> io::Result<()> {
    let directory = rustix::fs::open(c"/proc/self/fd", OFlags::DIRECTORY, Mode::empty())?;
    let mut buffer = [MaybeUninit::uninit(); 4096];
    let mut entries = RawDir::new(&directory, &mut buffer);
    while let Some(entry) = entries.next() {
        let descriptor = entry?.file_name().to_str().ok().and_then(|name| name.parse::<RawFd>().ok());
        let Some(descriptor) = descriptor.filter(|descriptor| *descriptor != kept) else { continue };
        // SAFETY: `F_GETFD` only reads the descriptor's flags.
        if unsafe { libc::fcntl(descriptor, libc::F_GETFD) } & libc::FD_CLOEXEC != 0 {
            // SAFETY: this forked child never uses or drops the Rust value that owns the descriptor.
            unsafe { libc::close(descriptor) };
        }
    }
    Ok(())
}
