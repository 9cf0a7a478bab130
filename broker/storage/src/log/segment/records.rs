//! Limits and helpers for decoding the records of a stored batch.

use wire::batch::{Batch, Marker, RecordError};

/// The limit on a batch's decompressed size. A larger batch is left unchanged.
pub(crate) const INFLATED_BYTES_MAX: usize = 128 << 20;

/// The transaction marker in a control batch.
pub(crate) fn marker(batch: &Batch) -> Result<Option<Marker>, RecordError> {
    if !batch.header.attributes.is_control() || !batch.header.attributes.is_transactional() {
        return Ok(None);
    }
    const MARKER_BYTES_MAX: usize = 1024;
    Ok(batch.records(MARKER_BYTES_MAX)?.first().and_then(Marker::from_record))
}
