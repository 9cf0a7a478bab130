//! The offsets of consumer groups and share groups, used to count the unread records that a deletion would remove.

use std::collections::BTreeMap;

use serde::Serialize;

use super::usage::ReplicaUsage;

/// The committed offsets of the cluster's groups.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupOffsets {
    /// The committed offsets, keyed by topic, group and partition.
    offsets: BTreeMap<String, BTreeMap<String, BTreeMap<i32, i64>>>,
    /// Whether a coordinator did not respond, so that groups may be missing.
    pub(crate) is_incomplete: bool,
}

/// The records that one group would lose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Unread {
    pub(crate) group: String,
    /// The number of unread records. It is a difference of offsets, so it also counts transaction markers and records
    /// removed by compaction.
    pub(crate) records: u64,
}

impl GroupOffsets {
    pub(crate) fn insert(&mut self, group: &str, topic: &str, partition: i32, offset: i64) {
        let groups = self.offsets.entry(topic.to_owned()).or_default();
        groups.entry(group.to_owned()).or_default().insert(partition, offset);
    }

    /// Returns the committed offset in `partition` of each group that reads `topic`, or 0 for a group that has no
    /// commit for that partition.
    fn positions(&self, topic: &str, partition: i32) -> impl Iterator<Item = (&str, i64)> {
        let groups = self.offsets.get(topic).into_iter().flatten();
        groups.map(move |(group, offsets)| (group.as_str(), offsets.get(&partition).copied().unwrap_or(0)))
    }

    /// Returns the offset up to which every group has read a partition. Returns `None` if no group reads the topic,
    /// or if some groups' offsets could not be fetched.
    pub(crate) fn consumed(&self, topic: &str, partition: i32) -> Option<i64> {
        self.positions(topic, partition).map(|(_, offset)| offset).min().filter(|_| !self.is_incomplete)
    }

    /// Counts the unread records that each group would lose if each replica in `cuts` advanced its log start offset
    /// to the paired offset. Where a partition's replicas would lose different amounts, the largest counts, because
    /// any of them can become the leader.
    pub(super) fn unread<'a>(&self, cuts: impl IntoIterator<Item = (&'a ReplicaUsage, i64)>) -> Vec<Unread> {
        let mut lost = BTreeMap::<&str, BTreeMap<i32, u64>>::new();
        for (replica, start_offset) in cuts {
            for (group, offset) in self.positions(&replica.topic, replica.partition) {
                let records =
                    start_offset.min(replica.high_watermark).saturating_sub(offset.max(replica.start_offset));
                let worst = lost.entry(group).or_default().entry(replica.partition).or_default();
                *worst = u64::try_from(records).unwrap_or(0).max(*worst);
            }
        }
        let sums = lost
            .into_iter()
            .map(|(group, lost)| Unread { group: group.to_owned(), records: lost.values().sum() });
        sums.filter(|unread| unread.records > 0).collect()
    }
}
