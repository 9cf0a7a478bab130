//! The code that runs inside the subreaper process started by [`super::reaper`]. That process is forked from a
//! multithreaded parent and never calls `exec`, so this code must not allocate or take locks.

use std::ffi::CStr;
use std::io::{self, IoSliceMut, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::net::UnixStream;

use rustix::fs::{Mode, OFlags, RawDir};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use rustix::process::{self as system, WaitOptions};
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

    /// Serves requests until the socket closes, and then exits the process. Returns only if the initial setup fails.
    pub(super) fn run(&mut self) -> io::Result<()> {
        system::set_child_subreaper(Some(system::getpid()))?;
        // Close the close-on-exec descriptors. They include the pipe on which the parent's `Command::spawn` waits for
        // an `exec`, so this lets `spawn` return.
        close_as_exec_would(self.socket.as_raw_fd())?;
        while self.serve().is_ok() {}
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

        self.report(command)?;
        while let Ok(exited) = retry_on_intr(|| system::wait(WaitOptions::empty())) {
            if let Some((_, status)) = exited.filter(|(child, _)| child.as_raw_pid() == command) {
                self.report(status.as_raw())?;
            }
        }
        self.report(NO_DESCENDANTS)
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

    fn report(&mut self, number: i32) -> io::Result<()> {
        self.socket.write_all(&number.to_ne_bytes())
    }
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
