//! Records, decoded: for coordinators, compaction and legacy formats only.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use super::headers::{self, Headers};
use super::{Batch, CompressionError, TimestampType, varint};
use crate::ids::Offset;

/// One record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The record's offset.
    pub offset: Offset,
    /// The record's timestamp, set by the producer or the leader.
    pub timestamp_ms: i64,
    /// The key, used by compaction and partitioners.
    pub key: Option<Bytes>,
    /// The content; `None` deletes the key from a compacted topic.
    pub value: Option<Bytes>,
    /// The record headers in the producer's order, duplicates included.
    pub headers: Headers,
}

/// Why a batch's records cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// The compressed content is damaged, or too large.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// A record is truncated or has an invalid length.
    #[error("record {index} of the batch is malformed")]
    Malformed {
        /// The record's index in the batch.
        index: usize,
    },
    /// The header's record count is wrong.
    #[error("the header's count of {0} records does not match the batch")]
    Count(i32),
}

/// An iterator over a batch's records. It decodes lazily, because small records take 16 times the memory once
/// decoded.
#[derive(Clone, Debug)]
pub struct Records {
    content: Bytes,
    base_offset: Offset,
    base_timestamp_ms: i64,
    /// The timestamp of every record, under `LogAppendTime`.
    append_time_ms: Option<i64>,
    count: i32,
    read: i32,
}

impl Records {
    pub(super) fn new(batch: &Batch, inflated_bytes_max: usize) -> Result<Self, RecordError> {
        let header = &batch.header;
        let codec = header.attributes.compression().ok_or(CompressionError::Unknown)?;
        if header.record_count < 0 {
            return Err(RecordError::Count(header.record_count));
        }
        let is_append_time = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
        Ok(Self {
            content: codec.decompress(batch.content(), inflated_bytes_max)?,
            base_offset: header.base_offset,
            base_timestamp_ms: header.base_timestamp_ms,
            append_time_ms: is_append_time.then_some(header.max_timestamp_ms),
            count: header.record_count,
            read: 0,
        })
    }

    /// Decodes all records, unless the [`Record`] structs alone would exceed `bytes_max`.
    pub(super) fn collect_all(self, bytes_max: usize) -> Result<Vec<Record>, RecordError> {
        // Cap the count at the number of records that could fit, at 7 bytes or more each, so that a forged count
        // cannot cause a huge allocation.
        let count = (self.count as usize).min(self.content.len() / 7 + 1);
        if count.saturating_mul(size_of::<Record>()) > bytes_max {
            return Err(CompressionError::TooLarge { max_bytes: bytes_max }.into());
        }
        let mut records = Vec::with_capacity(count);
        for record in self {
            records.push(record?);
        }
        Ok(records)
    }
}

impl Iterator for Records {
    type Item = Result<Record, RecordError>;

    /// Decodes the next record. The iterator ends after its first error.
    fn next(&mut self) -> Option<Self::Item> {
        if self.read == self.count {
            let is_whole = self.content.is_empty();
            self.content.clear();
            return (!is_whole).then_some(Err(RecordError::Count(self.count)));
        }
        let index = self.read as usize;
        self.read += 1;
        let Some(mut record) = take_record(&mut self.content, self.base_offset, self.base_timestamp_ms)
        else {
            self.read = self.count;
            self.content.clear();
            return Some(Err(RecordError::Malformed { index }));
        };
        record.timestamp_ms = self.append_time_ms.unwrap_or(record.timestamp_ms);
        Some(Ok(record))
    }
}

fn take_record(content: &mut Bytes, base_offset: Offset, base_timestamp_ms: i64) -> Option<Record> {
    let length_bytes = usize::try_from(varint::take_i32(content)?).ok()?;
    let mut body = take_bytes(content, length_bytes)?;
    let _attributes = body.try_get_i8().ok()?;
    let timestamp_ms = base_timestamp_ms.wrapping_add(varint::take(&mut body)?);
    let offset = Offset(base_offset.0.checked_add(varint::take_i32(&mut body)?.into())?);
    let key = take_nullable(&mut body)?;
    let value = take_nullable(&mut body)?;
    let headers = Headers::read(body)?;
    Some(Record { offset, timestamp_ms, key, value, headers })
}

/// Reads a length-prefixed field. Returns `None` if it is malformed, and `Some(None)` if it is null.
#[expect(clippy::option_option, reason = "null is a value of the format")]
pub(super) fn take_nullable(body: &mut Bytes) -> Option<Option<Bytes>> {
    // Kafka reads every negative length as null.
    let Ok(length_bytes) = usize::try_from(varint::take_i32(body)?) else { return Some(None) };
    take_bytes(body, length_bytes).map(Some)
}

pub(super) fn take_bytes(from: &mut Bytes, length_bytes: usize) -> Option<Bytes> {
    (length_bytes <= from.len()).then(|| from.split_to(length_bytes))
}

/// Appends `record` to `buffer` in message format v2.
pub(super) fn put(buffer: &mut BytesMut, record: &Record, offset_delta: i64, timestamp_delta_ms: i64) {
    let nullable_size = |field: &Option<Bytes>| {
        field.as_ref().map_or(1, |field| varint::size_bytes(field.len() as i64) + field.len())
    };
    let size_bytes = 1
        + varint::size_bytes(timestamp_delta_ms)
        + varint::size_bytes(offset_delta)
        + nullable_size(&record.key)
        + nullable_size(&record.value)
        + record.headers.as_bytes().len();
    varint::put(buffer, size_bytes as i64);
    buffer.put_i8(0);
    varint::put(buffer, timestamp_delta_ms);
    varint::put(buffer, offset_delta);
    headers::put_nullable(buffer, record.key.as_deref());
    headers::put_nullable(buffer, record.value.as_deref());
    buffer.put_slice(record.headers.as_bytes());
}
