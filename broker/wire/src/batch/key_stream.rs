//! Decompresses a batch one record at a time. Values and headers are skipped or passed on, and never held.

use std::io::{self, BufReader, Cursor, Read, Take};
use std::sync::MutexGuard;

use super::{
    Batch, BatchBuilder, BatchHeader, CompressionError, HEADER_BYTES, KeyedRecord, TimestampType, inflate,
    varint, zstd_window,
};

pub(super) struct KeyStream<'a> {
    header: &'a BatchHeader,
    records_left: i32,
    key: Cursor<Vec<u8>>,
    /// The decompressed stream, limited to the remaining bytes of the current record.
    input: Take<BufReader<Box<dyn Read + 'a>>>,
    /// Holds the global lock that lets only one thread at a time decode a zstd frame with a large window. It is
    /// declared after `input`, so that the decoder frees its memory before the lock is released.
    _window: Option<MutexGuard<'static, ()>>,
}

impl<'a> KeyStream<'a> {
    /// Opens a stream over the records of `batch`. The batch must have been validated by [`Batch::walk_records`],
    /// because the stream trusts the length fields in its records.
    pub(super) fn new(batch: &'a Batch) -> Result<Self, CompressionError> {
        let codec = batch.header.attributes.compression().ok_or(CompressionError::Unknown)?;
        let content = batch.bytes.get(HEADER_BYTES..).unwrap_or_default();
        let window = zstd_window::reserve(codec, content);
        let decoder = inflate::decoder(codec, content, usize::MAX).map_err(CompressionError::Damaged)?;
        Ok(Self {
            header: &batch.header,
            records_left: batch.header.record_count,
            key: Cursor::default(),
            input: BufReader::new(decoder).take(0),
            _window: window,
        })
    }

    /// Reads the next record's key and timestamp, and leaves `input` at the first byte of the value.
    pub(super) fn next_record(&mut self) -> io::Result<Option<(KeyedRecord<'_>, i64)>> {
        io::copy(&mut self.input, &mut io::sink())?;
        self.key.get_mut().clear();
        self.key.set_position(0);
        if self.records_left == 0 {
            return Ok(None);
        }
        self.records_left -= 1;

        self.input.set_limit(u64::MAX);
        let size_bytes = self.varint()?;
        self.input.set_limit(size_bytes as u64);

        let _attributes = self.byte()?;
        let timestamp_delta_ms = self.varint()?;
        let offset = self.header.base_offset.plus(self.varint()?);
        let key_bytes = usize::try_from(self.varint()?).ok();
        self.key.get_mut().resize(key_bytes.unwrap_or(0), 0);
        self.input.read_exact(self.key.get_mut())?;
        let value_bytes = usize::try_from(self.varint()?).ok();

        let timestamp_ms = match self.header.attributes.timestamp_type() {
            TimestampType::CreateTime => self.header.base_timestamp_ms.wrapping_add(timestamp_delta_ms),
            TimestampType::LogAppendTime => self.header.max_timestamp_ms,
        };
        let key = key_bytes.map(|_| self.key.get_ref().as_slice());
        Ok(Some((KeyedRecord { offset, key, value_bytes }, timestamp_ms)))
    }

    fn byte(&mut self) -> io::Result<u8> {
        let mut byte = 0;
        self.input.read_exact(std::slice::from_mut(&mut byte))?;
        Ok(byte)
    }

    fn varint(&mut self) -> io::Result<i64> {
        varint::decode(|| self.byte().ok()).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }
}

/// A reader that yields the encoded records accepted by `keeps`, to feed a compressor. It updates the batch header
/// in `builder` for each record.
pub(super) struct Retained<'a> {
    stream: KeyStream<'a>,
    builder: &'a mut BatchBuilder,
    keeps: &'a dyn Fn(KeyedRecord<'_>) -> bool,
    /// The current record's fields before its key. They are encoded again, because the base timestamp can change.
    prefix: Cursor<Vec<u8>>,
    value_length: Cursor<Vec<u8>>,
}

impl<'a> Retained<'a> {
    pub(super) fn new(
        stream: KeyStream<'a>,
        builder: &'a mut BatchBuilder,
        keeps: &'a dyn Fn(KeyedRecord<'_>) -> bool,
    ) -> Self {
        Self { stream, builder, keeps, prefix: Cursor::default(), value_length: Cursor::default() }
    }

    /// Moves to the next record that is kept; false if there is none.
    fn advance(&mut self) -> io::Result<bool> {
        while let Some((record, timestamp_ms)) = self.stream.next_record()? {
            if !(self.keeps)(record) {
                continue;
            }
            let (offset_delta, timestamp_delta_ms) = self.builder.count_record(record.offset, timestamp_ms);
            let key_length = record.key.map_or(-1, |key| key.len() as i64);
            let value_length = record.value_bytes.map_or(-1, |bytes| bytes as i64);

            // The leading 0 is the record's attributes byte. It can be written as a varint, because the varint of 0
            // is a single zero byte.
            let fields = [0, timestamp_delta_ms, offset_delta, key_length];
            let varint_bytes: usize = fields.into_iter().chain([value_length]).map(varint::size_bytes).sum();
            let size_bytes = varint_bytes as i64 + key_length.max(0) + self.stream.input.limit() as i64;
            refill(&mut self.prefix, [size_bytes].into_iter().chain(fields));
            refill(&mut self.value_length, [value_length]);
            return Ok(true);
        }
        Ok(false)
    }
}

impl Read for Retained<'_> {
    /// Fills all of `buffer`, because compressors are slow with small pieces.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while let Some(rest @ [_, ..]) = buffer.get_mut(filled..) {
            let KeyStream { key, input, .. } = &mut self.stream;
            let count =
                (&mut self.prefix).chain(key).chain(&mut self.value_length).chain(input).read(rest)?;
            if count == 0 && !self.advance()? {
                break;
            }
            filled += count;
        }
        Ok(filled)
    }
}

fn refill(buffer: &mut Cursor<Vec<u8>>, varints: impl IntoIterator<Item = i64>) {
    buffer.set_position(0);
    buffer.get_mut().clear();
    varints.into_iter().for_each(|value| varint::put(buffer.get_mut(), value));
}
