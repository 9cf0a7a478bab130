//! A leader's validation of produced batches, in the order of Apache Kafka's checks.

mod records;

use wire::batch::{
    Batch, BatchBuilder, Batches, Compression, HEADER_BYTES, RecordError, TimestampType, legacy,
};
use wire::ids::Offset;

use super::append::AppendError;
use super::incoming::Incoming;
use crate::log::LogConfig;
use crate::log::segment::records::INFLATED_BYTES_MAX;
use crate::log::state::origin::Origin;
use records::Findings;

pub use records::RejectedRecord;

/// The decompression budget that the batches of one request share. Each batch may additionally expand to
/// [`RATIO_MAX`] times its own size.
const REQUEST_INFLATED_BYTES_MAX: usize = 1 << 30;
const RATIO_MAX: usize = 256;
/// The decompressed size limit for a batch whose offset deltas must be rewritten, which takes several copies in
/// memory.
const RENUMBERED_BYTES_MAX: usize = 16 << 20;

/// Checks batches by the rules of the protocol and the topic, and returns them as they are to be stored.
pub(crate) fn check(
    incoming: &Incoming,
    config: &LogConfig,
    origin: Origin,
    now_ms: i64,
) -> Result<Vec<Batch>, AppendError> {
    if legacy::is_legacy(&incoming.batches) {
        return Err(AppendError::Invalid("magic 2 is expected: older formats are not accepted"));
    }

    let mut iterator = Batches::new(incoming.batches.clone());
    let mut checked = Vec::with_capacity(1);
    for batch in iterator.by_ref() {
        let batch = batch?;
        if origin == Origin::Client && !checked.is_empty() {
            return Err(AppendError::Invalid("a request must have exactly one batch for each partition"));
        }
        check_header(&batch, config, origin)?;
        let is_control = batch.header.attributes.is_control();
        checked.push(if is_control { batch } else { check_records(batch, incoming, config, now_ms)? });
    }

    if !iterator.rest().is_empty() || checked.is_empty() {
        return Err(AppendError::Invalid("the records are not complete batches"));
    }
    let size_bytes: usize = checked.iter().map(|batch| batch.bytes.len()).sum();
    if size_bytes as u64 > config.segment_bytes {
        return Err(AppendError::MoreThanSegment { size_bytes, max_bytes: config.segment_bytes });
    }
    Ok(checked)
}

fn check_size(size_bytes: usize, config: &LogConfig) -> Result<(), AppendError> {
    let max_bytes = config.max_message_bytes;
    if size_bytes > max_bytes { Err(AppendError::TooLarge { size_bytes, max_bytes }) } else { Ok(()) }
}

fn check_header(batch: &Batch, config: &LogConfig, origin: Origin) -> Result<(), AppendError> {
    let header = &batch.header;
    let is_client = origin == Origin::Client;
    if is_client && header.base_offset != Offset(0) {
        return Err(AppendError::Invalid("the base offset is not 0"));
    }
    check_size(batch.bytes.len(), config)?;
    batch.verify_crc()?;
    if header.attributes.compression().is_none() {
        return Err(AppendError::Invalid("the compression is unknown"));
    }
    if header.record_count <= 0 || header.last_offset_delta != header.record_count - 1 {
        return Err(AppendError::Invalid("the record count does not match the offset range"));
    }
    if is_client && header.attributes.is_control() {
        return Err(AppendError::Invalid("clients may not write control records"));
    }
    if is_client && header.has_producer() && header.base_sequence < 0 {
        return Err(AppendError::Invalid("an idempotent producer's batch has no sequence"));
    }
    Ok(())
}

/// Checks every record. The batch is encoded again only if its offset deltas or its codec must change.
fn check_records(
    batch: Batch,
    incoming: &Incoming,
    config: &LogConfig,
    now_ms: i64,
) -> Result<Batch, AppendError> {
    let share_bytes = REQUEST_INFLATED_BYTES_MAX / incoming.request_batches.max(1);
    let allowed_bytes = batch.bytes.len().saturating_mul(RATIO_MAX).saturating_add(share_bytes);
    let mut findings = Findings::new(&batch, config, now_ms);
    let inflated_bytes =
        batch.walk_records(allowed_bytes.min(INFLATED_BYTES_MAX), |record| findings.add(record))?;
    let max_timestamp_ms = findings.max_timestamp_ms;
    let is_numbered = findings.is_numbered;
    findings.into_result(incoming.rejected.as_ref())?;

    let present = batch.header.attributes.compression().unwrap_or_default();
    let wanted = config.compression_type.unwrap_or(present);
    let (mut batch, inflated_bytes) = if is_numbered {
        (batch, inflated_bytes)
    } else {
        let numbered = renumber(&batch, inflated_bytes)?;
        let inflated_bytes = numbered.bytes.len() - HEADER_BYTES;
        (numbered, inflated_bytes)
    };
    if batch.header.attributes.compression() != Some(wanted) {
        batch = transcode(&batch, wanted, inflated_bytes, config)?;
    }
    check_size(batch.bytes.len(), config)?;
    if config.message_timestamp_type == TimestampType::CreateTime {
        // Set the header's max timestamp, which some clients leave at -1. Retention, the time index and producer
        // expiry depend on it.
        batch.set_create_time(max_timestamp_ms);
    }
    Ok(batch)
}

fn transcode(
    batch: &Batch,
    codec: Compression,
    inflated_bytes: usize,
    config: &LogConfig,
) -> Result<Batch, AppendError> {
    let transcoded =
        batch.transcode(codec, config.compression_level(codec), inflated_bytes, config.max_message_bytes);
    // Report the uncompressed size. The compressed size is unknown, because compression stops at the limit.
    let too_large = AppendError::TooLarge {
        size_bytes: HEADER_BYTES + inflated_bytes,
        max_bytes: config.max_message_bytes,
    };
    transcoded.map_err(RecordError::from)?.ok_or(too_large)
}

/// Re-encodes the batch, uncompressed, with consecutive offset deltas. This is needed because consumers compute each
/// record's offset from its delta.
fn renumber(batch: &Batch, inflated_bytes: usize) -> Result<Batch, AppendError> {
    if inflated_bytes > RENUMBERED_BYTES_MAX {
        return Err(AppendError::Invalid("the offset deltas are not consecutive, in a batch above 16 MiB"));
    }
    let mut builder = BatchBuilder::like(&batch.header).compression(Compression::None);
    for (delta, record) in (0..).zip(batch.read_records(inflated_bytes)?) {
        let mut record = record?;
        record.offset = batch.header.base_offset.plus(delta);
        builder.append_record(&record);
    }
    Ok(Batch::split_from(&mut builder.build())?)
}
