//! Limits and helpers for decoding the records of a stored batch.

use wire::batch::{Batch, BatchHeader, KeyedRecord, Marker, NO_TIMESTAMP, RecordError};

/// The limit on a batch's decompressed size. A larger batch is rejected on produce. If one is already in the log, it
/// is never rewritten.
pub(crate) const INFLATED_BYTES_MAX: usize = 128 << 20;

/// Visits a batch's records in bounded memory, up to the first one that cannot be decoded.
pub(crate) fn for_each_decodable(batch: &Batch, visit: impl FnMut(KeyedRecord<'_>)) {
    let _ = batch.scan_keys(INFLATED_BYTES_MAX).and_then(|scan| scan.for_each(visit));
}

/// The transaction marker in a control batch.
pub(crate) fn marker(batch: &Batch) -> Result<Option<Marker>, RecordError> {
    if !batch.header.attributes.is_control() || !batch.header.attributes.is_transactional() {
        return Ok(None);
    }
    const MARKER_BYTES_MAX: usize = 1024;
    Ok(batch.records(MARKER_BYTES_MAX)?.first().and_then(Marker::from_record))
}

/// Whether the batch is a placeholder for damaged records that were dropped, as opposed to compacted away.
pub(crate) fn is_dropped(header: &BatchHeader) -> bool {
    header.record_count == 0 && !header.has_producer() && header.max_timestamp_ms == NO_TIMESTAMP
}
