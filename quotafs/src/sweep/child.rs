//! Runs a command with a timeout, and ends every process that it has started.

use std::fmt;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, kill_process_group, pidfd_open};

use crate::process::{self, Process};

/// The interval at which the timeout and an interruption are checked.
const TICK: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };
/// The time that killed processes get to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

/// The way in which a step ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    Code(i32),
    Signal(i32),
    TimedOut(Duration),
}

impl Exit {
    pub(super) const SUCCESS: Self = Self::Code(0);

    /// As a shell reports it.
    pub(super) fn status(self) -> i32 {
        match self {
            Self::Code(code) => code,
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
        }
    }
}

/// Run a command in a process group of its own, which `watch` is told. `marker` is a variable in its
/// environment that no other command has. Fails with `Interrupted` once `stop` is set.
pub(super) fn run(
    command: &mut Command,
    marker: &[u8],
    (timeout, stop): (Duration, &AtomicBool),
    watch: &dyn Fn(Option<Pid>),
) -> io::Result<Exit> {
    let mut child = command.process_group(0).spawn().map_err(|error| {
        io::Error::new(error.kind(), format!("cannot start {}: {error}", command.get_program().display()))
    })?;
    let leader = Pid::from_child(&child);
    watch(Some(leader));
    let has_exited = wait(leader, timeout, stop);
    watch(None);
    // Until the leader is reaped, no other group can have its id.
    let killed = kill_all(leader, marker);
    let status = child.wait()?;
    killed?;
    Ok(match (has_exited?, status.code()) {
        (false, _) => Exit::TimedOut(timeout),
        (true, Some(code)) => Exit::Code(code),
        (true, None) => Exit::Signal(status.signal().unwrap_or(0)),
    })
}

/// Whether the process exits in time. It is not reaped.
fn wait(process: Pid, timeout: Duration, stop: &AtomicBool) -> io::Result<bool> {
    let (process, start) = (pidfd_open(process, PidfdFlags::empty())?, Instant::now());
    while !stop.load(Ordering::Relaxed) {
        match poll(&mut [PollFd::new(&process, PollFlags::IN)], Some(&TICK)) {
            Ok(0) | Err(Errno::INTR) if start.elapsed() >= timeout => return Ok(false),
            Ok(0) | Err(Errno::INTR) => {}
            exited => return Ok(exited.map(|_| true)?),
        }
    }
    Err(io::ErrorKind::Interrupted.into())
}

/// Kill the group and the daemons that have left it, and wait until they have exited.
fn kill_all(leader: Pid, marker: &[u8]) -> io::Result<()> {
    let (first, start) = (leader.as_raw_pid().unsigned_abs(), Instant::now());
    loop {
        // The group may be empty.
        let _ = kill_process_group(leader, Signal::KILL);
        // Ids are given out in a cycle.
        let span = process::last_id().map_or(u32::MAX, |last| last.wrapping_sub(first));
        let is_newer = |id: u32| id.wrapping_sub(first) <= span;
        let is_ours = |process: &Process| {
            let mut ancestry = process.ancestry().take_while(|found| is_newer(found.id));
            ancestry.any(|found| found.group == first || found.has_variable(marker))
        };
        let left: Vec<_> = process::ids_after(first, span)
            .into_iter()
            .filter_map(Process::with_id)
            .filter(is_ours)
            .collect();
        let Some(Process { id, .. }) = left.first() else { return Ok(()) };
        if start.elapsed() > KILL_TIMEOUT {
            return Err(io::Error::other(format!("process {id} does not exit after SIGKILL")));
        }
        for process in left.iter().filter_map(|process| Pid::from_raw(process.id.cast_signed())) {
            // It may have exited meanwhile.
            let _ = kill_process(process, Signal::KILL);
        }
        std::thread::sleep(Duration::from_micros(300));
    }
}
