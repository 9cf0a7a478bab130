//! The retry policy for requests between nodes.

use std::time::Duration;

/// The delay before the first retry. It is short because most failures only mean that a peer has not applied the
/// latest metadata yet.
const INITIAL: Duration = Duration::from_millis(10);
/// The default maximum delay. It bounds the time that a retry adds to a failover.
const DEFAULT_MAX: Duration = Duration::from_millis(100);

/// An exponential backoff: the delay doubles with each consecutive failure, up to a limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    failures: u32,
    max: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self::up_to(DEFAULT_MAX)
    }
}

impl Backoff {
    pub(crate) const fn up_to(max: Duration) -> Self {
        Self { failures: 0, max }
    }

    /// Counts a failure and returns the delay before the next attempt.
    pub(crate) fn next_delay(&mut self) -> Duration {
        let delay = INITIAL.saturating_mul(2_u32.saturating_pow(self.failures)).min(self.max);
        self.failures = self.failures.saturating_add(1);
        delay
    }

    /// Counts a failure and sleeps until the next attempt.
    pub(crate) async fn wait(&mut self) {
        tokio::time::sleep(self.next_delay()).await;
    }

    /// The number of failures since the last success.
    pub(crate) const fn failures(&self) -> u32 {
        self.failures
    }

    /// Resets the backoff after a successful attempt.
    pub(crate) const fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_its_limit_and_starts_over_after_a_success() {
        let mut backoff = Backoff::default();
        let delays: Vec<_> = (0..200).map(|_| backoff.next_delay().as_millis()).collect();
        assert_eq!((&delays[..5], delays[199]), (&[10, 20, 40, 80, 100][..], 100));
        backoff.reset();
        assert_eq!(backoff.next_delay(), INITIAL);
    }
}
