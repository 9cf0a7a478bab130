//! Limits the rate of producers whose records end up in a directory that is past its critical disk watermark.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use wire::ids::{BrokerId, DirectoryId};

/// Identifies a log directory anywhere in the cluster.
pub(super) type Location = (BrokerId, DirectoryId);

/// The longest time for which a Produce request is delayed. A producer can have five requests in flight, and their
/// delays must add up to less than its default request timeout of 30 seconds.
pub(super) const DELAY_MAX: Duration = Duration::from_secs(2);

/// The throttle's decision on a write to one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// The records are appended after this delay.
    After(Duration),
    /// The records are rejected, because this directory's rate limit would delay them too long.
    Refused(Location),
}

#[derive(Clone, Copy, Debug)]
struct Quota {
    bytes_per_second: u64,
    /// The earliest time at which more bytes can be admitted without exceeding the rate.
    open_at: Instant,
}

/// A quota for each throttled directory.
#[derive(Debug, Default)]
pub(super) struct ProducerThrottle(HashMap<Location, Quota>);

impl ProducerThrottle {
    pub(super) fn is_idle(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces the set of throttled directories and their rates. A directory whose rate is unchanged keeps its
    /// accumulated delay.
    pub(super) fn set_rates(&mut self, rates: impl IntoIterator<Item = (Location, u64)>, now: Instant) {
        let quota = |(location, bytes_per_second)| {
            let kept = self.0.get(&location).filter(|quota| quota.bytes_per_second == bytes_per_second);
            (location, kept.copied().unwrap_or(Quota { bytes_per_second, open_at: now }))
        };
        self.0 = rates.into_iter().map(quota).collect();
    }

    /// Decides whether to delay or reject a write of `bytes` to a partition with replicas at `locations`. An
    /// admitted write counts against those directories' rate limits.
    pub(super) fn admit(&mut self, locations: &[Location], bytes: usize, now: Instant) -> Admission {
        let mut delay = Duration::ZERO;
        for (location, quota) in locations.iter().filter_map(|it| Some((it, self.0.get(it)?))) {
            delay = delay.max(quota.open_at.saturating_duration_since(now));
            if quota.bytes_per_second == 0 || delay > DELAY_MAX {
                return Admission::Refused(*location);
            }
        }
        for location in locations {
            if let Some(quota) = self.0.get_mut(location) {
                let cost = Duration::from_secs_f64(bytes as f64 / quota.bytes_per_second as f64);
                quota.open_at = quota.open_at.max(now) + cost;
            }
        }
        Admission::After(delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(broker: i32) -> Location {
        (BrokerId(broker), DirectoryId::UNASSIGNED)
    }

    #[test]
    fn partitions_that_share_a_directory_share_its_rate_and_others_are_free() {
        let mut throttle = ProducerThrottle::default();
        let now = Instant::now();
        let second = Duration::from_secs(1);
        throttle.set_rates([(location(2), 1000)], now);
        let led = [location(2)];
        let followed = [location(1), location(2)];
        let elsewhere = [location(1)];
        assert_eq!(throttle.admit(&led, 1000, now), Admission::After(Duration::ZERO));
        assert_eq!(throttle.admit(&followed, 2000, now), Admission::After(second));
        throttle.set_rates([(location(2), 1000)], now);
        assert_eq!(throttle.admit(&followed, 1, now), Admission::Refused(location(2)));
        assert_eq!(throttle.admit(&elsewhere, 1 << 30, now), Admission::After(Duration::ZERO));
        assert_eq!(
            throttle.admit(&led, 1, now + second),
            Admission::After(DELAY_MAX),
            "a refusal costs nothing"
        );
        throttle.set_rates([], now);
        assert!(throttle.is_idle());
    }

    #[test]
    fn a_rate_of_zero_refuses_everything() {
        let mut throttle = ProducerThrottle::default();
        let now = Instant::now();
        throttle.set_rates([(location(1), 0)], now);
        assert_eq!(throttle.admit(&[location(1)], 1, now), Admission::Refused(location(1)));
    }
}
