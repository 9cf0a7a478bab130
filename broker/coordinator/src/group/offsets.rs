//! The offsets that a group has committed, in the log's terms and in memory's.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;
use wire::ids::{LeaderEpoch, Offset, ProducerId, TopicId, TopicPartition};

use super::Topics;
use crate::journal::Millis;

/// A group's committed offset for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next record to read.
    pub offset: Offset,
    /// The epoch of the last record that was read, or [`LeaderEpoch::NONE`].
    pub leader_epoch: LeaderEpoch,
    /// A note that the client keeps with it.
    pub metadata: StrBytes,
    /// When it was committed.
    pub committed_at: Millis,
    /// When it is forgotten, where the client has asked for a time of its own (OffsetCommit 2 to 4).
    pub expires_at: Option<Millis>,
}

/// An offset for one topic among those that have had the partition's topic name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicOffset {
    /// Nil if the record has none, as from earlier releases. The offset then applies to any topic of that name.
    pub(crate) topic_id: TopicId,
    pub(crate) committed: CommittedOffset,
}

impl TopicOffset {
    /// Whether it is for the topic that has the name now.
    fn is_current(&self, partition: &TopicPartition, topics: &dyn Topics) -> bool {
        self.topic_id.0.is_nil()
            || topics.by_name(partition.topic.as_str()).is_some_and(|it| it.id == self.topic_id)
    }
}

/// An offset and where its record is in the coordinator's log: of two commits the later record holds.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Recorded {
    at: Offset,
    offset: TopicOffset,
}

/// One group's offsets.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    committed: BTreeMap<TopicPartition, Recorded>,
    /// Committed inside transactions whose outcome is open.
    open: BTreeMap<ProducerId, BTreeMap<TopicPartition, Recorded>>,
}

impl Offsets {
    /// A deleted topic's offset is not returned, whether or not its tombstone could be written.
    pub(crate) fn get(&self, partition: &TopicPartition, topics: &dyn Topics) -> Option<&CommittedOffset> {
        let offset = &self.committed.get(partition)?.offset;
        offset.is_current(partition, topics).then_some(&offset.committed)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &CommittedOffset)> {
        self.committed.iter().map(|(partition, recorded)| (partition, &recorded.offset.committed))
    }

    /// Whether an offset of the partition, also one in an open transaction, was committed for this very topic.
    pub(crate) fn has_offset_for(&self, partition: &TopicPartition, topic_id: TopicId) -> bool {
        let mut all =
            self.open.values().chain([&self.committed]).filter_map(|offsets| offsets.get(partition));
        all.any(|recorded| recorded.offset.topic_id == topic_id)
    }

    /// Whether a transaction may yet change the partition's offset.
    pub(crate) fn is_open(&self, partition: &TopicPartition) -> bool {
        self.open.values().any(|offsets| offsets.contains_key(partition))
    }

    pub(crate) fn partitions(&self, topics: &dyn Topics) -> Vec<TopicPartition> {
        self.committed.keys().filter(|partition| self.get(partition, topics).is_some()).cloned().collect()
    }

    /// The partitions with a committed offset, or with one in an open transaction.
    pub(crate) fn all_partitions(&self) -> Vec<TopicPartition> {
        let open = self.open.values().flat_map(BTreeMap::keys);
        self.committed.keys().chain(open).collect::<BTreeSet<_>>().into_iter().cloned().collect()
    }

    pub(crate) fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.open.is_empty()
    }

    /// The log has a commit at `at`, made by `producer` where it is part of a transaction.
    pub(crate) fn record(
        &mut self,
        partition: TopicPartition,
        offset: TopicOffset,
        at: Offset,
        producer: Option<ProducerId>,
    ) {
        let offsets = match producer {
            Some(producer) => self.open.entry(producer).or_default(),
            None => &mut self.committed,
        };
        offsets.insert(partition, Recorded { at, offset });
    }

    /// The log has a tombstone. It also covers earlier commits of open transactions, as compaction does.
    pub(crate) fn forget(&mut self, partition: &TopicPartition) {
        self.committed.remove(partition);
        self.open.retain(|_, offsets| {
            offsets.remove(partition);
            !offsets.is_empty()
        });
    }

    /// A transaction has ended.
    pub(crate) fn end_transaction(&mut self, producer: ProducerId, committed: bool) {
        let offsets = self.open.remove(&producer).unwrap_or_default();
        for (partition, recorded) in offsets.into_iter().filter(|_| committed) {
            if self.committed.get(&partition).is_none_or(|present| present.at < recorded.at) {
                self.committed.insert(partition, recorded);
            }
        }
    }
}
