//! Fuzzes the parsing of record batches with every compression codec, and of legacy messages (magic 0 and 1).

use bytes::Bytes;
use wire::batch::{Batch, BatchBuilder, Compression, Header, Marker, Record, legacy};
use wire::ids::{Offset, ProducerEpoch, ProducerId};
use wire::records::metadata::VotersRecord;

/// The timestamp of the seeds' records.
pub(super) const NOW_MS: i64 = 1_700_000_000_000;
pub(super) const INFLATED_BYTES_MAX: usize = 1 << 20;

/// The seed inputs: a batch for each compression codec, a transaction marker, and a legacy message.
pub fn seeds() -> Vec<Vec<u8>> {
    let codecs = (0..5).filter_map(Compression::from_id);
    let mut seeds: Vec<_> = codecs.map(|codec| batch().compression(codec).build().to_vec()).collect();
    seeds.push(marker(true).to_vec());
    let message = [&[0; 11][..], &[23, 0, 0, 0, 0, 1, 0], &[0; 8], &[0xff; 4], &[0, 0, 0, 1, b'v']].concat();
    seeds.push(message);
    seeds
}

pub(super) fn batch() -> BatchBuilder {
    let mut builder = BatchBuilder::new(Offset(0));
    builder.append(NOW_MS, Some(b"key"), Some(b"value"));
    let headers = [Header { key: "header".into(), value: None }].into_iter().collect();
    builder.append_record(&Record {
        offset: Offset(1),
        timestamp_ms: NOW_MS + 1,
        key: Some("k".into()),
        value: None,
        headers,
    });
    builder
}

pub(super) fn marker(committed: bool) -> Bytes {
    BatchBuilder::marker(ProducerId(1), ProducerEpoch(0), Marker { committed, coordinator_epoch: 0 }, NOW_MS)
}

/// Recomputes the CRC of the batch or legacy message in `bytes`, so that parsing gets past the checksum.
pub(super) fn correct_crc(bytes: &mut [u8]) {
    if legacy::is_legacy(bytes) {
        let crc = crc_fast::crc32_iso_hdlc(&bytes[16..]);
        bytes[12..16].copy_from_slice(&crc.to_be_bytes());
    } else if let Some(covered) = bytes.get(21..) {
        let crc = crc_fast::crc32_iscsi(covered);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    }
}

/// The input as one batch, with its length and CRC corrected.
pub(super) fn sealed(input: &[u8]) -> Bytes {
    let mut bytes = input.to_vec();
    if let Some(length) = bytes.get_mut(8..12) {
        length.copy_from_slice(&(input.len() as u32 - 12).to_be_bytes());
    }
    correct_crc(&mut bytes);
    bytes.into()
}

/// Checks that records which pass the produce path's scan also decode fully, with the same metadata.
pub fn run(input: &[u8]) {
    let mut bytes = sealed(input);
    if let Ok(mut converted) = legacy::take_batch(&mut bytes.clone(), INFLATED_BYTES_MAX) {
        Batch::split_from(&mut converted).unwrap().verify_crc().unwrap();
    }
    let Ok(mut batch) = Batch::split_from(&mut bytes) else { return };
    let _ = VotersRecord::in_batch(&batch);
    batch.header.base_offset = Offset(0);
    let mut walked = Vec::new();
    let walk = batch.walk_records(INFLATED_BYTES_MAX, |record| {
        walked.push((i64::from(record.offset_delta), record.timestamp_ms, record.has_key));
    });
    let summary = |record: Record| {
        let _ = (Marker::from_record(&record), record.headers.iter().count());
        (record.offset.0, record.timestamp_ms, record.key.is_some())
    };
    let decoded = batch
        .read_records(INFLATED_BYTES_MAX)
        .and_then(|records| records.map(|record| record.map(summary)).collect::<Result<Vec<_>, _>>());
    if walk.is_ok() {
        assert_eq!(decoded.unwrap(), walked);
    }
}
