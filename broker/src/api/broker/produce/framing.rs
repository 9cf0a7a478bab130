//! Validates the batch framing in a Produce request. These checks do not depend on topic configs.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use wire::batch::{Batch, BatchError, Compression, LENGTH_PREFIX_BYTES};

use super::write::ProduceError;

/// The first version of Produce that allows zstd.
const ZSTD_VERSION: i16 = 7;
/// The length field of the smallest message of magic 0.
const LENGTH_MIN: i32 = 14;
const MAGIC_AT: usize = 16;

/// Returns the single batch in `records`. A trailing incomplete batch is ignored, as in Kafka.
pub(super) fn only_batch(records: Option<&Bytes>, version: i16) -> Result<Batch, ProduceError> {
    let invalid = |reason| ProduceError::Refused(ResponseError::InvalidRecord, reason);
    let mut rest = records.cloned().unwrap_or_default();
    if !starts_with_batch(&rest)? {
        return Err(invalid("a request must have one complete batch for each partition"));
    }
    let batch = Batch::split_from(&mut rest).map_err(|error| match error {
        BatchError::Magic(_) => invalid("magic 2 is expected: older formats are not accepted"),
        _ => ProduceError::Refused(ResponseError::CorruptMessage, "the batch is shorter than its header"),
    })?;
    if version < ZSTD_VERSION && batch.header.attributes.compression() == Some(Compression::Zstd) {
        let reason = "zstd needs version 7 of Produce or a later one";
        return Err(ProduceError::Refused(ResponseError::UnsupportedCompressionType, reason));
    }
    if starts_with_batch(&rest)? {
        return Err(invalid("a request must have exactly one batch for each partition"));
    }
    Ok(batch)
}

/// Whether `bytes` start with a complete batch of any magic.
fn starts_with_batch(bytes: &[u8]) -> Result<bool, ProduceError> {
    let corrupt = |reason| Err(ProduceError::Refused(ResponseError::CorruptMessage, reason));
    let Some(&[.., a, b, c, d]) = bytes.first_chunk::<LENGTH_PREFIX_BYTES>() else { return Ok(false) };
    let length = i32::from_be_bytes([a, b, c, d]);
    if length < LENGTH_MIN {
        return corrupt("a batch has an impossible length");
    }
    if bytes.get(MAGIC_AT).is_some_and(|magic| *magic > 2) {
        return corrupt("a batch has an unknown magic");
    }
    Ok(bytes.len() - LENGTH_PREFIX_BYTES >= length as usize)
}
