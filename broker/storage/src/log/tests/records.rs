//! The validation of the records inside a batch.

use kafka_protocol::error::ResponseError;
use wire::batch::{Attributes, Batch, BatchHeader, Compression, HEADER_BYTES, TimestampType};
use wire::ids::{ProducerEpoch, ProducerId};

use super::*;

const CODECS: [Compression; 5] =
    [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];
const DAY_MS: i64 = 24 * 60 * 60 * 1000;

fn varint(value: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::records::schema::put_uvarint(((value << 1) ^ (value >> 63)) as u32, &mut bytes);
    bytes
}

fn framed(body: &[u8]) -> Vec<u8> {
    [&varint(body.len() as i64), body].concat()
}

fn record(offset_delta: i64, timestamp_delta_ms: i64, key: Option<&[u8]>, value: &[u8]) -> Vec<u8> {
    let key = key.map_or_else(|| varint(-1), framed);
    framed(&[vec![0], varint(timestamp_delta_ms), varint(offset_delta), key, framed(value), vec![0]].concat())
}

fn plain(offset_delta: i64) -> Vec<u8> {
    record(offset_delta, 0, Some(b"k"), b"v")
}

/// Builds a batch with a valid length and CRC, whose records are the arbitrary bytes `content`.
fn sealed(count: i32, content: &[u8], change: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let mut header = BatchHeader::parse(&batch(&["a"])).unwrap();
    (header.record_count, header.last_offset_delta) = (count, count - 1);
    header.length_bytes = (HEADER_BYTES - 12 + content.len()) as i32;
    change(&mut header);
    header.crc = crc_fast::crc32_iscsi(&[&header.to_bytes()[21..], content].concat());
    [&header.to_bytes(), content].concat().into()
}

fn compressed(codec: Compression, count: i32, records: &[u8]) -> Bytes {
    labelled(codec, count, &codec.compress(records).unwrap())
}

fn labelled(codec: Compression, count: i32, content: &[u8]) -> Bytes {
    sealed(count, content, |header| header.attributes = Attributes::default().with_compression(codec))
}

/// Appends to a new log and returns the batch as stored. If the append fails, asserts that the log stayed empty.
fn stored(config: LogConfig, incoming: impl Into<Incoming>) -> Result<Batch, AppendError> {
    let dir = in_memory();
    let mut log = create(&dir, config);
    let appended = log.append_leader(incoming, EPOCH, Origin::Client, NOW_MS);
    let reader = log.reader();
    appended.inspect_err(|_| assert_eq!(reader.size_bytes(), 0))?;
    let mut bytes = reader.read(Offset(0), 1 << 20, reader.end_offset()).unwrap().read().unwrap();
    let batch = Batch::split_from(&mut bytes).unwrap();
    batch.verify_crc().unwrap();
    Ok(batch)
}

fn error(config: LogConfig, incoming: impl Into<Incoming>) -> Option<ResponseError> {
    stored(config, incoming).err().map(|error| error.response_error())
}

#[test]
fn malformed_records_are_refused_in_every_codec() {
    let fields = |rest: &[u8]| framed(&[&[0, 0, 0, 1, 1], rest].concat());
    let cases = [
        ("garbage", 1, vec![0xff; 30]),
        ("no content", 1, vec![]),
        ("too few", 3, plain(0)),
        ("too many", 1, [plain(0), plain(1)].concat()),
        ("a trailing byte", 1, [plain(0), vec![0]].concat()),
        ("truncated", 1, plain(0)[..plain(0).len() - 1].to_vec()),
        ("a negative size", 1, [varint(-6), vec![0, 0, 0, 1, 1, 0]].concat()),
        ("a size below the fields'", 1, [varint(5), vec![0, 0, 0, 1, 1, 0]].concat()),
        ("a size above the fields'", 1, fields(&[0, 0])),
        ("a key beyond the record", 1, framed(&[0, 0, 0, 100, 1, 0])),
        ("a negative header count", 1, fields(&[1])),
        ("a huge header count", 1, fields(&varint(i32::MAX.into()))),
        ("a null header key", 1, fields(&[2, 1, 1])),
        ("an overlong varint", 1, fields(&[0x80, 0x80, 0x80, 0x80, 0x80, 0])),
    ];
    for codec in CODECS {
        assert_eq!(error(LogConfig::default(), compressed(codec, 1, &fields(&[2, 2, b'h', 1]))), None);
        for (name, count, records) in &cases {
            let error = error(LogConfig::default(), compressed(codec, *count, records));
            assert_eq!(error, Some(ResponseError::InvalidRecord), "{name} in {codec:?}");
        }
    }
}

#[test]
fn content_that_consumers_cannot_decompress_is_refused() {
    for codec in &CODECS[1..] {
        let whole = codec.compress(&plain(0)).unwrap();
        for content in (0..whole.len()).map(|end| &whole[..end]).chain([&[b'x'; 30][..]]) {
            let error = error(LogConfig::default(), labelled(*codec, 1, content));
            assert_eq!(error, Some(ResponseError::InvalidRecord), "{} bytes of {codec:?}", content.len());
        }
    }
}

#[test]
fn records_that_span_the_decompression_window_are_accepted_unchanged() {
    let records: Vec<_> = (0..40).flat_map(|i| record(i, -i, None, &vec![7; 997 * i as usize])).collect();
    for codec in CODECS {
        let sent = compressed(codec, 40, &records);
        let stored = stored(LogConfig::default(), sent.clone()).unwrap();
        assert_eq!(stored.bytes[16..], sent[16..], "{codec:?}");
    }
}

#[test]
fn wrong_offset_deltas_are_replaced() {
    for codec in CODECS {
        let sent = compressed(codec, 3, &[plain(5), plain(5), plain(-70)].concat());
        let stored = stored(LogConfig::default(), sent).unwrap();
        assert_eq!(stored.header.attributes.compression(), Some(codec));
        let offsets: Vec<_> = stored.records(1000).unwrap().iter().map(|record| record.offset.0).collect();
        assert_eq!(offsets, [0, 1, 2]);
    }
}

#[test]
fn only_a_batch_of_limited_size_is_renumbered() {
    let sent = compressed(Compression::Zstd, 1, &record(1, 0, None, &vec![0; 16 << 20]));
    assert_eq!(error(LogConfig::default(), sent), Some(ResponseError::InvalidRecord));
}

#[test]
fn a_batch_changes_to_every_codec_within_the_size_limit() {
    let value: Vec<_> = (0..20_000_u32).flat_map(|number| (number % 300).to_be_bytes()).collect();
    for (from, to) in CODECS.into_iter().flat_map(|from| CODECS.map(|to| (from, to))) {
        let sent = compressed(from, 1, &record(0, 0, None, &value));
        let config = LogConfig { compression_type: Some(to), ..LogConfig::default() };
        let stored = stored(config.clone(), sent.clone()).unwrap();
        assert_eq!(stored.header.attributes.compression(), Some(to));
        assert!(stored.records(1 << 20).unwrap()[0].value.as_deref() == Some(&value), "{from:?} to {to:?}");
        let small = LogConfig { max_message_bytes: stored.bytes.len() - 1, ..config };
        assert_eq!(error(small, sent), Some(ResponseError::MessageTooLarge), "{from:?} to {to:?}");
    }
}

#[test]
fn the_largest_timestamp_comes_from_the_records() {
    let records = [record(0, 5, None, b"a"), record(1, 9, None, b"b"), record(2, -3, None, b"c")].concat();
    for codec in CODECS {
        for claimed_ms in [-1, NOW_MS, i64::MAX] {
            let sent = sealed(3, &codec.compress(&records).unwrap(), |header| {
                header.attributes = header.attributes.with_compression(codec);
                header.max_timestamp_ms = claimed_ms;
            });
            assert_eq!(stored(LogConfig::default(), sent).unwrap().header.max_timestamp_ms, NOW_MS + 9);
        }
    }
}

#[test]
fn every_rejected_record_is_reported_and_a_timestamp_takes_precedence() {
    let config = LogConfig { compact: true, message_timestamp_before_max_ms: 10, ..LogConfig::default() };
    let key = Some(&b"k"[..]);
    let records = [record(0, 0, None, b""), plain(1), record(2, DAY_MS, key, b""), record(3, -11, key, b"")];
    for codec in CODECS {
        for (count, expected, indexes) in
            [(2, ResponseError::InvalidRecord, &[0][..]), (4, ResponseError::InvalidTimestamp, &[0, 2, 3])]
        {
            let rejected = RejectedRecords::default();
            let sent = Incoming::from(compressed(codec, count, &records[..count as usize].concat()));
            assert_eq!(error(config.clone(), sent.reporting_to(&rejected)), Some(expected));
            assert_eq!(
                rejected.get().unwrap().iter().map(|record| record.index).collect::<Vec<_>>(),
                indexes
            );
        }
    }
}

#[test]
fn a_producer_cannot_claim_the_append_time() {
    let sent = sealed(1, &plain(0), |header| {
        header.attributes = header.attributes.with_timestamp_type(TimestampType::LogAppendTime);
    });
    let config = LogConfig { message_timestamp_type: TimestampType::LogAppendTime, ..LogConfig::default() };
    assert_eq!(error(config, sent.clone()), Some(ResponseError::InvalidTimestamp));
    let stored = stored(LogConfig::default(), sent).unwrap();
    assert_eq!(stored.header.attributes.timestamp_type(), TimestampType::CreateTime);
}

#[test]
fn the_size_of_a_decompressed_record_is_limited() {
    let config = LogConfig { max_decompressed_message_bytes: 56, ..LogConfig::default() };
    for codec in CODECS {
        let sent = |value_bytes| compressed(codec, 1, &record(0, 0, None, &vec![0; value_bytes]));
        assert_eq!(error(config.clone(), sent(50)), None);
        let expected = (codec != Compression::None).then_some(ResponseError::InvalidRecord);
        assert_eq!(error(config.clone(), sent(51)), expected, "{codec:?}");
    }
}

#[test]
fn the_batches_of_a_request_share_one_limit_on_decompression() {
    let sent = Incoming::from(compressed(Compression::Zstd, 1, &record(0, 0, None, &vec![0; 2 << 20])));
    assert_eq!(error(LogConfig::default(), sent.clone().one_of(500)), None);
    let error = stored(LogConfig::default(), sent.one_of(1000)).unwrap_err();
    assert!(error.to_string().contains("decompress to more than"), "{error}");
}

#[test]
fn a_snappy_block_cannot_claim_memory_by_its_stated_size() {
    let mut content = Vec::new();
    wire::records::schema::put_uvarint(100 << 20, &mut content);
    content.extend([0; 20]);
    let error = stored(LogConfig::default(), labelled(Compression::Snappy, 1, &content)).unwrap_err();
    assert!(error.to_string().contains("impossible size"), "{error}");
}

#[test]
fn an_unknown_producer_cannot_start_after_its_lowest_sequence() {
    let sent = |sequence| {
        Incoming::from(sealed(1, &plain(0), |header| {
            (header.producer_id, header.producer_epoch) = (ProducerId(1), ProducerEpoch(0));
            header.base_sequence = sequence;
        }))
    };
    assert_eq!(error(LogConfig::default(), sent(3).starting_by(3)), None);
    assert_eq!(
        error(LogConfig::default(), sent(4).starting_by(3)),
        Some(ResponseError::OutOfOrderSequenceNumber)
    );
}
