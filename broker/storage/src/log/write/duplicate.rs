//! Detects that a batch is a producer's retry of an earlier append, without writing anything.

use bytes::Bytes;
use wire::batch::{Batch, HEADER_BYTES};
use wire::ids::Offset;

use super::append::Appended;
use super::incoming::Incoming;
use crate::log::Log;
use crate::log::state::producers::ProducerError;

/// The most that is decompressed of each of two batches to compare them.
const COMPARED_BYTES_MAX: usize = 16 << 20;

impl Log {
    /// The result of the earlier append that `incoming` repeats, if the log remembers one.
    pub(crate) fn find_duplicate(&self, incoming: &Incoming) -> Option<Appended> {
        let mut rest = incoming.batches.clone();
        let batch = Batch::split_from(&mut rest).ok()?;
        // Do not report a duplicate if `incoming` holds several batches, because only the first is checked here.
        if !rest.is_empty() {
            return None;
        }
        self.original_of(&batch).ok()?
    }

    /// The earlier append of `batch`, if it is a retry. It fails if `batch` only has the sequence numbers of one.
    ///
    /// Kafka compares nothing but those numbers, which assumes that no two producers get the same epoch. A
    /// coordinator whose log was restored or has lost records does give a transactional producer's epochs out again.
    pub(super) fn original_of(&self, batch: &Batch) -> Result<Option<Appended>, ProducerError> {
        let header = &batch.header;
        let Some((first_offset, last_offset)) = self.producers.duplicate_of(header) else { return Ok(None) };
        if header.attributes.is_transactional() && !self.has_records_of(batch, first_offset) {
            let (id, found) = (header.producer_id, header.base_sequence);
            tracing::warn!(
                path = %self.dir.display(), producer = %id, epoch = %header.producer_epoch,
                "refusing a batch that reuses the sequence numbers of another; its coordinator may have lost records"
            );
            let last = self.producers.get(id).map_or(-1, |producer| producer.last_sequence());
            return Err(ProducerError::OutOfOrderSequence {
                id,
                expected: last.checked_add(1).unwrap_or(0),
                found,
            });
        }
        Ok(Some(Appended {
            first_offset,
            last_offset,
            log_start_offset: self.reader().start_offset(),
            // Report the original batch's max timestamp as the append time, even with `CreateTime`, as Kafka does.
            append_time_ms: self.producers.duplicate_timestamp_ms(header),
        }))
    }

    /// Whether the batch at `offset` is in the open transaction, and has the records of `batch`. A producer ends a
    /// transaction only when it waits for no more responses.
    fn has_records_of(&self, batch: &Batch, offset: Offset) -> bool {
        let producer = self.producers.get(batch.header.producer_id);
        if producer.and_then(|producer| producer.transaction_start).is_none_or(|start| start > offset) {
            return false;
        }
        let reader = self.reader();
        let stored = reader.read(offset, 1, reader.end_offset()).ok().and_then(|slice| slice.read().ok());
        // A real retry must not fail because the records cannot be compared.
        stored.and_then(|stored| is_same(stored, batch)).unwrap_or(true)
    }
}

/// Whether both batches have the same keys, values and headers; `None` if one cannot be decoded. Timestamps do not count,
/// because some clients set them anew for a retry.
fn is_same(mut stored: Bytes, batch: &Batch) -> Option<bool> {
    let stored = Batch::split_from(&mut stored).ok()?;
    if stored.header.record_count != batch.header.record_count {
        return Some(false);
    }
    if stored.bytes.get(HEADER_BYTES..) == batch.bytes.get(HEADER_BYTES..) {
        return Some(true);
    }
    let stored = stored.read_records(COMPARED_BYTES_MAX).ok()?;
    for (old, new) in stored.zip(batch.read_records(COMPARED_BYTES_MAX).ok()?) {
        let (old, new) = (old.ok()?, new.ok()?);
        if old.key != new.key || old.value != new.value || old.headers != new.headers {
            return Some(false);
        }
    }
    Some(true)
}
