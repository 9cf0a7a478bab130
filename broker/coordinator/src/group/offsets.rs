//! A group's committed offsets, and their pending writes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use wire::ids::{LeaderEpoch, Offset, ProducerId, TopicId, TopicPartition};
use wire::records::group::{GroupRecord, OffsetCommitKey};

use super::Topics;
use crate::journal::{Appended, Millis, Record, Reply};

type ResultReply = Reply<Result<(), ResponseError>>;

/// A group's committed offset for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next record to read.
    pub offset: Offset,
    /// The epoch of the last record that was read, or [`LeaderEpoch::NONE`].
    pub leader_epoch: LeaderEpoch,
    /// The client's metadata string.
    pub metadata: StrBytes,
    /// When it was committed.
    pub committed_at: Millis,
    /// The expiry time, if the client set its own retention (OffsetCommit versions 2 to 4).
    pub expires_at: Option<Millis>,
}

/// A committed offset together with its topic id. The id keeps an offset of a deleted topic from applying to a new
/// topic with the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicOffset {
    /// The topic id. Nil if the log record has none, as in earlier releases; the offset then applies to any topic
    /// with that name.
    pub(crate) topic_id: TopicId,
    pub(crate) committed: CommittedOffset,
}

impl TopicOffset {
    /// Whether the offset belongs to the current topic of that name, and not to a deleted one.
    fn is_current(&self, partition: &TopicPartition, topics: &dyn Topics) -> bool {
        self.topic_id.0.is_nil()
            || topics.by_name(partition.topic.as_str()).is_some_and(|it| it.id == self.topic_id)
    }
}

/// A committed offset and the position of its record in `__consumer_offsets`. If two commits for a partition
/// conflict, the one with the later position wins.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Recorded {
    at: Offset,
    offset: TopicOffset,
}

/// A record batch that changes a group's offsets. Offset writes are independent of each other, so several can be in
/// flight, and each is applied when it commits.
#[derive(Clone, Debug)]
pub(crate) enum OffsetWrite {
    Commit { offsets: Vec<(TopicPartition, TopicOffset)>, producer: Option<ProducerId> },
    Delete(Vec<TopicPartition>),
    Marker { producer: ProducerId, committed: bool },
}

#[derive(Debug)]
struct PendingWrite {
    write: OffsetWrite,
    /// The requests that wait for this write and those before it, such as an OffsetFetch that has read it.
    readers: Vec<ResultReply>,
}

/// One group's offsets.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    committed: BTreeMap<TopicPartition, Recorded>,
    /// The pending offsets of open transactions.
    open: BTreeMap<ProducerId, BTreeMap<TopicPartition, Recorded>>,
    /// The writes in flight, in the order of the log.
    pending: VecDeque<PendingWrite>,
}

impl Offsets {
    /// Returns the partition's committed offset. Offsets of deleted topics are hidden even if their tombstones
    /// have not been written.
    pub(crate) fn get(&self, partition: &TopicPartition, topics: &dyn Topics) -> Option<&CommittedOffset> {
        let offset = &self.committed.get(partition)?.offset;
        offset.is_current(partition, topics).then_some(&offset.committed)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &CommittedOffset)> {
        self.committed.iter().map(|(partition, recorded)| (partition, &recorded.offset.committed))
    }

    /// Whether any committed, in-flight or transactional offset of the partition has this topic id.
    pub(crate) fn has_offset_for(&self, partition: &TopicPartition, topic_id: TopicId) -> bool {
        let mut all =
            self.open.values().chain([&self.committed]).filter_map(|offsets| offsets.get(partition));
        all.any(|recorded| recorded.offset.topic_id == topic_id)
            || self.pending_commits().any(|(it, offset)| it == partition && offset.topic_id == topic_id)
    }

    /// Whether an open transaction has a pending offset commit for the partition.
    pub(crate) fn is_open(&self, partition: &TopicPartition) -> bool {
        self.open.values().any(|offsets| offsets.contains_key(partition))
    }

    pub(crate) fn partitions(&self, topics: &dyn Topics) -> Vec<TopicPartition> {
        self.committed.keys().filter(|partition| self.get(partition, topics).is_some()).cloned().collect()
    }

    /// The partitions with a committed offset, a pending one, or one in an open transaction.
    pub(crate) fn all_partitions(&self) -> Vec<TopicPartition> {
        let open = self.open.values().flat_map(BTreeMap::keys);
        let pending = self.pending_commits().map(|(partition, _)| partition);
        self.committed
            .keys()
            .chain(open)
            .chain(pending)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .cloned()
            .collect()
    }

    /// Whether any offset is persisted, including offsets of open transactions.
    pub(crate) fn has_committed(&self) -> bool {
        !self.committed.is_empty() || self.has_open()
    }

    pub(crate) fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Whether the producer has offsets in an open transaction, or is writing some.
    pub(crate) fn has_transaction(&self, producer: ProducerId) -> bool {
        let is_own = |pending: &PendingWrite| matches!(pending.write, OffsetWrite::Commit { producer: Some(own), .. } if own == producer);
        self.open.contains_key(&producer) || self.pending.iter().any(is_own)
    }

    /// Whether no offset is left once the writes in flight are committed.
    pub(crate) fn will_be_empty(&self) -> bool {
        let mut deleted = BTreeSet::new();
        for pending in self.pending.iter().rev() {
            match &pending.write {
                OffsetWrite::Delete(partitions) => deleted.extend(partitions),
                OffsetWrite::Commit { offsets, .. }
                    if offsets.iter().any(|(it, _)| !deleted.contains(it)) =>
                {
                    return false;
                }
                OffsetWrite::Commit { .. } | OffsetWrite::Marker { .. } => {}
            }
        }
        let open = self.open.values().flat_map(BTreeMap::keys);
        self.committed.keys().chain(open).all(|partition| deleted.contains(partition))
    }

    pub(crate) fn is_writing(&self) -> bool {
        !self.pending.is_empty()
    }

    fn pending_commits(&self) -> impl Iterator<Item = &(TopicPartition, TopicOffset)> {
        self.pending.iter().flat_map(|pending| match &pending.write {
            OffsetWrite::Commit { offsets, .. } => offsets.as_slice(),
            OffsetWrite::Delete(_) | OffsetWrite::Marker { .. } => &[],
        })
    }

    pub(crate) fn begin_write(&mut self, write: OffsetWrite) {
        self.pending.push_back(PendingWrite { write, readers: Vec::new() });
    }

    /// Returns a copy of the offsets with all in-flight writes applied.
    pub(crate) fn with_pending_writes(&self) -> Self {
        let mut latest =
            Self { committed: self.committed.clone(), open: self.open.clone(), ..Self::default() };
        // In-flight writes have no log offsets yet. Give them very large placeholder offsets, so that they count as
        // newer than every committed record.
        let mut at = Offset(i64::MAX / 2);
        for PendingWrite { write, .. } in &self.pending {
            latest.apply(write.clone(), at);
            at = at.plus(i32::MAX.into());
        }
        latest
    }

    /// Responds once the writes that are in flight now are committed, or one of them has failed.
    pub(crate) fn after_writes(&mut self, reply: ResultReply) {
        match self.pending.back_mut() {
            Some(last) => last.readers.push(reply),
            None => reply.send(Ok(())),
        }
    }

    /// Handles the outcome of the oldest in-flight write. Appends complete in order, so `appended` always belongs to
    /// that write.
    pub(crate) fn finish_write(&mut self, appended: Appended) {
        debug_assert!(self.is_writing(), "each write ends once");
        let Some(PendingWrite { write, mut readers }) = self.pending.pop_front() else { return };
        match appended {
            Ok(first) => self.apply(write, first),
            Err(_) => self.pending.iter_mut().for_each(|later| readers.append(&mut later.readers)),
        }
        let outcome = appended.map(drop).map_err(|error| error.for_others().into());
        readers.into_iter().for_each(|reply| reply.send(outcome));
    }

    fn apply(&mut self, write: OffsetWrite, first: Offset) {
        match write {
            OffsetWrite::Commit { offsets, producer } => {
                for (at, (partition, offset)) in (first.0..).zip(offsets) {
                    self.record(partition, offset, Offset(at), producer);
                }
            }
            OffsetWrite::Delete(partitions) => partitions.iter().for_each(|partition| self.forget(partition)),
            OffsetWrite::Marker { producer, committed } => self.end_transaction(producer, committed),
        }
    }

    /// Applies the commit record at log offset `at`. `producer` is set if it is transactional.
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

    /// Applies an offset tombstone. It also removes the partition's offsets from open transactions: their records
    /// have the same key, so log compaction will delete them, and the state must be the same whether the log is
    /// replayed before or after compaction.
    pub(crate) fn forget(&mut self, partition: &TopicPartition) {
        self.committed.remove(partition);
        self.open.retain(|_, offsets| {
            offsets.remove(partition);
            !offsets.is_empty()
        });
    }

    /// Applies or discards a producer's pending offsets.
    pub(crate) fn end_transaction(&mut self, producer: ProducerId, committed: bool) {
        let offsets = self.open.remove(&producer).unwrap_or_default();
        for (partition, recorded) in offsets.into_iter().filter(|_| committed) {
            if self.committed.get(&partition).is_none_or(|present| present.at < recorded.at) {
                self.committed.insert(partition, recorded);
            }
        }
    }
}

pub(crate) fn key(group_id: &StrBytes, partition: &TopicPartition) -> OffsetCommitKey {
    let topic = partition.topic.as_str().to_owned().into();
    OffsetCommitKey { group: group_id.clone(), topic, partition: partition.partition }
}

/// Splits partitions into runs whose tombstones take at most half of `room_bytes`. The other half is for the
/// tombstones of the group itself.
pub(crate) fn split(
    group_id: &StrBytes,
    partitions: Vec<TopicPartition>,
    room_bytes: usize,
) -> Vec<Vec<TopicPartition>> {
    /// The most bytes that a tombstone takes, besides the group id and the topic's name.
    const OVERHEAD_BYTES: usize = 33;
    let longest = partitions.iter().map(|partition| partition.topic.as_str().len()).max().unwrap_or_default();
    let count = room_bytes / 2 / (group_id.len() + longest + OVERHEAD_BYTES);
    partitions.chunks(count.max(1)).map(<[_]>::to_vec).collect()
}

pub(crate) fn tombstones(group_id: &StrBytes, partitions: &[TopicPartition]) -> Vec<Record> {
    partitions
        .iter()
        .map(|partition| GroupRecord::OffsetCommit(key(group_id, partition), None).into())
        .collect()
}
