//! A watchdog that fails a scenario if it hangs where no step timeout applies, such as in a client library, a
//! destructor or the kernel.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::report::{Activity, Recorder};
use crate::wait;

/// Time allowed for teardown after a failed step or a signal.
const TEARDOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a scenario may go without progress, beyond its configured timeout, before it counts as hung.
const STALL_MARGIN: Duration = Duration::from_secs(600);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Monitors a scenario until it finishes, which it signals by dropping the sender of `running`. Returns `None` in
/// that case, or a failure message as soon as the scenario is considered hung.
pub(super) fn watch(recorder: &Recorder, timeout: Duration, running: &Receiver<()>) -> Option<String> {
    let mut interrupted_at = None;
    while running.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        interrupted_at = interrupted_at.or_else(|| wait::is_interrupted().then(Instant::now));
        let (activity, idle) = recorder.activity();
        if let Some(failure) = overdue(&activity, idle, interrupted_at.map(|at| at.elapsed()), timeout) {
            return Some(failure);
        }
    }
    None
}

fn overdue(
    activity: &Activity,
    idle: Duration,
    interrupted_for: Option<Duration>,
    timeout: Duration,
) -> Option<String> {
    let late = || format!("teardown did not finish within {} s", TEARDOWN_TIMEOUT.as_secs());
    let place = match activity {
        Activity::Failed(error) => return (idle >= TEARDOWN_TIMEOUT).then(|| format!("{error}; {}", late())),
        Activity::Starting => "before the first step".to_owned(),
        Activity::Running(step) => format!("in step `{step}`"),
        Activity::Passed(step) => format!("after step `{step}`"),
    };
    if interrupted_for.is_some_and(|elapsed| elapsed >= TEARDOWN_TIMEOUT) {
        return Some(format!("interrupted {place}; {}", late()));
    }
    (idle >= timeout.saturating_add(STALL_MARGIN))
        .then(|| format!("blocked for {} s {place}", idle.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_may_outlast_its_timeout_only_by_the_margin() {
        let timeout = Duration::from_secs(600);
        let check = |idle| overdue(&Activity::Running("read".into()), idle, None, timeout);
        assert_eq!(check(timeout), None);
        assert_eq!(check(timeout + STALL_MARGIN).unwrap(), "blocked for 1200 s in step `read`");
    }
}
