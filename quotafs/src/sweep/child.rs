//! Runs a command with a timeout, and ends every process that it has started.

use std::fmt;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::event::Timespec;

use super::injector::Injector;
use super::reaper::{Reaper, Streams};
use crate::sync_calls::SyncCalls;

/// How often to check whether a running command has timed out or the sweep has been interrupted.
const TICK: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };

/// How the setup, workload or check ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    Code(i32),
    Signal(i32),
    TimedOut(Duration),
    /// The check command is flaky: it failed, and then passed when rerun on the same disk state.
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

/// Runs the commands of one mount, one at a time.
#[derive(Debug)]
pub(super) struct Launcher {
    plain: Reaper,
    /// Runs the commands that are subject to fault injection, under a seccomp filter that intercepts `sync(2)`.
    /// Other commands run unfiltered, because the filter disables setuid programs for an unprivileged user.
    filtered: Reaper,
    sync_calls: SyncCalls,
    injector: Arc<Mutex<Weak<Injector>>>,
}

impl Launcher {
    pub(super) fn start(mountpoint: &Path) -> io::Result<Self> {
        let injector = Arc::new(Mutex::new(Weak::<Injector>::new()));
        let current = injector.clone();
        let on_sync = move |process| {
            if let Some(injector) = current.lock().upgrade() {
                injector.sync_all(process);
            }
        };
        let (plain, ()) = Reaper::start(|_| Ok(()))?;
        let (filtered, sync_calls) = Reaper::start(|reaper| SyncCalls::watch(reaper, mountpoint, on_sync))?;
        Ok(Self { plain, filtered, sync_calls, injector })
    }

    /// Whether the commands' `sync(2)` and `syncfs(2)` calls are intercepted.
    pub(super) fn sees_sync_calls(&self) -> bool {
        !self.sync_calls.is_unseen()
    }

    /// Runs a command in a new process group. Fails with `Interrupted` once `stop` is set.
    pub(super) fn run(
        &self,
        command: &Command,
        streams: Streams<'_>,
        injector: Option<&Arc<Injector>>,
        timeout: Duration,
        stop: &AtomicBool,
    ) -> io::Result<Exit> {
        *self.injector.lock() = injector.map(Arc::downgrade).unwrap_or_default();
        let reaper = if injector.is_some() { &self.filtered } else { &self.plain };
        if let Some(injector) = injector {
            injector.watch(reaper.id());
        }
        reaper.spawn(command, streams).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot start {}: {error}", command.get_program().display()))
        })?;

        let status = wait(reaper, timeout, stop);
        reaper.kill_all()?;

        let Some(status) = status? else { return Ok(Exit::TimedOut(timeout)) };
        Ok(status.code().map_or_else(|| Exit::Signal(status.signal().unwrap_or(0)), Exit::Code))
    }
}

/// Waits for the command and returns its exit status, or `None` on timeout.
fn wait(reaper: &Reaper, timeout: Duration, stop: &AtomicBool) -> io::Result<Option<ExitStatus>> {
    let start = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        let status = reaper.wait(&TICK)?;
        if status.is_some() || start.elapsed() >= timeout {
            return Ok(status);
        }
    }
    Err(io::ErrorKind::Interrupted.into())
}
