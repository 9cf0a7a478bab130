//! A leader's validation of produced batches. Records are decoded only if the topic requires it.

use bytes::Bytes;
use wire::batch::{Batch, Batches, NO_SEQUENCE, NO_TIMESTAMP, RecordError, TimestampType, legacy};
use wire::ids::{Offset, ProducerId};

use super::{AppendError, LogConfig, Origin};

/// The most that a batch may inflate to where its records must be looked at.
const INFLATED_BYTES_MAX: usize = 128 << 20;

/// Checks `batches` by the rules of the protocol and the topic; returns them, compressed as the topic wants
/// it.
pub(super) fn check(
    batches: Bytes,
    config: &LogConfig,
    origin: Origin,
    now_ms: i64,
) -> Result<Vec<Batch>, AppendError> {
    if legacy::is_legacy(&batches) {
        return Err(AppendError::Invalid("magic 2 is expected: older formats are not accepted"));
    }
    let size_bytes = batches.len();
    let mut iterator = Batches::new(batches);
    let mut checked = Vec::with_capacity(1);
    for batch in iterator.by_ref() {
        let batch = batch?;
        batch.verify_crc()?;
        check_size(&batch, config)?;
        check_header(&batch, origin)?;
        checked.push(check_content(batch, config, now_ms)?);
    }
    if !iterator.rest().is_empty() || checked.is_empty() {
        return Err(AppendError::Invalid("the records are not complete batches"));
    }
    if origin == Origin::Client && checked.len() > 1 {
        return Err(AppendError::Invalid("a request must have exactly one batch for each partition"));
    }
    if size_bytes as u64 > config.segment_bytes {
        return Err(AppendError::MoreThanSegment { size_bytes, max_bytes: config.segment_bytes });
    }
    Ok(checked)
}

fn check_size(batch: &Batch, config: &LogConfig) -> Result<(), AppendError> {
    let (size_bytes, max_bytes) = (batch.bytes.len(), config.max_message_bytes);
    if size_bytes > max_bytes { Err(AppendError::TooLarge { size_bytes, max_bytes }) } else { Ok(()) }
}

fn check_header(batch: &Batch, origin: Origin) -> Result<(), AppendError> {
    let header = &batch.header;
    if header.record_count <= 0 || header.last_offset_delta != header.record_count - 1 {
        return Err(AppendError::Invalid("the record count does not match the offset range"));
    }
    if header.attributes.compression().is_none() {
        return Err(AppendError::Invalid("the compression is unknown"));
    }
    if origin != Origin::Client {
        return Ok(());
    }
    if header.base_offset != Offset(0) {
        return Err(AppendError::Invalid("the base offset is not 0"));
    }
    if header.attributes.is_control() {
        return Err(AppendError::Invalid("clients may not write control records"));
    }
    if header.producer_id != ProducerId::NONE && header.base_sequence <= NO_SEQUENCE {
        return Err(AppendError::Invalid("an idempotent producer's batch has no sequence"));
    }
    Ok(())
}

/// Looks at the records where the topic demands it, and changes their compression where it wants another.
fn check_content(batch: Batch, config: &LogConfig, now_ms: i64) -> Result<Batch, AppendError> {
    let header = &batch.header;
    if header.attributes.is_control() {
        return Ok(batch);
    }
    let create_time = config.message_timestamp_type == TimestampType::CreateTime;
    if create_time {
        check_time(header.max_timestamp_ms, config, now_ms)?;
    }
    let compression =
        config.compression_type.filter(|wanted| header.attributes.compression() != Some(*wanted));
    let limited_past = create_time && config.message_timestamp_before_max_ms != i64::MAX;
    if !config.compact && !limited_past && compression.is_none() {
        return Ok(batch);
    }
    if config.compact || limited_past {
        let mut keyless = Vec::new();
        for (index, record) in (0..).zip(batch.read_records(INFLATED_BYTES_MAX)?) {
            let record = record?;
            if config.compact && record.key.is_none() {
                keyless.push(index);
            }
            if create_time {
                check_time(record.timestamp_ms, config, now_ms)?;
            }
        }
        if !keyless.is_empty() {
            return Err(AppendError::Keyless(keyless));
        }
    }
    let Some(compression) = compression else { return Ok(batch) };
    let level = config.compression_level(compression);
    let batch = batch.recompress(compression, level, INFLATED_BYTES_MAX).map_err(RecordError::from)?;
    check_size(&batch, config)?;
    Ok(batch)
}

fn check_time(timestamp_ms: i64, config: &LogConfig, now_ms: i64) -> Result<(), AppendError> {
    let too_old = now_ms.saturating_sub(timestamp_ms) > config.message_timestamp_before_max_ms;
    let too_new = timestamp_ms.saturating_sub(now_ms) > config.message_timestamp_after_max_ms;
    if timestamp_ms != NO_TIMESTAMP && (too_old || too_new) {
        return Err(AppendError::Timestamp { timestamp_ms, now_ms });
    }
    Ok(())
}
