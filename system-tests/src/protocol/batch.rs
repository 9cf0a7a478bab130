//! Parses record batches in Kafka's wire format.

use std::borrow::Cow;

use anyhow::{Context as _, ensure};

use crate::protocol::{CODECS, Reader, decompress};

/// The combined size of a batch's base offset and length fields. The value of the length field does not include these
/// bytes.
const PREFIX_BYTES: usize = 12;
/// The size of the record batch header.
pub(crate) const HEADER_BYTES: usize = 61;

const CODEC_MASK: i64 = 0x07;
const LOG_APPEND_TIME: i64 = 0x08;
const TRANSACTIONAL: i64 = 0x10;
const CONTROL: i64 = 0x20;

pub(crate) struct Batch<'a> {
    /// The whole batch.
    pub(crate) bytes: &'a [u8],
    pub(crate) last_offset: i64,
    pub(crate) producer_id: i64,
    base_offset: i64,
    attributes: i64,
    base_timestamp_ms: i64,
    max_timestamp_ms: i64,
    count: i64,
    /// The records, decompressed.
    body: Cow<'a, [u8]>,
}

pub(crate) struct Record<'a> {
    /// The whole record, with its length.
    pub(crate) bytes: &'a [u8],
    pub(crate) offset: i64,
    /// The timestamp that a consumer sees, in milliseconds since the epoch.
    pub(crate) timestamp_ms: i64,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    /// The encoded headers, with their count.
    headers: &'a [u8],
}

impl Record<'_> {
    pub(crate) fn headers(&self) -> anyhow::Result<Vec<(String, Option<Vec<u8>>)>> {
        let mut reader = Reader(self.headers);
        let headers = (0..reader.zigzag()?).map(|_| {
            let name = String::from_utf8_lossy(nullable_bytes(&mut reader)?.unwrap_or_default());
            Ok((name.into_owned(), nullable_bytes(&mut reader)?.map(Vec::from)))
        });
        headers.collect()
    }
}

/// The whole batches in `bytes`. Like a consumer, this ignores a partial batch at the end.
pub(crate) fn batches(mut bytes: &[u8]) -> impl Iterator<Item = anyhow::Result<Batch<'_>>> {
    std::iter::from_fn(move || {
        let length = u32::from_be_bytes(*bytes.get(8..)?.first_chunk()?);
        Some(Batch::parse(bytes.split_off(..PREFIX_BYTES + length as usize)?))
    })
}

impl<'a> Batch<'a> {
    fn parse(bytes: &'a [u8]) -> anyhow::Result<Self> {
        let mut reader = Reader(bytes);
        let base_offset = reader.int(8)?;
        let _length_and_epoch = reader.take(8)?;
        ensure!(reader.int(1)? == 2, "the batch at offset {base_offset} is not of format 2");
        let _checksum = reader.take(4)?;
        let attributes = reader.int(2)?;
        let last_offset = base_offset.saturating_add(reader.int(4)?);
        let base_timestamp_ms = reader.int(8)?;
        let max_timestamp_ms = reader.int(8)?;
        let producer_id = reader.int(8)?;
        let _epoch_and_sequence = reader.take(6)?;
        let count = reader.int(4)?;

        let body = match *CODECS.get((attributes & CODEC_MASK) as usize).context("the codec is unknown")? {
            "none" => Cow::Borrowed(reader.0),
            codec => Cow::Owned(decompress(codec, reader.0)?),
        };
        Ok(Self {
            bytes,
            last_offset,
            producer_id,
            base_offset,
            attributes,
            base_timestamp_ms,
            max_timestamp_ms,
            count,
            body,
        })
    }

    pub(crate) const fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    pub(crate) const fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    pub(crate) fn records(&self) -> anyhow::Result<Vec<Record<'_>>> {
        let mut reader = Reader(&self.body);
        (0..self.count).map(|_| self.record(&mut reader)).collect()
    }

    fn record<'b>(&self, batch: &mut Reader<'b>) -> anyhow::Result<Record<'b>> {
        let rest = batch.0;
        let mut reader = Reader(nullable_bytes(batch)?.context("a record has a negative length")?);
        let bytes = rest.get(..rest.len() - batch.0.len()).unwrap_or_default();

        let _attributes = reader.take(1)?;
        let created_ms = self.base_timestamp_ms.saturating_add(reader.zigzag()?);
        let timestamp_ms =
            if self.attributes & LOG_APPEND_TIME == 0 { created_ms } else { self.max_timestamp_ms };
        let offset = self.base_offset.saturating_add(reader.zigzag()?);
        let key = nullable_bytes(&mut reader)?;
        let value = nullable_bytes(&mut reader)?;
        Ok(Record { bytes, offset, timestamp_ms, key, value, headers: reader.0 })
    }
}

fn nullable_bytes<'a>(reader: &mut Reader<'a>) -> anyhow::Result<Option<&'a [u8]>> {
    usize::try_from(reader.zigzag()?).ok().map(|length| reader.take(length)).transpose()
}
