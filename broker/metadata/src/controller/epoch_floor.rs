//! Keeps leader epochs unique when the metadata has gone back in time.
//!
//! A leader epoch and an offset identify a record. After a restore from backup, logs and remote segments may hold
//! epochs that the restored metadata has not reached, also on brokers that start much later. A controller cannot tell
//! a restore from a restart. So whenever one becomes active, the next election of each partition skips ahead: past
//! the clock, which is beyond the epochs of any earlier history, and by a random gap, in case it is not.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use wire::ids::{LeaderEpoch, TopicId};

use crate::image::MetadataImage;

/// The least number of leader epochs that a partition skips. Fewer between two of its epochs mean that both belong
/// to one history.
pub const SKIPPED_EPOCHS_MIN: i32 = 1000;
/// The clock counts the seconds since this Unix time, the start of 2026.
const CLOCK_START: u64 = 1_767_225_600;
/// Nothing is skipped from this epoch on. The rest is left to ordinary elections.
const LIMIT: i32 = i32::MAX - (1 << 28);
/// The random gap is at most this fraction of the epochs that are left, so a restart loop does not use them up.
const GAP_DIVISOR: i32 = 1 << 15;

/// The lowest epoch in which the active controller elects a leader, for each topic that it took over.
#[derive(Clone, Debug, Default)]
pub(super) struct EpochFloors {
    by_topic: BTreeMap<TopicId, LeaderEpoch>,
    random: u32,
}

impl EpochFloors {
    pub(super) fn new(image: &MetadataImage, now: SystemTime, random: u32) -> Self {
        let mut floors = Self { by_topic: BTreeMap::new(), random };
        for topic in image.topics() {
            let latest = topic.partitions.values().map(|partition| partition.leader_epoch).max();
            if let Some(floor) = floors.after(latest.unwrap_or_default(), now) {
                floors.by_topic.insert(topic.id, floor);
            }
        }
        floors
    }

    /// A topic that this controller created has no other history, and starts at epoch 0 as in Kafka.
    pub(super) fn of(&self, topic: TopicId) -> LeaderEpoch {
        self.by_topic.get(&topic).copied().unwrap_or(LeaderEpoch(0))
    }

    /// The epoch in which a partition that is added to `topic` starts.
    pub(super) fn of_added(&self, topic: TopicId, image: &MetadataImage) -> LeaderEpoch {
        if let Some(floor) = self.by_topic.get(&topic) {
            return *floor;
        }
        // A topic that this controller adopted has skipped the epochs of its lost metadata. That may have had the
        // added partition too, and its log may return.
        match image.partition(topic, 0) {
            Some(first) if first.leader_epoch.0 >= SKIPPED_EPOCHS_MIN => first.leader_epoch,
            _ => LeaderEpoch(0),
        }
    }

    /// An epoch after `used`, and after those that the history of `used` may have gone on to use. `None` if `used` is
    /// too high for that.
    pub(super) fn after(&self, used: LeaderEpoch, now: SystemTime) -> Option<LeaderEpoch> {
        let base = used.0.max(clock(now));
        if base >= LIMIT {
            return None;
        }
        let gap = self.random.checked_rem(((LIMIT - base) / GAP_DIVISOR).cast_unsigned()).unwrap_or(0);
        Some(LeaderEpoch(base + SKIPPED_EPOCHS_MIN + gap.cast_signed()))
    }
}

/// The clock as an epoch; 0 if it is outside their range.
fn clock(now: SystemTime) -> i32 {
    let seconds =
        now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs().saturating_sub(CLOCK_START));
    i32::try_from(seconds).ok().filter(|seconds| *seconds < LIMIT).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(CLOCK_START + seconds)
    }

    fn after(used: i32, now: SystemTime, random: u32) -> Option<i32> {
        EpochFloors { random, ..EpochFloors::default() }.after(LeaderEpoch(used), now).map(|epoch| epoch.0)
    }

    #[test]
    fn a_restore_on_the_next_day_is_past_the_original_whatever_both_drew() {
        let highest = (0..100_000).filter_map(|random| after(5, at(1000), random)).max().unwrap();
        assert!(after(5, at(1000 + 86_400), 0).unwrap() > highest + 10_000);
    }

    #[test]
    fn a_clock_that_is_stopped_or_out_of_range_leaves_the_random_gap() {
        for now in [UNIX_EPOCH, at(0), at(1 << 40), at(LIMIT as u64)] {
            assert_eq!([0, 777].map(|random| after(5, now, random)), [Some(1005), Some(1782)]);
        }
    }

    #[test]
    fn restarts_never_use_up_the_epochs() {
        let mut epoch = 0;
        let mut restarts = 0_u32;
        while let Some(next) = after(epoch, at(0), restarts.wrapping_mul(0x9e37_79b9)) {
            (epoch, restarts) = (next, restarts + 1);
        }
        assert!(restarts > 200_000 && i32::MAX - epoch > 200_000_000, "{restarts} restarts, epoch {epoch}");
    }
}
