//! The batches that the raw client sends.

use std::io::Write as _;
use std::time::UNIX_EPOCH;

use anyhow::Context as _;
use bytes::{Buf as _, Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, checksum};
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, Record,
    RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// The positions of a batch header's fields.
const LENGTH_AT: usize = 8;
const CRC_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const LAST_OFFSET_DELTA_AT: usize = 23;
const PRODUCER_ID_AT: usize = 43;
const SEQUENCE_AT: usize = 53;
const HEADER_BYTES: usize = 61;

/// A compression codec. The discriminant is the codec's ID in the batch attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::bench) enum Codec {
    None = 0,
    Lz4 = 3,
    Zstd = 4,
}

/// Describes a record batch to generate: the number and size of its records, its compression and its keys.
#[derive(Clone, Copy, Debug)]
pub(in crate::bench) struct Shape {
    pub(in crate::bench) records: usize,
    pub(in crate::bench) record_bytes: usize,
    pub(in crate::bench) codec: Codec,
    /// The numeric key of the first record, incremented for each following record. With `None`, records have no key.
    pub(in crate::bench) first_key: Option<u64>,
}

impl Shape {
    pub(in crate::bench) const fn new(records: usize, record_bytes: usize) -> Self {
        Self { records, record_bytes, codec: Codec::None, first_key: None }
    }

    /// The size of the values before compression.
    pub(in crate::bench) const fn value_bytes(&self) -> u64 {
        (self.records * self.record_bytes) as u64
    }

    pub(super) fn encode(&self) -> anyhow::Result<Vec<u8>> {
        let now_ms = UNIX_EPOCH.elapsed()?.as_millis().try_into()?;
        let mut rng = StdRng::seed_from_u64(self.first_key.unwrap_or_default());
        let record = |offset: i32| Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
            producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            timestamp_type: TimestampType::Creation,
            offset: offset.into(),
            // The batch must have the base sequence `NO_SEQUENCE`, because it has no producer ID. The encoder
            // computes the base sequence as a record's `sequence` minus its offset delta, so add the offset here.
            sequence: NO_SEQUENCE + offset,
            timestamp: now_ms,
            key: self
                .first_key
                .map(|first| format!("{:010}", first + u64::from(offset.unsigned_abs())).into()),
            value: Some(value(&mut rng, self.record_bytes)),
            headers: kafka_protocol::indexmap::IndexMap::new(),
        };

        let records: Vec<_> = (0..).take(self.records).map(record).collect();
        let mut plain = BytesMut::new();
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        RecordBatchEncoder::encode(&mut plain, &records, &options)?;

        let (header, body) = plain.split_at_checked(HEADER_BYTES).context("a batch needs a record")?;
        let mut batch = [header, &compress(self.codec, body)?].concat();
        let length = u32::try_from(batch.len() - LENGTH_AT - 4)?;
        put(&mut batch, LENGTH_AT, &length.to_be_bytes());
        put(&mut batch, ATTRIBUTES_AT, &(self.codec as u16).to_be_bytes());
        seal(&mut batch);
        Ok(batch)
    }
}

/// Generates a JSON-like record value that compresses to between an eighth and a half of its size.
fn value(rng: &mut StdRng, bytes: usize) -> Bytes {
    let mut text = Vec::new();
    while text.len() < bytes {
        let user = rng.random_range(0..1_000_000);
        let item = rng.random_range(0..10_000);
        let cents = rng.random_range(0..100_000);
        text.extend(format!(r#"{{"event":"purchase","user":{user},"item":{item},"cents":{cents}}}"#).bytes());
    }
    text.truncate(bytes);
    text.into()
}

fn compress(codec: Codec, body: &[u8]) -> anyhow::Result<Vec<u8>> {
    Ok(match codec {
        Codec::None => body.to_vec(),
        Codec::Lz4 => {
            // Use 64 KiB blocks to match Kafka's clients.
            let blocks = lz4_flex::frame::FrameInfo::new().block_size(lz4_flex::frame::BlockSize::Max64KB);
            let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(blocks, Vec::new());
            encoder.write_all(body)?;
            encoder.finish()?
        }
        Codec::Zstd => zstd::encode_all(body, 3)?,
    })
}

/// Sets the batch's producer ID, epoch 0 and base sequence, and updates its CRC.
pub(super) fn set_sequence(batch: &mut [u8], producer_id: i64, sequence: i32) {
    put(batch, PRODUCER_ID_AT, &producer_id.to_be_bytes());
    put(batch, PRODUCER_ID_AT + 8, &0_i16.to_be_bytes());
    put(batch, SEQUENCE_AT, &sequence.to_be_bytes());
    seal(batch);
}

fn seal(batch: &mut [u8]) {
    let crc = checksum(CrcAlgorithm::Crc32Iscsi, batch.get(ATTRIBUTES_AT..).unwrap_or_default()) as u32;
    put(batch, CRC_AT, &crc.to_be_bytes());
}

fn put(batch: &mut [u8], at: usize, field: &[u8]) {
    if let Some(place) = batch.get_mut(at..at + field.len()) {
        place.copy_from_slice(field);
    }
}

/// Scans fetched data, ignoring a partial batch at the end. Returns the next offset to fetch and the total size of
/// the complete batches.
pub(super) fn whole_batches(mut batches: &[u8]) -> Option<(i64, u64)> {
    let mut found = None;
    let mut bytes = 0;
    loop {
        let length = batches.get(LENGTH_AT..LENGTH_AT + 4).map(|mut field| field.get_u32());
        let Some((batch, rest)) =
            length.and_then(|length| batches.split_at_checked(LENGTH_AT + 4 + length as usize))
        else {
            return found;
        };
        let last_offset_delta = batch.get(LAST_OFFSET_DELTA_AT..)?.get(..4)?.get_i32();
        bytes += batch.len() as u64;
        found = Some((batch.get(..8)?.get_i64() + i64::from(last_offset_delta) + 1, bytes));
        batches = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_that_is_cut_off_does_not_count() {
        let batch = Shape::new(3, 100).encode().unwrap();
        assert_eq!(whole_batches(&[&batch, &batch[..100]].concat()), Some((3, batch.len() as u64)));
        assert_eq!(whole_batches(&batch[..100]), None);
    }

    #[test]
    fn values_compress_as_documented() {
        for codec in [Codec::Lz4, Codec::Zstd] {
            let shape = Shape { codec, ..Shape::new(64, 1000) };
            let ratio = shape.value_bytes() as f64 / shape.encode().unwrap().len() as f64;
            assert!((2.0..8.0).contains(&ratio), "{codec:?}: {ratio}");
        }
    }
}
