//! Waits with deadlines, which end early when the run is interrupted.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

pub use crate::deprecated::wait::*;

/// The default timeout for a condition, generous even for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(90);

const PROBE_INTERVAL: Duration = Duration::from_millis(50);

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Ends all current and future waits, so that the run shuts down cleanly.
pub fn interrupt() {
    INTERRUPTED.store(true, Ordering::Relaxed);
}

/// Whether the run has been interrupted.
#[must_use]
pub fn is_interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

/// Sleeps for `duration`, or until the run is interrupted. Use this only when there is no condition to poll for.
pub fn pause(duration: Duration) {
    let until = Instant::now() + duration;
    while let Some(left) = until.checked_duration_since(Instant::now()).filter(|_| !is_interrupted()) {
        std::thread::sleep(left.min(PROBE_INTERVAL));
    }
}

/// The reason that a wait ended before its condition was met.
#[derive(Debug, thiserror::Error)]
pub enum WaitError {
    /// The condition was not met in time.
    #[error("timed out after {} s: {last}", patience.as_secs())]
    TimedOut {
        /// The timeout.
        patience: Duration,
        /// The result of the last probe.
        last: String,
    },
    /// The condition can no longer be met.
    #[error("{0}")]
    Hopeless(String),
    /// The run was interrupted.
    #[error("interrupted")]
    Interrupted,
}

/// The result of checking a condition once.
#[derive(Debug)]
pub enum Probe<T> {
    /// The condition holds.
    Ready(T),
    /// The condition can never hold. The text gives the reason.
    Hopeless(String),
    /// The condition does not hold yet. The text describes the current state.
    NotYet(String),
}

impl Probe<()> {
    /// `Ready` if `holds`, or else `NotYet` with the text from `otherwise`.
    #[must_use]
    pub fn holds(holds: bool, otherwise: impl FnOnce() -> String) -> Self {
        if holds { Self::Ready(()) } else { Self::NotYet(otherwise()) }
    }
}

/// Calls `probe` repeatedly until it reports that the condition holds. Errors from `probe` are retried, because
/// requests often fail while faults are injected.
///
/// # Errors
/// When the timeout expires, the condition can no longer hold, or the run is interrupted.
pub fn until<T>(
    timeout: Duration,
    mut probe: impl FnMut() -> anyhow::Result<Probe<T>>,
) -> Result<T, WaitError> {
    let started = Instant::now();
    loop {
        let last = match probe() {
            Ok(Probe::Ready(value)) => return Ok(value),
            Ok(Probe::Hopeless(reason)) => return Err(WaitError::Hopeless(reason)),
            Ok(Probe::NotYet(found)) => found,
            Err(error) => format!("{error:#}"),
        };
        if started.elapsed() >= timeout {
            return Err(WaitError::TimedOut { patience: timeout, last });
        }
        if is_interrupted() {
            return Err(WaitError::Interrupted);
        }
        std::thread::sleep(PROBE_INTERVAL);
    }
}
