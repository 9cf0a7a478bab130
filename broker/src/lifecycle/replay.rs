//! The broker's copy of the metadata. It is kept only in memory, so that a broker with a full disk can still learn
//! that a topic was deleted and free its space.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use metadata::MetadataImage;
use metadata::image::ImageBuilder;
use metadata::long_work;
use wire::batch::{Batch, BatchError, Batches, RecordError};
use wire::ids::{LeaderEpoch, Offset};
use wire::records::metadata::{MetadataRecord, VotersRecord};
use wire::records::schema::SchemaError;

/// The limit on a batch's decompressed size. Controllers write far smaller ones.
const INFLATED_BYTES_MAX: usize = 64 << 20;

/// Why fetched metadata cannot be used. The log is fetched again, from another controller if there is one.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReplayError {
    #[error("the controller sent a damaged batch: {0}")]
    Batch(#[from] BatchError),
    #[error("the controller sent a damaged batch: {0}")]
    Records(#[from] RecordError),
    #[error("the record at metadata offset {offset} cannot be read: {source}")]
    Record { offset: Offset, source: SchemaError },
    #[error("the controller's log diverges from ours at {end}, but ours is committed up to {applied}")]
    Diverged { end: Offset, applied: Offset },
}

/// A position in the metadata log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// The next offset.
    pub(super) offset: Offset,
    /// The leader epoch of the record before `offset`.
    pub(super) epoch: LeaderEpoch,
}

/// Turns fetched batches into images. Only committed batches are applied.
#[derive(Debug, Default)]
pub(super) struct Replay {
    builder: ImageBuilder,
    applied: Position,
    /// The batches that have been fetched but are not yet known to be committed.
    pending: VecDeque<Batch>,
    voters: VotersRecord,
}

impl Replay {
    /// The position of the next fetch.
    pub(super) fn fetched(&self) -> Position {
        self.pending.back().map_or(self.applied, |batch| Position {
            offset: batch.header.next_offset(),
            epoch: batch.header.leader_epoch,
        })
    }

    /// The position up to which batches are applied.
    pub(super) fn applied(&self) -> Position {
        self.applied
    }

    /// The image to publish. It excludes an open metadata transaction.
    pub(super) fn image(&self) -> Arc<MetadataImage> {
        Arc::new(self.builder.image().clone())
    }

    /// The voters' `host:port` addresses, as recorded in the log.
    pub(super) fn controllers(&self) -> impl Iterator<Item = Arc<str>> {
        let endpoints = self.voters.voters.iter().filter_map(|voter| voter.endpoints.first());
        endpoints.map(|endpoint| wire::address::join(&endpoint.host, endpoint.port).into())
    }

    /// Buffers fetched batches, and applies the committed ones.
    pub(super) fn take(&mut self, records: Bytes, high_watermark: Offset) -> Result<(), ReplayError> {
        for batch in Batches::new(records) {
            let batch = batch?;
            if batch.header.next_offset() > self.fetched().offset {
                batch.verify_crc()?;
                self.pending.push_back(batch);
            }
        }
        let is_committed = |batch: &Batch| batch.header.next_offset() <= high_watermark;
        while self.pending.front().is_some_and(is_committed)
            && let Some(batch) = self.pending.pop_front()
        {
            long_work::over_records(batch.bytes.len(), || self.apply(&batch))?;
        }
        Ok(())
    }

    /// Drops the uncommitted batches after `end`, where the controller's log diverges.
    pub(super) fn truncate(&mut self, end: Position) -> Result<(), ReplayError> {
        if end.offset < self.applied.offset {
            return Err(ReplayError::Diverged { end: end.offset, applied: self.applied.offset });
        }
        self.pending.retain(|batch| {
            batch.header.next_offset() <= end.offset && batch.header.leader_epoch <= end.epoch
        });
        Ok(())
    }

    /// Replaces the state with a snapshot that ends at `at`.
    pub(super) fn load(&mut self, snapshot: Bytes, at: Position) -> Result<(), ReplayError> {
        let mut loaded = Self::default();
        for batch in Batches::new(snapshot) {
            let batch = batch?;
            batch.verify_crc()?;
            loaded.apply(&batch)?;
        }
        loaded.applied = at;
        *self = loaded;
        Ok(())
    }

    fn apply(&mut self, batch: &Batch) -> Result<(), ReplayError> {
        if !batch.header.attributes.is_control() {
            for record in batch.records(INFLATED_BYTES_MAX)? {
                let value = record.value.unwrap_or_default();
                let record = MetadataRecord::decode(&value)
                    .map_err(|source| ReplayError::Record { offset: record.offset, source })?;
                self.builder.apply(record);
            }
        } else if let Some(voters) = VotersRecord::in_batch(batch) {
            self.voters = voters;
        }
        self.applied = Position { offset: batch.header.next_offset(), epoch: batch.header.leader_epoch };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use wire::batch::BatchBuilder;
    use wire::ids::{TopicId, TopicName};
    use wire::records::metadata::{
        AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord, TopicRecord,
    };

    use super::*;

    fn batch(at: i64, epoch: i32, records: &[MetadataRecord]) -> Bytes {
        let mut builder = BatchBuilder::new(Offset(at)).leader_epoch(LeaderEpoch(epoch));
        for record in records {
            builder.append(0, None, Some(&record.encode()));
        }
        builder.build()
    }

    fn topic(name: &str) -> MetadataRecord {
        TopicRecord { name: TopicName::from(name), topic_id: TopicId::random() }.into()
    }

    fn has(replay: &Replay, name: &str) -> bool {
        replay.image().topic(name).is_some()
    }

    #[test]
    fn only_committed_batches_are_applied_and_others_can_be_truncated() {
        let mut replay = Replay::default();
        let fetched = [batch(0, 1, &[topic("a")]), batch(1, 1, &[topic("b")])].concat();
        replay.take(fetched.into(), Offset(1)).unwrap();
        assert!(has(&replay, "a") && !has(&replay, "b"));
        assert_eq!(replay.fetched(), Position { offset: Offset(2), epoch: LeaderEpoch(1) });
        replay.truncate(Position { offset: Offset(1), epoch: LeaderEpoch(1) }).unwrap();
        assert_eq!(replay.fetched().offset, Offset(1));
        replay.take(batch(1, 2, &[topic("c")]), Offset(2)).unwrap();
        assert!(has(&replay, "c") && !has(&replay, "b"));
        let gone = replay.truncate(Position::default());
        assert!(matches!(gone, Err(ReplayError::Diverged { .. })));
    }

    #[test]
    fn a_metadata_transaction_is_visible_only_once_committed() {
        let mut replay = Replay::default();
        let begin = || BeginTransactionRecord::default().into();
        let mut at = 0;
        let mut take = |replay: &mut Replay, record: MetadataRecord| {
            replay.take(batch(at, 1, &[record]), Offset(at + 1)).unwrap();
            at += 1;
        };
        take(&mut replay, begin());
        take(&mut replay, topic("a"));
        assert!(!has(&replay, "a"));
        take(&mut replay, EndTransactionRecord::default().into());
        assert!(has(&replay, "a"));
        take(&mut replay, begin());
        take(&mut replay, topic("b"));
        take(&mut replay, AbortTransactionRecord::default().into());
        assert!(has(&replay, "a") && !has(&replay, "b"));
    }

    #[test]
    fn a_snapshot_replaces_the_earlier_state() {
        let mut replay = Replay::default();
        replay.take(batch(0, 1, &[topic("old")]), Offset(1)).unwrap();
        let at = Position { offset: Offset(100), epoch: LeaderEpoch(7) };
        replay.load(batch(0, 7, &[topic("new")]), at).unwrap();
        assert!(has(&replay, "new") && !has(&replay, "old"));
        assert_eq!((replay.fetched(), replay.applied()), (at, at));
    }
}
