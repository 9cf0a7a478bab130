//! A topic's rules for each record.

use wire::batch::{Batch, Compression, NO_TIMESTAMP, RecordSummary, TimestampType};

use crate::log::LogConfig;
use crate::log::write::append::AppendError;
use crate::log::write::incoming::RejectedRecords;

/// The most rejected records that are reported for one batch.
const REJECTED_MAX: usize = 1000;

/// A record that the topic does not accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RejectedRecord {
    /// The position in its batch, from 0.
    pub index: i32,
    /// The rule that it breaks.
    pub reason: &'static str,
}

const KEYLESS: &str = "a compacted topic does not accept a record without a key";
const TOO_OLD: &str = "the timestamp is further in the past than message.timestamp.before.max.ms allows";
const TOO_NEW: &str = "the timestamp is further in the future than message.timestamp.after.max.ms allows";
const APPEND_TIME: &str = "a producer may not set the timestamp type LogAppendTime";

/// The results of checking a batch's records so far.
pub(super) struct Findings<'a> {
    config: &'a LogConfig,
    now_ms: i64,
    claims_append_time: bool,
    record_bytes_max: usize,
    rejected_max: usize,
    pub(super) max_timestamp_ms: i64,
    /// Whether the offset deltas count up from 0.
    pub(super) is_numbered: bool,
    has_oversized: bool,
    invalid_timestamp_ms: Option<i64>,
    rejected: Vec<RejectedRecord>,
}

impl<'a> Findings<'a> {
    pub(super) fn new(batch: &Batch, config: &'a LogConfig, now_ms: i64) -> Self {
        let attributes = batch.header.attributes;
        let is_plain = attributes.compression() == Some(Compression::None);
        Self {
            config,
            now_ms,
            claims_append_time: attributes.timestamp_type() == TimestampType::LogAppendTime,
            record_bytes_max: if is_plain { usize::MAX } else { config.max_decompressed_message_bytes },
            // Report at most one record error per batch byte, so that a small compressed batch cannot cause a huge
            // response.
            rejected_max: REJECTED_MAX.min(batch.bytes.len()),
            max_timestamp_ms: NO_TIMESTAMP,
            is_numbered: true,
            has_oversized: false,
            invalid_timestamp_ms: None,
            rejected: Vec::new(),
        }
    }

    #[inline]
    pub(super) fn add(&mut self, record: RecordSummary) {
        self.max_timestamp_ms = self.max_timestamp_ms.max(record.timestamp_ms);
        self.is_numbered &= record.offset_delta == record.index;
        self.has_oversized |= record.size_bytes > self.record_bytes_max;
        if self.config.compact && !record.has_key {
            self.reject(record.index, KEYLESS);
        } else if let Some(reason) = self.timestamp_fault(record.timestamp_ms) {
            self.invalid_timestamp_ms.get_or_insert(record.timestamp_ms);
            self.reject(record.index, reason);
        }
    }

    #[inline]
    fn timestamp_fault(&self, timestamp_ms: i64) -> Option<&'static str> {
        if self.config.message_timestamp_type != TimestampType::CreateTime || timestamp_ms == NO_TIMESTAMP {
            self.claims_append_time.then_some(APPEND_TIME)
        } else if self.now_ms.saturating_sub(timestamp_ms) > self.config.message_timestamp_before_max_ms {
            Some(TOO_OLD)
        } else {
            (timestamp_ms.saturating_sub(self.now_ms) > self.config.message_timestamp_after_max_ms)
                .then_some(TOO_NEW)
        }
    }

    #[cold]
    fn reject(&mut self, index: i32, reason: &'static str) {
        if self.rejected.len() < self.rejected_max {
            self.rejected.push(RejectedRecord { index, reason });
        }
    }

    /// The batch's error, if any. An invalid timestamp takes precedence over a missing key, as in Kafka.
    pub(super) fn into_result(self, report: Option<&RejectedRecords>) -> Result<(), AppendError> {
        if self.has_oversized {
            return Err(AppendError::Invalid("a record is larger than max.decompressed.message.bytes"));
        }
        let error = match self.invalid_timestamp_ms {
            Some(timestamp_ms) => AppendError::Timestamp { timestamp_ms, now_ms: self.now_ms },
            None if self.rejected.is_empty() => return Ok(()),
            None => AppendError::Keyless(self.rejected.iter().map(|record| record.index).collect()),
        };
        if let Some(report) = report {
            report.get_or_init(|| self.rejected);
        }
        Err(error)
    }
}
