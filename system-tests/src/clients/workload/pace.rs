//! Rate limiting for producers.

use std::time::Duration;

/// The maximum amount of lost time that a producer makes up for by sending faster. The limit keeps a long stall from
/// causing a large burst.
const CATCH_UP: Duration = Duration::from_millis(250);

/// A fixed-rate send schedule. Each record is due one interval after the previous record was due, regardless of when
/// that record was sent. Otherwise the rate would fall short, because librdkafka's waits last at least a millisecond
/// and always overshoot.
pub(super) struct Pace {
    interval: Duration,
    due: Option<Duration>,
}

impl Pace {
    pub(super) fn new(records_per_second: u32) -> Self {
        Self { interval: Duration::from_secs(1) / records_per_second.max(1), due: None }
    }

    /// Returns when the next record is due, given that a record was sent at `now`.
    pub(super) fn next(&mut self, now: Duration) -> Duration {
        let last = self.due.unwrap_or(now).max(now.saturating_sub(CATCH_UP));
        *self.due.insert(last + self.interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a producer whose every wait overshoots by a millisecond. Returns the number of records sent
    /// before `until`.
    fn send(pace: &mut Pace, mut now: Duration, until: Duration) -> u32 {
        let mut records = 0;
        while now < until {
            records += 1;
            let due = pace.next(now);
            if due > now {
                now = due + Duration::from_millis(1);
            }
        }
        records
    }

    #[test]
    fn late_waits_do_not_lower_the_rate() {
        let records = send(&mut Pace::new(5_000), Duration::ZERO, Duration::from_secs(2));
        assert!((9_990..=10_000).contains(&records), "{records}");
    }

    #[test]
    fn a_stall_is_made_up_for_only_in_part() {
        let mut pace = Pace::new(1_000);
        pace.next(Duration::ZERO);
        let records = send(&mut pace, Duration::from_secs(60), Duration::from_secs(61));
        assert!((1_240..=1_250).contains(&records), "{records}");
    }
}
