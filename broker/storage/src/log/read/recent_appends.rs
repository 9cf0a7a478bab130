//! Tracks recently appended offsets. The append checked their CRCs, so large reads can send them zero-copy without
//! another check.

use std::time::{Duration, Instant};

use wire::ids::Offset;

use super::verified_reads::VerifiedReads;

/// An append counts as recent, and skips the CRC check on reads, for one to two of these periods.
const PERIOD: Duration = Duration::from_millis(100);
/// How long after its CRC check a batch may be sent without being checked again.
pub(crate) const TRUSTED: Duration = PERIOD.saturating_mul(2);

/// The batches whose CRC was checked within [`TRUSTED`].
#[derive(Debug, Default)]
pub(crate) struct RecentAppends {
    /// For the previous `PERIOD` and the current one: the first offset appended in that period, and the time at which
    /// the period began.
    periods: [Option<(Offset, Instant)>; 2],
    pub(crate) reads: VerifiedReads,
}

impl RecentAppends {
    pub(crate) fn appended(&mut self, first_offset: Offset, now: Instant) {
        let [_, current] = self.periods;
        if current.is_none_or(|(_, start)| now >= start + PERIOD) {
            self.periods = [current, Some((first_offset, now))];
        }
    }

    pub(crate) fn covers(&self, offset: Offset, now: Instant) -> bool {
        self.periods.iter().flatten().any(|(first, start)| offset >= *first && now < *start + TRUSTED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_stay_fresh_for_at_most_two_periods() {
        let mut fresh = RecentAppends::default();
        let start = Instant::now();
        fresh.appended(Offset(10), start);
        fresh.appended(Offset(20), start + PERIOD);
        assert!(!fresh.covers(Offset(9), start + PERIOD) && fresh.covers(Offset(10), start + PERIOD));
        assert!(
            !fresh.covers(Offset(19), start + 2 * PERIOD) && fresh.covers(Offset(20), start + 2 * PERIOD)
        );
        assert!(!fresh.covers(Offset(20), start + 3 * PERIOD));
    }
}
