//! Everything that was ever appended to one leader's log, by offset. Nothing is removed from it.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use wire::ids::LeaderEpoch;

/// A record or a transaction marker.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) timestamp_ms: i64,
    pub(crate) producer: usize,
    pub(crate) transaction: Option<Transaction>,
    pub(crate) content: Content,
    pub(crate) batch: Rc<SentBatch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// A data record. Its value is unique, or absent for a tombstone.
    Record {
        key: u8,
        value: Option<u64>,
    },
    Marker,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Transaction {
    pub(crate) first_offset: i64,
    /// Whether the transaction has committed or will commit.
    pub(crate) commits: bool,
}

/// A batch as its producer sent it.
#[derive(Debug)]
pub(crate) struct SentBatch {
    pub(crate) bytes: Bytes,
    pub(crate) offsets: Range<i64>,
    pub(crate) next_sequence: i32,
}

impl Entry {
    pub(crate) fn is_aborted(&self) -> bool {
        self.transaction.is_some_and(|transaction| !transaction.commits)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct History(Vec<Entry>);

impl History {
    pub(crate) const fn end(&self) -> i64 {
        self.0.len() as i64
    }

    pub(crate) fn get(&self, offset: i64) -> Option<&Entry> {
        self.0.get(usize::try_from(offset).ok()?)
    }

    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = (i64, &Entry)> {
        self.0.iter().enumerate().map(|(offset, entry)| (offset as i64, entry))
    }

    pub(super) fn extend(&mut self, entries: Vec<Entry>) {
        self.0.extend(entries);
    }

    pub(super) fn prefix(&self, end: i64) -> Self {
        Self(self.0[..end as usize].to_vec())
    }

    /// The producer's last batch of records.
    pub(crate) fn last_batch(&self, producer: usize) -> Option<&Rc<SentBatch>> {
        let last = self.0.iter().rfind(|it| it.producer == producer && it.content != Content::Marker);
        last.map(|entry| &entry.batch)
    }

    pub(crate) fn open_transaction(&self, producer: usize) -> Option<Transaction> {
        let last = self.0.iter().rfind(|entry| entry.producer == producer)?;
        last.transaction.filter(|_| last.content != Content::Marker)
    }

    /// Whether the entry is non-transactional, or its transaction's marker is before offset `end`.
    pub(crate) fn is_decided(&self, entry: &Entry, end: i64) -> bool {
        let Some(transaction) = entry.transaction else { return true };
        let mut later = self.0.iter().take(end as usize).skip(transaction.first_offset as usize);
        later.any(|it| it.content == Content::Marker && it.transaction == entry.transaction)
    }

    pub(crate) fn last_stable_offset(&self, high_watermark: i64) -> i64 {
        let mut committed = self.entries().take(high_watermark as usize);
        let undecided = committed.find(|(_, entry)| !self.is_decided(entry, high_watermark));
        undecided.map_or(high_watermark, |(offset, _)| offset)
    }

    /// Returns the offset after the last record that is older than `time_ms`.
    pub(crate) fn older_until(&self, time_ms: i64) -> i64 {
        self.0.partition_point(|entry| entry.timestamp_ms < time_ms) as i64
    }

    /// The highest log start offset that still keeps at least `size_bytes` of batches.
    pub(crate) fn start_keeping(&self, size_bytes: u64) -> i64 {
        // Add a margin to each record's size, because a record can be larger on disk than when it was produced: when
        // compaction sets a batch's delete horizon, the encoded timestamp deltas get longer.
        const GROWTH_BYTES_MAX: u64 = 8;
        let mut kept_bytes = 0;
        let mut batches = self.entries().rev().filter(|(offset, entry)| entry.batch.offsets.start == *offset);
        let first_kept = batches.find(|(offset, entry)| {
            let records = (entry.batch.offsets.end - offset) as u64;
            kept_bytes += entry.batch.bytes.len() as u64 + records * GROWTH_BYTES_MAX;
            kept_bytes >= size_bytes
        });
        first_kept.map_or(0, |(offset, _)| offset)
    }
}
