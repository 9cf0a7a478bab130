//! Parses record batches.

use std::borrow::Cow;

use anyhow::{Context as _, ensure};

use super::Codec;
use super::header::{self, HEADER_BYTES};
use crate::protocol::Reader;

/// The key and the value of a record or of one of its headers.
pub(super) type KeyAndValue<'a> = [Option<&'a [u8]>; 2];

pub(crate) struct Batch<'a> {
    /// The whole batch.
    pub(crate) bytes: &'a [u8],
    pub(crate) last_offset: i64,
    pub(crate) producer_id: i64,
    pub(super) codec: Codec,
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

impl<'a> Record<'a> {
    pub(crate) fn headers(&self) -> anyhow::Result<Vec<(String, Option<Vec<u8>>)>> {
        let headers = self.raw_headers()?.into_iter().map(|[name, value]| {
            (String::from_utf8_lossy(name.unwrap_or_default()).into_owned(), value.map(Vec::from))
        });
        Ok(headers.collect())
    }

    pub(super) fn raw_headers(&self) -> anyhow::Result<Vec<KeyAndValue<'a>>> {
        let mut reader = Reader(self.headers);
        let headers = (0..reader.zigzag()?).map(|_| key_and_value(&mut reader)).collect::<Result<_, _>>()?;
        ensure!(reader.0.is_empty(), "bytes follow a record's headers");
        Ok(headers)
    }
}

/// The whole batches in `bytes`, unparsed. Like a consumer, this ignores a partial batch at the end.
pub(crate) fn split(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = usize::try_from(header::LENGTH.get(bytes)).ok()?;
        bytes.split_off(..header::LENGTH.end + length)
    })
}

/// The whole batches in `bytes`, parsed and decompressed.
pub(crate) fn batches(bytes: &[u8]) -> impl Iterator<Item = anyhow::Result<Batch<'_>>> {
    split(bytes).map(Batch::parse)
}

/// The last offset of an unparsed batch.
pub(crate) fn last_offset(batch: &[u8]) -> i64 {
    header::BASE_OFFSET.get(batch).saturating_add(header::LAST_OFFSET_DELTA.get(batch))
}

impl<'a> Batch<'a> {
    /// Parses a batch, without verifying its checksum.
    pub(super) fn parse(bytes: &'a [u8]) -> anyhow::Result<Self> {
        let base_offset = header::BASE_OFFSET.get(bytes);
        ensure!(header::MAGIC.get(bytes) == 2, "the batch at offset {base_offset} is not of format 2");
        let payload = bytes.get(HEADER_BYTES..).context("the batch ends within its header")?;
        let codec_id = header::ATTRIBUTES.get(bytes) & header::CODEC_MASK;
        let codec = *Codec::ALL.get(codec_id as usize).context("the codec is unknown")?;
        Ok(Self {
            bytes,
            last_offset: last_offset(bytes),
            producer_id: header::PRODUCER_ID.get(bytes),
            codec,
            body: codec.decompress(payload)?,
        })
    }

    pub(super) fn has_attribute(&self, bit: i64) -> bool {
        header::ATTRIBUTES.get(self.bytes) & bit != 0
    }

    pub(crate) fn is_transactional(&self) -> bool {
        self.has_attribute(header::TRANSACTIONAL)
    }

    pub(crate) fn is_control(&self) -> bool {
        self.has_attribute(header::CONTROL)
    }

    pub(crate) fn records(&self) -> anyhow::Result<Vec<Record<'_>>> {
        let base_offset = header::BASE_OFFSET.get(self.bytes);
        let base_timestamp_ms = header::BASE_TIMESTAMP.get(self.bytes);
        let max_timestamp_ms = header::MAX_TIMESTAMP.get(self.bytes);
        let has_append_time = self.has_attribute(header::LOG_APPEND_TIME);

        let mut body = Reader(&self.body);
        let mut records = Vec::new();
        for _ in 0..header::COUNT.get(self.bytes) {
            let rest = body.0;
            let mut reader = Reader(nullable_bytes(&mut body)?.context("a record has a negative length")?);
            let bytes = rest.get(..rest.len() - body.0.len()).unwrap_or_default();

            let _attributes = reader.take(1)?;
            let created_ms = base_timestamp_ms.wrapping_add(reader.zigzag()?);
            let timestamp_ms = if has_append_time { max_timestamp_ms } else { created_ms };
            let offset = base_offset.wrapping_add(reader.zigzag()?);
            let [key, value] = key_and_value(&mut reader)?;
            records.push(Record { bytes, offset, timestamp_ms, key, value, headers: reader.0 });
        }
        ensure!(body.0.is_empty(), "bytes follow the last record");
        Ok(records)
    }
}

fn key_and_value<'a>(reader: &mut Reader<'a>) -> anyhow::Result<KeyAndValue<'a>> {
    Ok([nullable_bytes(reader)?, nullable_bytes(reader)?])
}

fn nullable_bytes<'a>(reader: &mut Reader<'a>) -> anyhow::Result<Option<&'a [u8]>> {
    usize::try_from(reader.zigzag()?).ok().map(|length| reader.take(length)).transpose()
}
