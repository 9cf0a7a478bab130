//! Encodes record batches, and changes encoded ones.

use super::Codec;
use super::header::{self, HEADER_BYTES};
use super::read::Batch;
use crate::protocol::encode::put_varint;

/// A record to encode.
#[derive(Default)]
pub(crate) struct NewRecord {
    pub(crate) timestamp_ms: i64,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    /// The key and the value of each header.
    pub(crate) headers: Vec<[Option<Vec<u8>>; 2]>,
    pub(crate) defects: Defects,
}

/// The ways to make a record malformed. The default is a valid record.
#[derive(Default)]
pub(crate) struct Defects {
    pub(super) attributes: u8,
    pub(super) offset_delta: Option<i64>,
    pub(super) header_count: Option<i64>,
    /// Bytes after the headers.
    pub(super) trailing: Vec<u8>,
    /// A number to add to the record's length.
    pub(super) length_error: i64,
}

/// Encodes a batch that has no producer ID.
pub(crate) fn encode(records: &[NewRecord], codec: Codec) -> anyhow::Result<Vec<u8>> {
    let mut batch = encode_header(records, codec);
    batch.extend(codec.compress(encode_records(records))?);
    seal(&mut batch);
    Ok(batch)
}

/// Encodes a header, except for the fields that [`seal`] sets.
pub(super) fn encode_header(records: &[NewRecord], codec: Codec) -> Vec<u8> {
    let timestamps = || records.iter().map(|record| record.timestamp_ms);
    let fields = [
        (header::LEADER_EPOCH, -1),
        (header::MAGIC, 2),
        (header::ATTRIBUTES, codec as i64),
        (header::LAST_OFFSET_DELTA, records.len() as i64 - 1),
        (header::BASE_TIMESTAMP, timestamps().next().unwrap_or(-1)),
        (header::MAX_TIMESTAMP, timestamps().max().unwrap_or(-1)),
        (header::PRODUCER_ID, -1),
        (header::PRODUCER_EPOCH, -1),
        (header::BASE_SEQUENCE, -1),
        (header::COUNT, records.len() as i64),
    ];
    let mut bytes = vec![0; HEADER_BYTES];
    for (field, value) in fields {
        field.set(&mut bytes, value);
    }
    bytes
}

pub(super) fn encode_records(records: &[NewRecord]) -> Vec<u8> {
    let base_timestamp_ms = records.first().map_or(-1, |record| record.timestamp_ms);
    let mut out = Vec::new();
    for (index, NewRecord { timestamp_ms, key, value, headers, defects }) in (0..).zip(records) {
        let mut body = vec![defects.attributes];
        put_zigzag(&mut body, timestamp_ms.wrapping_sub(base_timestamp_ms));
        put_zigzag(&mut body, defects.offset_delta.unwrap_or(index));
        put_nullable(&mut body, key.as_deref());
        put_nullable(&mut body, value.as_deref());
        put_zigzag(&mut body, defects.header_count.unwrap_or(headers.len() as i64));
        for bytes in headers.iter().flatten() {
            put_nullable(&mut body, bytes.as_deref());
        }
        body.extend(&defects.trailing);
        put_zigzag(&mut out, body.len() as i64 + defects.length_error);
        out.extend(body);
    }
    out
}

/// Sets a batch's producer ID, producer epoch and base sequence in place.
pub(crate) fn set_producer(batch: &mut [u8], id: i64, epoch: i16, sequence: i32) {
    header::PRODUCER_ID.set(batch, id);
    header::PRODUCER_EPOCH.set(batch, epoch.into());
    header::BASE_SEQUENCE.set(batch, sequence.into());
    seal(batch);
}

/// Returns an uncompressed batch with the header of `batch` and these encoded records. It keeps its base and last
/// offsets even if it has fewer records, as it would after log compaction.
pub(crate) fn replace_records(batch: &[u8], records: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = [batch.get(..HEADER_BYTES).unwrap_or(batch), &records.concat()].concat();
    header::ATTRIBUTES.set(&mut bytes, header::ATTRIBUTES.get(batch) & !header::CODEC_MASK);
    header::COUNT.set(&mut bytes, records.len() as i64);
    seal(&mut bytes);
    bytes
}

/// Returns `batch` uncompressed, with its records in reverse order. The timestamps stay in theirs.
pub(crate) fn reverse(batch: &Batch<'_>) -> anyhow::Result<Vec<u8>> {
    let records = batch.records()?;
    let mut reversed = Vec::new();
    for (place, record) in records.iter().zip(records.iter().rev()) {
        let headers = record.raw_headers()?.into_iter().map(|pair| pair.map(|bytes| bytes.map(Vec::from)));
        reversed.push(NewRecord {
            timestamp_ms: place.timestamp_ms,
            key: record.key.map(Vec::from),
            value: record.value.map(Vec::from),
            headers: headers.collect(),
            defects: Defects::default(),
        });
    }
    let mut bytes = replace_records(batch.bytes, &[encode_records(&reversed)]);
    header::COUNT.set(&mut bytes, records.len() as i64);
    seal(&mut bytes);
    Ok(bytes)
}

/// Sets a batch's length and checksum.
pub(super) fn seal(batch: &mut [u8]) {
    header::LENGTH.set(batch, batch.len().saturating_sub(header::LENGTH.end) as i64);
    header::CRC.set(batch, header::checksum(batch));
}

fn put_nullable(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_zigzag(out, bytes.map_or(-1, |bytes| bytes.len() as i64));
    out.extend(bytes.unwrap_or_default());
}

fn put_zigzag(out: &mut Vec<u8>, value: i64) {
    put_varint(out, (value << 1 ^ value >> 63) as u64);
}
