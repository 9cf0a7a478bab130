use kafka_protocol::error::ResponseError;
use wire::batch::{Compression, Marker, TimestampType};
use wire::ids::{ProducerEpoch, ProducerId};

use super::*;

fn refusal(config: LogConfig, batches: impl Into<Bytes>) -> ResponseError {
    let dir = in_memory();
    let mut log = create(&dir, config);
    let error = log.append_leader(batches.into(), EPOCH, Origin::Client, NOW_MS).unwrap_err();
    assert_eq!(log.reader().end_offset(), Offset(0));
    assert_eq!(log.reader().size_bytes(), 0);
    error.response_error()
}

fn record(timestamp_ms: i64, key: Option<&[u8]>) -> Bytes {
    let mut builder = BatchBuilder::new(Offset(0));
    builder.append(timestamp_ms, key, Some(b"value"));
    builder.build()
}

/// Builds a batch, applies `change` to its bytes, and recomputes the CRC.
fn changed(change: impl FnOnce(&mut [u8])) -> Bytes {
    let mut bytes = batch(&["a"]).to_vec();
    change(&mut bytes);
    let crc = crc_fast::crc32_iscsi(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

#[test]
fn each_fault_has_kafka_s_error() {
    let config = LogConfig::default;
    let whole = batch(&["value"]);
    let mut flipped = whole.to_vec();
    flipped[65] ^= 1;
    assert_eq!(refusal(config(), flipped), ResponseError::CorruptMessage);
    assert_eq!(refusal(config(), whole.slice(..whole.len() - 1)), ResponseError::InvalidRecord);
    assert_eq!(refusal(config(), Bytes::new()), ResponseError::InvalidRecord);
    assert_eq!(refusal(config(), [&whole[..], &whole[..]].concat()), ResponseError::InvalidRecord);
    let small = LogConfig { max_message_bytes: whole.len() - 1, ..config() };
    assert_eq!(refusal(small, whole.clone()), ResponseError::MessageTooLarge);
    let small = LogConfig { segment_bytes: whole.len() as u64 - 1, ..config() };
    assert_eq!(refusal(small, whole), ResponseError::RecordListTooLarge);

    let hour_ms = 60 * 60 * 1000;
    assert_eq!(refusal(config(), record(NOW_MS + hour_ms + 1, None)), ResponseError::InvalidTimestamp);
    let recent_only = LogConfig { message_timestamp_before_max_ms: 10, ..config() };
    assert_eq!(refusal(recent_only, record(NOW_MS - 11, None)), ResponseError::InvalidTimestamp);
    let compacted = LogConfig { compact: true, ..config() };
    assert_eq!(refusal(compacted, record(NOW_MS, None)), ResponseError::InvalidRecord);

    let marker = Marker { committed: true, coordinator_epoch: 0 };
    let marker = BatchBuilder::marker(ProducerId(1), ProducerEpoch(0), marker, NOW_MS);
    assert_eq!(refusal(config(), marker), ResponseError::InvalidRecord);
    assert_eq!(
        refusal(config(), changed(|header| header[60] = 2)),
        ResponseError::InvalidRecord,
        "record count"
    );
    assert_eq!(refusal(config(), changed(|header| header[22] = 7)), ResponseError::InvalidRecord, "codec");
    assert_eq!(
        refusal(config(), changed(|header| header[43..51].fill(0))),
        ResponseError::InvalidRecord,
        "sequence"
    );
    assert_eq!(
        refusal(config(), changed(|header| header[7] = 1)),
        ResponseError::InvalidRecord,
        "base offset"
    );
}

#[test]
fn the_topic_s_compression_and_time_are_applied() {
    let dir = in_memory();
    let config = LogConfig {
        compression_type: Some(Compression::Zstd),
        message_timestamp_type: TimestampType::LogAppendTime,
        ..LogConfig::default()
    };
    let mut log = create(&dir, config);
    let appended = log.append_leader(record(5, Some(b"k")), EPOCH, Origin::Client, NOW_MS).unwrap();
    assert_eq!(appended.append_time_ms, NOW_MS);
    assert_eq!(records(&log, 0), ["0=value"]);
    let bytes = log.reader().read(Offset(0), 1000, Offset(1)).unwrap().read().unwrap();
    let stored = Batches::new(bytes).next().unwrap().unwrap();
    assert_eq!(stored.header.attributes.compression(), Some(Compression::Zstd));
    assert_eq!(stored.records(1000).unwrap()[0].timestamp_ms, NOW_MS);
}

#[test]
fn offsets_are_found_by_time_and_epoch() {
    let dir = in_memory();
    let config = LogConfig { segment_bytes: 300, index_interval_bytes: 100, ..LogConfig::default() };
    let mut log = create(&dir, config);
    // Timestamps increase by 10 ms per record, but every third record has an older, out-of-order timestamp.
    let time = |i: i64| if i % 3 == 2 { 10 * i - 25 } else { 10 * i };
    for i in 0..30 {
        log.append_leader(record(time(i), None), LeaderEpoch(i as i32 / 10), Origin::Client, 300).unwrap();
    }
    for clean in [true, false] {
        log = reopen(log, clean);
        let reader = log.reader();
        for wanted in -20..300 {
            let expected = (0..30).find(|i| time(*i) >= wanted).map(|i| (time(i), Offset(i)));
            let found = reader.offset_for_timestamp(wanted).unwrap();
            assert_eq!(found.map(|found| (found.timestamp_ms, found.offset)), expected, "{wanted}");
        }
        let latest = reader.latest_record().unwrap().unwrap();
        assert_eq!(
            (latest.timestamp_ms, latest.offset, latest.leader_epoch),
            (280, Offset(28), LeaderEpoch(2))
        );
        assert_eq!(reader.end_offset_for_epoch(LeaderEpoch(1)), Some((LeaderEpoch(1), Offset(20))));
        assert_eq!(reader.end_offset_for_epoch(LeaderEpoch(2)), Some((LeaderEpoch(2), Offset(30))));
        assert_eq!(reader.epoch_at(Offset(15)), Some(LeaderEpoch(1)));
    }
}

#[test]
fn a_read_respects_its_size_and_offset_limits() {
    let dir = in_memory();
    let mut log = create(&dir, LogConfig::default());
    let size_bytes = batch(&["v"]).len();
    (0..10).for_each(|_| assert!(append(&mut log, &["v"]).first_offset >= Offset(0)));
    let reader = log.reader();
    let read = |from, max_bytes, upto| {
        reader.read(Offset(from), max_bytes, Offset(upto)).unwrap().read().unwrap().len() / size_bytes
    };
    assert_eq!(read(0, usize::MAX, 10), 10);
    assert_eq!(read(0, usize::MAX, 4), 4);
    assert_eq!(read(3, usize::MAX, 4), 1);
    assert_eq!(read(4, usize::MAX, 4), 0);
    assert_eq!(read(2, size_bytes * 3 + 1, 10), 3);
    assert_eq!(read(2, 1, 10), 1);
    assert!(matches!(reader.read(Offset(11), 1, Offset(11)), Err(ReadError::OutOfRange { .. })));
}
