//! Runs a command with a timeout, and ends every process that it has started.

use std::fmt;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::event::Timespec;
use rustix::process::Pid;

use super::reaper::Reaper;

/// The interval at which the timeout and an interruption are checked.
const TICK: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };

/// The way in which a step ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    Code(i32),
    Signal(i32),
    TimedOut(Duration),
    /// A check has failed, and then passed on the same disk.
    Unrepeatable,
}

impl Exit {
    pub(super) const SUCCESS: Self = Self::Code(0);

    /// The exit status as a shell reports it.
    pub(super) fn status(self) -> i32 {
        match self {
            Self::Code(code) => code,
            Self::Unrepeatable => 1,
            Self::Signal(signal) => 128 + signal,
            Self::TimedOut(_) => 128 + libc::SIGKILL,
        }
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(formatter, "exited with {code}"),
            Self::Signal(signal) => write!(formatter, "was killed by signal {signal}"),
            Self::TimedOut(timeout) => write!(formatter, "timed out after {timeout:.1?}"),
            Self::Unrepeatable => write!(formatter, "failed, and passed when it ran again on the same disk"),
        }
    }
}

/// Runs a command in a new process group, and passes the group's ID to `watch`. Fails with `Interrupted` once
/// `stop` is set.
pub(super) fn run(
    command: &mut Command,
    (timeout, stop): (Duration, &AtomicBool),
    watch: &dyn Fn(Option<Pid>),
) -> io::Result<Exit> {
    let mut reaper = Reaper::spawn(command).map_err(|error| {
        io::Error::new(error.kind(), format!("cannot start {}: {error}", command.get_program().display()))
    })?;
    watch(Some(reaper.command()));
    let status = wait(&mut reaper, timeout, stop);
    watch(None);
    reaper.kill_all()?;
    Ok(match status? {
        None => Exit::TimedOut(timeout),
        Some(status) => status.code().map_or_else(|| Exit::Signal(status.signal().unwrap_or(0)), Exit::Code),
    })
}

/// The command's status, if it exits in time.
fn wait(reaper: &mut Reaper, timeout: Duration, stop: &AtomicBool) -> io::Result<Option<ExitStatus>> {
    let start = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        let status = reaper.wait(&TICK)?;
        if status.is_some() || start.elapsed() >= timeout {
            return Ok(status);
        }
    }
    Err(io::ErrorKind::Interrupted.into())
}
