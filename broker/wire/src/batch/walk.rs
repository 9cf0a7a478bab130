//! Checks the framing of a batch's records and reads their metadata, without copying keys or values.

use super::inflate::inflating;
use super::{Batch, Compression, CompressionError, HEADER_BYTES, RecordError, TimestampType};

/// The metadata of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordSummary {
    /// The position in the batch, from 0.
    pub index: i32,
    /// The record's offset minus the batch's base offset.
    pub offset_delta: i32,
    /// The timestamp that a consumer sees.
    pub timestamp_ms: i64,
    /// Whether the key is not null.
    pub has_key: bool,
    /// The uncompressed size, without the length prefix.
    pub size_bytes: usize,
}

/// A source of uncompressed record bytes. Reads return `None` at the end of the input.
pub(super) trait Input {
    fn byte(&mut self) -> Option<u8>;

    fn skip(&mut self, count: usize) -> Option<()>;

    /// The number of bytes consumed.
    fn position(&self) -> usize;
}

struct Plain<'a> {
    content: &'a [u8],
    position: usize,
}

impl Input for Plain<'_> {
    #[inline]
    fn byte(&mut self) -> Option<u8> {
        let byte = *self.content.get(self.position)?;
        self.position += 1;
        Some(byte)
    }

    #[inline]
    fn skip(&mut self, count: usize) -> Option<()> {
        self.position = self.position.checked_add(count).filter(|end| *end <= self.content.len())?;
        Some(())
    }

    #[inline]
    fn position(&self) -> usize {
        self.position
    }
}

impl Batch {
    /// Calls `visit` for each record and returns their total uncompressed size. Compressed records are
    /// streamed, so memory does not grow with their size.
    ///
    /// # Errors
    /// When a record is malformed, the record count differs from the header's, or the records cannot be
    /// decompressed within `inflated_bytes_max`. `visit` has already been called for the records before the error.
    pub fn walk_records(
        &self,
        inflated_bytes_max: usize,
        visit: impl FnMut(RecordSummary),
    ) -> Result<usize, RecordError> {
        let content = self.bytes.get(HEADER_BYTES..).unwrap_or_default();
        match self.header.attributes.compression().ok_or(CompressionError::Unknown)? {
            Compression::None => self.walk(&mut Plain { content, position: 0 }, visit),
            codec => inflating(codec, content, inflated_bytes_max, |mut input| {
                let walked = self.walk(&mut input, visit);
                // Report a decompression error first: the record parser sees it only as a premature end of input.
                input.into_error().map_or(walked, |error| Err(error.into()))
            })?,
        }
    }

    fn walk(
        &self,
        input: &mut impl Input,
        mut visit: impl FnMut(RecordSummary),
    ) -> Result<usize, RecordError> {
        let header = &self.header;
        let is_append_time = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
        for index in 0..header.record_count {
            let start = input.position();
            let Some(mut record) = record(input, index, header.base_timestamp_ms) else {
                return Err(if input.position() == start {
                    RecordError::Count(header.record_count)
                } else {
                    RecordError::Malformed { index: index as usize }
                });
            };
            if is_append_time {
                record.timestamp_ms = header.max_timestamp_ms;
            }
            visit(record);
        }
        if header.record_count < 0 || input.byte().is_some() {
            return Err(RecordError::Count(header.record_count));
        }
        Ok(input.position())
    }
}

#[inline]
fn record(input: &mut impl Input, index: i32, base_timestamp_ms: i64) -> Option<RecordSummary> {
    let size_bytes = usize::try_from(int(input)?).ok()?;
    let start = input.position();
    let _attributes = input.byte()?;
    let timestamp_ms = base_timestamp_ms.wrapping_add(varint(input, 10)?);
    let offset_delta = int(input)?;
    let has_key = skip_field(input)?;
    let _has_value = skip_field(input)?;
    for _ in 0..u32::try_from(int(input)?).ok()? {
        // Reject the record if a header's key is null, because the format allows only a header's value to be null.
        skip_field(input)?.then_some(())?;
        skip_field(input)?;
    }
    let summary = RecordSummary { index, offset_delta, timestamp_ms, has_key, size_bytes };
    (input.position() - start == size_bytes).then_some(summary)
}

/// Skips a field with a length prefix; false if it is null.
#[inline]
fn skip_field(input: &mut impl Input) -> Option<bool> {
    match usize::try_from(int(input)?) {
        Ok(length) => input.skip(length).map(|()| true),
        Err(_) => Some(false),
    }
}

#[inline]
fn int(input: &mut impl Input) -> Option<i32> {
    varint(input, 5)?.try_into().ok()
}

/// Reads a varint of at most `bytes_max` bytes. The Java consumer rejects longer encodings, even of small values.
#[inline]
fn varint(input: &mut impl Input, bytes_max: u32) -> Option<i64> {
    let mut value = 0_u64;
    for group in 0..bytes_max {
        let byte = input.byte()?;
        value |= u64::from(byte & 0x7f) << (7 * group);
        if byte & 0x80 == 0 {
            return Some((value >> 1) as i64 ^ -((value & 1) as i64));
        }
    }
    None
}
