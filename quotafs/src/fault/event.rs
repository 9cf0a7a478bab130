//! The log of injected faults.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::{Condvar, Mutex};
use serde::{Deserialize, Serialize};

use super::{Effect, Operation};

/// The maximum number of events retained for readers.
const EVENTS_MAX: usize = 100_000;

/// A record of one firing of a fault rule.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// The event's sequence number, starting at 1.
    pub number: u64,
    /// The time of the hit, in milliseconds since 1970.
    pub time_ms: u64,
    /// The name of the rule that fired.
    pub rule: String,
    /// The operation.
    pub operation: Operation,
    /// The path in the mount.
    pub path: PathBuf,
    /// The start of the call's byte range, if the operation has one.
    pub offset: u64,
    /// The length of the call's byte range.
    pub length: u64,
    /// The injected effect.
    pub effect: Effect,
}

#[derive(Debug, Default)]
pub(super) struct Events {
    kept: Mutex<(u64, VecDeque<Event>)>,
    more: Condvar,
}

impl Events {
    pub(super) fn add(&self, event: impl FnOnce(u64, u64) -> Event) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut kept = self.kept.lock();
        kept.0 += 1;
        let event = event(kept.0, u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
        if kept.1.len() == EVENTS_MAX {
            kept.1.pop_front();
        }
        kept.1.push_back(event);
        self.more.notify_all();
    }

    pub(super) fn after(&self, last: u64, timeout: Duration) -> Vec<Event> {
        let deadline = Instant::now() + timeout;
        let mut kept = self.kept.lock();
        while kept.0 <= last && !self.more.wait_until(&mut kept, deadline).timed_out() {}
        kept.1.iter().filter(|event| event.number > last).cloned().collect()
    }

    pub(super) fn wait_until(&self, timeout: Duration, condition: impl Fn() -> bool) -> bool {
        let deadline = Instant::now() + timeout;
        let mut kept = self.kept.lock();
        while !condition() {
            if self.more.wait_until(&mut kept, deadline).timed_out() {
                return condition();
            }
        }
        true
    }
}
