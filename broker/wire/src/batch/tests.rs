use proptest::prelude::*;

use super::*;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

const MAX_BYTES: usize = 1 << 16;

fn only(bytes: Bytes) -> Batch {
    let mut batches = Batches::new(bytes);
    let batch = batches.next().unwrap().unwrap();
    assert!(batches.next().is_none());
    batch
}

fn codec() -> impl Strategy<Value = Compression> {
    (0_i16..5).prop_map(|id| Compression::from_id(id).unwrap())
}

fn field() -> impl Strategy<Value = Option<Bytes>> {
    proptest::option::of(proptest::collection::vec(any::<u8>(), 0..200).prop_map(Bytes::from))
}

fn records() -> impl Strategy<Value = Vec<Record>> {
    let header = (field(), field()).prop_map(|(key, value)| Header { key: key.unwrap_or_default(), value });
    let headers = proptest::collection::vec(header, 0..4).prop_map(Headers::from_iter);
    let record = (1_i64..5, any::<i64>(), field(), field(), headers);
    proptest::collection::vec(record, 1..20).prop_map(|records| {
        let mut next = 99;
        let with_offset = |(gap, timestamp_ms, key, value, headers)| {
            next += gap;
            Record { offset: Offset(next), timestamp_ms, key, value, headers }
        };
        records.into_iter().map(with_offset).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]
    #[test]
    fn records_round_trip(records in records(), codec in codec()) {
        let mut builder = BatchBuilder::new(Offset(100)).compression(codec);
        records.iter().for_each(|record| builder.append_record(record));
        let batch = only(builder.build());
        batch.verify_crc().unwrap();
        prop_assert_eq!(batch.header.last_offset(), records.last().unwrap().offset);
        prop_assert_eq!(batch.header.max_timestamp_ms, records.iter().map(|r| r.timestamp_ms).max().unwrap().max(-1));
        prop_assert_eq!(batch.records(MAX_BYTES).unwrap(), records);
    }

    #[test]
    fn no_bytes_make_decoding_panic(mut bytes in proptest::collection::vec(any::<u8>(), 61..300), codec in 0_u8..8) {
        let length_bytes = (bytes.len() - LENGTH_PREFIX_BYTES) as i32;
        bytes[8..12].copy_from_slice(&length_bytes.to_be_bytes());
        bytes[16] = 2;
        bytes[22] = codec;
        let batch = only(bytes.into());
        let _ = batch.records(MAX_BYTES);
    }

    #[test]
    fn varints_round_trip(value in any::<i64>()) {
        let mut buffer = Vec::new();
        varint::put(&mut buffer, value);
        prop_assert_eq!(buffer.len(), varint::size_bytes(value));
        prop_assert_eq!(varint::take(&mut buffer.as_slice()), Some(value));
    }
}

#[test]
fn a_stamped_batch_keeps_its_crc() {
    let mut builder = BatchBuilder::new(Offset(0));
    builder.append(5, None, Some(b"a"));
    builder.append(7, None, Some(b"b"));
    let mut batch = only(builder.build());
    batch.stamp(Offset(40), LeaderEpoch(3), None);
    let stamped = only(batch.to_stamped_bytes());
    stamped.verify_crc().unwrap();
    assert_eq!((stamped.header.base_offset, stamped.header.leader_epoch), (Offset(40), LeaderEpoch(3)));
    assert_eq!(stamped.header.next_offset(), Offset(42));

    batch.stamp(Offset(40), LeaderEpoch(3), Some(1_000));
    let batch = only(batch.to_stamped_bytes());
    batch.verify_crc().unwrap();
    let times: Vec<_> = batch.records(MAX_BYTES).unwrap().iter().map(|record| record.timestamp_ms).collect();
    assert_eq!(times, [1_000, 1_000]);
}

#[test]
fn a_flipped_bit_is_found() {
    let mut builder = BatchBuilder::new(Offset(0));
    builder.append(5, None, Some(b"value"));
    let mut bytes = builder.build().to_vec();
    *bytes.last_mut().unwrap() ^= 1;
    assert!(matches!(only(bytes.into()).verify_crc(), Err(BatchError::Crc { .. })));
}

#[test]
fn iteration_ends_at_a_partial_batch_and_at_garbage() {
    let mut builder = BatchBuilder::new(Offset(0));
    builder.append(0, None, Some(b"value"));
    let batch = builder.build();
    let two = [&batch[..], &batch[..]].concat();
    for cut in batch.len()..two.len() {
        let mut batches = Batches::new(Bytes::copy_from_slice(&two[..cut]));
        assert_eq!(batches.by_ref().map(Result::unwrap).count(), 1);
        assert_eq!(batches.rest().len(), cut - batch.len());
    }
    let garbage = [&batch[..], &[0; 100]].concat();
    let found: Vec<_> = Batches::new(garbage.into()).collect();
    assert!(matches!(found[..], [Ok(_), Err(BatchError::Magic(0))]));
}

#[test]
fn inflating_stops_at_the_limit() {
    for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        let bomb = Bytes::from(codec.compress(&vec![0; MAX_BYTES + 1]).unwrap());
        let result = codec.decompress(bomb, MAX_BYTES);
        assert!(matches!(result, Err(CompressionError::TooLarge { max_bytes: MAX_BYTES })), "{codec:?}");
    }
}

#[test]
fn snappy_is_read_without_framing_too() {
    let raw = snap::raw::Encoder::new().compress_vec(b"content content").unwrap();
    assert_eq!(Compression::Snappy.decompress(raw.into(), 100).unwrap(), "content content");
}

#[test]
fn markers_round_trip() {
    for committed in [true, false] {
        let marker = Marker { committed, coordinator_epoch: 9 };
        let batch = only(BatchBuilder::marker(ProducerId(4), ProducerEpoch(2), marker, 77));
        assert!(batch.header.attributes.is_control() && batch.header.attributes.is_transactional());
        let records = batch.records(MAX_BYTES).unwrap();
        assert_eq!(Marker::from_record(&records[0]), Some(marker));
    }
}

#[test]
fn sequences_wrap_after_the_largest() {
    let mut builder = BatchBuilder::new(Offset(0)).producer(ProducerId(1), ProducerEpoch(0), i32::MAX);
    builder.append(0, None, None);
    builder.append(0, None, None);
    assert_eq!(only(builder.build()).header.last_sequence(), 0);
}

#[test]
fn many_small_records_are_read_one_by_one() {
    let mut builder = BatchBuilder::new(Offset(0)).compression(Compression::Zstd);
    (0..50_000).for_each(|_| builder.append(0, None, None));
    let batch = only(builder.build());
    assert!(batch.bytes.len() < MAX_BYTES);
    assert!(matches!(
        batch.records(1 << 20),
        Err(RecordError::Compression(CompressionError::TooLarge { .. }))
    ));
    assert_eq!(batch.read_records(1 << 20).unwrap().map(Result::unwrap).count(), 50_000);
}
