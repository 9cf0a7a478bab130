//! Runs a command under a subreaper, so that all its descendants can be found and killed, even those that
//! daemonize.

use std::io::{self, PipeReader, Read as _};
use std::os::fd::{AsFd, AsRawFd as _, RawFd};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{self as system, Pid, Signal, WaitOptions};

use crate::process;

/// The time that killed processes get to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between scans for remaining descendants.
const KILL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 2_000_000 };

pub(super) struct Reaper {
    process: Child,
    /// Carries the command's PID, then its wait status. Reaches EOF when no descendant is left.
    reports: PipeReader,
    command: Pid,
}

impl Reaper {
    pub(super) fn spawn(command: &mut Command) -> io::Result<Self> {
        let (mut reports, writer) = io::pipe()?;
        let descriptor = writer.as_raw_fd();
        // SAFETY: `fork_command` only makes system calls, and `writer` is open until the child has been
        // started.
        unsafe { command.pre_exec(move || fork_command(descriptor)) };
        let process = command.process_group(0).spawn()?;
        drop(writer);

        let command = Pid::from_raw(read_number(&mut reports)?).ok_or(io::ErrorKind::InvalidData)?;
        Ok(Self { process, reports, command })
    }

    /// The command's process, which leads a process group.
    pub(super) fn command(&self) -> Pid {
        self.command
    }

    /// The command's status, if it exits within `timeout`.
    pub(super) fn wait(&mut self, timeout: &Timespec) -> io::Result<Option<ExitStatus>> {
        if !is_readable(&self.reports, timeout)? {
            return Ok(None);
        }
        Ok(Some(ExitStatus::from_raw(read_number(&mut self.reports)?)))
    }

    /// Kills the descendants that are left, and waits until they have exited.
    pub(super) fn kill_all(mut self) -> io::Result<()> {
        let own = self.process.id();
        let start = Instant::now();
        while !(is_readable(&self.reports, &KILL_INTERVAL)? && self.reports.read(&mut [0; 4])? == 0) {
            // The children of a killed process become the subreaper's.
            for child in process::children(own) {
                if start.elapsed() > KILL_TIMEOUT {
                    return Err(io::Error::other(format!("process {child} does not exit after SIGKILL")));
                }
                // It may have exited meanwhile.
                let _ = Pid::from_raw(child.cast_signed()).map(|id| system::kill_process(id, Signal::KILL));
            }
        }
        self.process.wait().map(drop)
    }
}

fn is_readable(pipe: impl AsFd, timeout: &Timespec) -> io::Result<bool> {
    match poll(&mut [PollFd::new(&pipe, PollFlags::IN)], Some(timeout)) {
        Ok(0) | Err(Errno::INTR) => Ok(false),
        ready => Ok(ready.map(|_| true)?),
    }
}

fn read_number(pipe: &mut PipeReader) -> io::Result<i32> {
    let mut bytes = [0; 4];
    pipe.read_exact(&mut bytes).map_err(|_| io::Error::other("the command has killed its parent process"))?;
    Ok(i32::from_ne_bytes(bytes))
}

/// Runs between `fork` and `exec`. It returns only in a new child, which becomes the command.
fn fork_command(reports: RawFd) -> io::Result<()> {
    system::set_child_subreaper(Some(system::getpid()))?;
    // SAFETY: this process has one thread, and both sides go on with system calls alone.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        0 => Ok(system::setpgid(None, None)?),
        command => reap(command, reports),
    }
}

fn reap(command: i32, reports: RawFd) -> ! {
    // The subreaper must keep neither the disk nor the pipes of other commands open.
    let _ = system::chdir(c"/");
    // SAFETY: it takes no pointer. No Rust value of this process uses a descriptor again.
    unsafe { libc::dup2(reports, 0) };
    // SAFETY: as for `dup2` above.
    if unsafe { libc::syscall(libc::SYS_close_range, 1, u32::MAX, 0) } != 0 {
        // Linux before 5.9 has no `close_range`.
        for descriptor in 1..system::getrlimit(system::Resource::Nofile).current.unwrap_or(1 << 20) as RawFd {
            // SAFETY: as for `dup2` above.
            unsafe { libc::close(descriptor) };
        }
    }

    let report = |number: i32| rustix::io::write(rustix::stdio::stdin(), &number.to_ne_bytes());
    let _ = report(command);
    loop {
        match system::wait(WaitOptions::empty()) {
            Ok(Some((child, status))) if child.as_raw_pid() == command => drop(report(status.as_raw())),
            Ok(_) | Err(Errno::INTR) => {}
            // SAFETY: it ends the process without running any code of its parent's.
            Err(_) => unsafe { libc::_exit(0) },
        }
    }
}
