//! The scrubber reads all logs of a directory at a limited rate, to find damage while healthy copies still
//! exist.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::seq::SliceRandom as _;

use super::LogManager;
use super::logs::Logs;
use super::maintenance::Mailbox;
use crate::PartitionLog;
use crate::directory::{Access, LogDirectory};

/// The longest sleep, and so the delay before new settings apply.
const TICK: Duration = Duration::from_millis(200);
/// The first pass starts no later than this, so that a broker that restarts often is scrubbed too.
const FIRST_PASS: Duration = Duration::from_secs(60);
/// The bytes charged to the rate limit for opening a segment, so that many small segments are throttled too.
const SEGMENT_BYTES: usize = 16 << 10;

#[derive(Clone, Copy, Debug, Default)]
struct Settings {
    bytes_per_second: u64,
    interval: Duration,
}

/// The settings and counters that the scrubbers of all directories share.
#[derive(Debug, Default)]
pub(super) struct Scrubbing {
    settings: Mutex<Settings>,
    bytes: AtomicU64,
    passes: AtomicU64,
}

impl LogManager {
    /// Sets `log.scrub.bytes.per.second` and `log.scrub.interval.ms`. The scrubber is disabled until this is called
    /// with a nonzero rate.
    pub fn configure_scrubber(&self, bytes_per_second: u64, interval: Duration) {
        let settings = Settings { bytes_per_second, interval };
        *self.logs.scrubbing.settings.lock() = settings;
    }

    /// The bytes that the scrubbers have verified.
    #[must_use]
    pub fn scrubbed_bytes(&self) -> u64 {
        self.logs.scrubbing.bytes.load(Ordering::Relaxed)
    }

    /// The completed passes, summed over all directories.
    #[must_use]
    pub fn scrub_passes(&self) -> u64 {
        self.logs.scrubbing.passes.load(Ordering::Relaxed)
    }
}

/// Rate limiter debt: bytes read for which the scrubber has yet to sleep.
#[derive(Debug, Default)]
struct Debt(u64);

impl Debt {
    /// Returns true if the scrubber must sleep for one tick to stay within `bytes_per_second`. This is the case once
    /// it has read a tick's worth of bytes, which are then deducted from the count.
    fn take_tick(&mut self, bytes_per_second: u64) -> bool {
        let per_tick = (bytes_per_second as f64 * TICK.as_secs_f64()).ceil() as u64;
        self.0.checked_sub(per_tick).map(|rest| self.0 = rest).is_some()
    }
}

pub(super) struct Scrubber {
    pub(super) directory: Arc<LogDirectory>,
    pub(super) logs: Arc<Logs>,
    pub(super) mailbox: Arc<Mailbox>,
}

impl Scrubber {
    pub(super) fn run(self) {
        let mut last = Instant::now();
        let mut wait_max = FIRST_PASS;
        while self.mailbox.rest(TICK) {
            if last.elapsed() >= self.settings().interval.min(wait_max) && self.may_run() && self.pass() {
                self.logs.scrubbing.passes.fetch_add(1, Ordering::Relaxed);
                (last, wait_max) = (Instant::now(), Duration::MAX);
            }
        }
    }

    fn settings(&self) -> Settings {
        *self.logs.scrubbing.settings.lock()
    }

    fn may_run(&self) -> bool {
        self.settings().bytes_per_second > 0 && !self.directory.is_impaired.load(Ordering::Relaxed)
    }

    /// Scrubs every log in the directory once. Returns false if interrupted.
    pub(super) fn pass(&self) -> bool {
        // Collect partition names instead of log handles, because a handle would keep the files open if its log is
        // deleted during the pass.
        let logs = self.logs.current.within(&self.directory).into_iter();
        let mut names: Vec<_> = logs.map(|log| log.topic_partition().clone()).collect();
        // Shuffle the logs. Scrub progress is not persisted, so with a fixed order a broker that restarts often would
        // never reach the last ones.
        if !crate::simulation::is_active() {
            names.shuffle(&mut rand::rng());
        }
        let mut debt = Debt::default();
        let logs = names.iter().filter_map(|name| self.logs.current.get(name));
        logs.filter(|log| log.is_in(&self.directory)).all(|log| {
            self.scrub(&log, &mut debt);
            self.may_run()
        })
    }

    /// Scrubs one log. Returns `None` if the log is unavailable; the log directory has then handled any I/O error.
    fn scrub(&self, log: &PartitionLog, debt: &mut Debt) -> Option<()> {
        let place = log.place();
        let config = place.log().as_ref()?.config().clone();
        let mut offset = log.local_start_offset();
        let end_offset = log.end_offset();
        while offset < end_offset && self.pace(debt, SEGMENT_BYTES).is_continue() {
            place.admit(Access::Append).ok()?;
            let scrubbed = place.reader().scrub(offset, &config, |bytes| {
                place.announce_damage();
                self.logs.scrubbing.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
                self.pace(debt, bytes)
            });
            // Pass the finished scrub's result through `attempt`, so that the log directory handles any I/O error.
            // The scrub itself runs outside `attempt`, because the stall detector would mistake its throttling sleeps
            // for a hung disk.
            let mut result = if place.is_closed() { None } else { Some(scrubbed) };
            let mut scrubbed =
                self.directory.attempt(Access::Append, || result.take().unwrap_or(Ok(None))).ok()??;
            place
                .with(place.log().as_mut(), Access::Append, |log| log.rebuild_derived(&mut scrubbed))
                .ok()?;
            offset = scrubbed.end_offset();
        }
        Some(())
    }

    fn pace(&self, debt: &mut Debt, bytes: usize) -> ControlFlow<()> {
        debt.0 += bytes as u64;
        while self.may_run() {
            if !debt.take_tick(self.settings().bytes_per_second) {
                return ControlFlow::Continue(());
            }
            if !self.mailbox.rest(TICK) {
                break;
            }
        }
        ControlFlow::Break(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sleep_is_proportional_to_the_bytes_read() {
        let mut debt = Debt(3_050);
        let ticks = std::iter::from_fn(|| debt.take_tick(1_000).then_some(TICK));
        assert_eq!(ticks.sum::<Duration>(), Duration::from_secs(3));
        assert_eq!(debt.0, 50);
    }
}
