//! A token bucket that may go into debt. The time until the debt is repaid is the throttle time.

use std::time::Duration;

use tokio::time::Instant;

/// The longest throttle time, so that a client recovers soon after a quota that was far too low is raised.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug)]
pub(super) struct Rate {
    pub(super) per_second: f64,
    /// The bucket's capacity, expressed as the time for which unused quota can accumulate.
    pub(super) burst: Duration,
}

#[derive(Debug)]
pub(super) struct Bucket {
    tokens: f64,
    refilled: Instant,
}

impl Bucket {
    pub(super) fn new(tokens: f64, now: Instant) -> Self {
        Self { tokens, refilled: now }
    }

    /// Takes `amount`, and returns the tokens that are left.
    pub(super) fn take(&mut self, amount: f64, rate: Rate, now: Instant) -> f64 {
        let earned = now.saturating_duration_since(self.refilled).as_secs_f64() * rate.per_second;
        self.refilled = self.refilled.max(now);
        self.tokens = (self.tokens + earned).min(rate.burst.as_secs_f64() * rate.per_second) - amount;
        self.tokens
    }
}

impl Rate {
    /// Returns the time that a bucket with a balance of `tokens` needs to refill to zero, capped at `THROTTLE_MAX`.
    pub(super) fn throttle_time(self, tokens: f64) -> Duration {
        let seconds = (-tokens / self.per_second).max(0.0);
        Duration::try_from_secs_f64(seconds).map_or(THROTTLE_MAX, |time| time.min(THROTTLE_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Rate = Rate { per_second: 1_000.0, burst: Duration::from_secs(10) };

    #[test]
    fn a_client_that_obeys_its_throttle_times_gets_its_quota() {
        for size in [1_u32, 300, 5_000] {
            let start = Instant::now();
            let mut bucket = Bucket::new(RATE.per_second, start);
            let mut now = start;
            let mut sent = 0;
            while now < start + Duration::from_secs(100) {
                now += RATE.throttle_time(bucket.take(size.into(), RATE, now));
                sent += size;
            }
            assert!((100_000..=106_000).contains(&sent), "{sent} in requests of {size}");
        }
    }

    #[test]
    fn unused_quota_is_saved_only_up_to_the_burst() {
        let start = Instant::now();
        let tokens = Bucket::new(0.0, start).take(12_000.0, RATE, start + Duration::from_secs(3_600));
        assert_eq!(RATE.throttle_time(tokens), Duration::from_secs(2));
    }
}
