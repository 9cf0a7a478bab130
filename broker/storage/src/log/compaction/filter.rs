//! Selects the records of a batch that compaction retains.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use wire::batch::{Batch, BatchBuilder, BatchHeader, KeyedRecord, RecordError};
use wire::ids::{Offset, ProducerEpoch, ProducerId};

use super::keys::Keys;
use super::transactions::Transactions;
use crate::log::segment::records::{INFLATED_BYTES_MAX, marker};
use crate::log::segment::transaction_index::AbortedTransaction;

/// The epoch and last offset of each active producer. Compaction retains each producer's last batch, even if it
/// becomes empty, to preserve the producer's sequence number and epoch.
pub(super) type LastOfProducers = HashMap<ProducerId, (ProducerEpoch, Option<Offset>)>;

/// Filters batches in log order.
#[derive(Debug)]
pub(super) struct Filter<'a> {
    pub(super) keys: &'a Keys,
    pub(super) transactions: Transactions,
    pub(super) last_of_producers: &'a LastOfProducers,
    /// The producers that have an open transaction in a producer snapshot. Their transaction markers are retained,
    /// because recovery from that snapshot has to replay them.
    pub(super) open_in_snapshots: &'a BTreeSet<ProducerId>,
    /// The key map covers the records before this offset. Later records are retained.
    pub(super) end_offset: Offset,
    pub(super) now_ms: i64,
    /// Whether tombstones and markers stay beyond their delete horizon.
    pub(super) keeps_tombstones: bool,
    pub(super) delete_retention_ms: i64,
}

/// What compaction keeps of one batch: the bytes to write, or `None` if the batch is removed, and the transaction
/// index entry if the batch is an abort marker that still needs one.
pub(super) type Kept = (Option<Bytes>, Option<AbortedTransaction>);

impl Filter<'_> {
    pub(super) fn apply(&mut self, batch: &Batch) -> Kept {
        let header = &batch.header;
        if header.attributes.is_control() {
            return self.apply_marker(batch);
        }
        let aborted = self.transactions.is_aborted(header);
        if header.base_offset >= self.end_offset || self.transactions.is_open(header) {
            return (Some(batch.bytes.clone()), None);
        }
        let kept = if aborted { Ok(None) } else { self.filter(batch) };
        match kept {
            Ok(Some(kept)) => (Some(kept), None),
            Ok(None) => (self.must_stay(header).then(|| BatchBuilder::like(header).build()), None),
            Err(error) => {
                tracing::warn!(offset = %header.base_offset, %error, "a batch is not compacted");
                // The batch may have any key, which would come back if its tombstone were removed.
                self.keeps_tombstones = true;
                (Some(batch.bytes.clone()), None)
            }
        }
    }

    /// Returns `batch` with only the records that compaction retains, or `None` if it retains none. The records are
    /// processed one at a time to limit memory use, because a batch may hold many.
    fn filter(&self, batch: &Batch) -> Result<Option<Bytes>, RecordError> {
        let header = &batch.header;
        let expired = self.is_past_horizon(header);
        let records = batch.scan_keys(INFLATED_BYTES_MAX)?;

        let mut kept = 0;
        let mut has_tombstones = false;
        records.for_each(|record| {
            if self.keeps(record, expired) {
                kept += 1;
                has_tombstones |= record.value_bytes.is_none();
            }
        })?;

        let sets_horizon = has_tombstones && header.delete_horizon_ms().is_none();
        if kept == 0 {
            return Ok(None);
        }
        if kept == header.record_count && !sets_horizon {
            return Ok(Some(batch.bytes.clone()));
        }

        let horizon_ms = sets_horizon.then(|| self.now_ms.saturating_add(self.delete_retention_ms));
        records.retain(horizon_ms, |record| self.keeps(record, expired)).map(Some)
    }

    fn apply_marker(&mut self, batch: &Batch) -> Kept {
        let header = &batch.header;
        let Ok(Some(marker)) = marker(batch) else {
            // This control batch holds no transaction marker. Keep it if it holds another type of control record. If
            // an earlier compaction emptied it, keep it only if `must_stay` requires that.
            let stays = header.record_count > 0 || self.must_stay(header);
            return (stays.then(|| batch.bytes.clone()), None);
        };

        let (ends_records, aborted) = self.transactions.end(header, marker);
        if ends_records
            || header.base_offset >= self.end_offset
            || self.open_in_snapshots.contains(&header.producer_id)
        {
            return (Some(batch.bytes.clone()), aborted);
        }
        if self.is_past_horizon(header) {
            return (self.must_stay(header).then(|| BatchBuilder::like(header).build()), None);
        }
        if header.delete_horizon_ms().is_some() {
            return (Some(batch.bytes.clone()), None);
        }

        // None of this transaction's records remain, but a consumer that read them earlier may still need the marker
        // to learn the outcome. Keep the marker for now and set its delete horizon, so that it is removed after
        // `delete.retention.ms`.
        let Ok(records) = batch.records(INFLATED_BYTES_MAX) else { return (Some(batch.bytes.clone()), None) };
        let horizon_ms = self.now_ms.saturating_add(self.delete_retention_ms);
        let mut builder = BatchBuilder::like(header).delete_horizon_ms(horizon_ms);
        records.iter().for_each(|record| builder.append_record(record));
        (Some(builder.build()), None)
    }

    fn keeps(&self, record: KeyedRecord<'_>, expired: bool) -> bool {
        record.offset >= self.end_offset
            || record.key.is_some_and(|key| {
                (record.value_bytes.is_some() || !expired) && !self.keys.supersedes(key, record.offset)
            })
    }

    fn is_past_horizon(&self, header: &BatchHeader) -> bool {
        !self.keeps_tombstones
            && header.delete_horizon_ms().is_some_and(|horizon_ms| horizon_ms <= self.now_ms)
    }

    /// Whether the batch's header must be kept even if all its records are removed. A producer's last batch is kept
    /// to preserve its sequence number and epoch, and the last batch of the compacted range to preserve the range's
    /// end offset.
    fn must_stay(&self, header: &BatchHeader) -> bool {
        let last = self.last_of_producers.get(&header.producer_id);
        let is_last_of_producer = last.is_some_and(|(epoch, offset)| match offset {
            Some(offset) => *offset == header.last_offset(),
            None => header.attributes.is_control() && header.producer_epoch == *epoch,
        });
        is_last_of_producer || header.next_offset() == self.end_offset
    }
}
