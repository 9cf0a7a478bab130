//! Fuzzes the leader's batch validation. The first input byte selects a topic config, and the rest is a batch.

use storage::log::Log;
use storage::{LogConfig, Origin};
use wire::batch::{Batch, TimestampType};
use wire::ids::{LeaderEpoch, Offset, TopicId};

use super::batches::{self, NOW_MS};

const CONFIGS: [(&str, &str); 5] = [
    ("compression.type", "producer"),
    ("compression.type", "uncompressed"),
    ("compression.type", "lz4"),
    ("cleanup.policy", "compact"),
    ("message.timestamp.type", "LogAppendTime"),
];

/// Returns the seed inputs: every seed of [`batches`], combined with every topic config.
pub fn seeds() -> Vec<Vec<u8>> {
    let with_configs =
        |seed: Vec<u8>| (0..CONFIGS.len() as u8).map(move |config| [&[config], &seed[..]].concat());
    batches::seeds().into_iter().flat_map(with_configs).collect()
}

/// Appends the input as a batch. If the log accepts it, checks that it reads back with consecutive offsets and the
/// correct max timestamp.
pub fn run(input: &[u8]) {
    let Some(((key, value), input)) = super::choose(&CONFIGS, input) else { return };
    let scratch = super::scratch();
    let mut config = LogConfig::default();
    assert!(config.set(key, value).unwrap());
    let mut log =
        Log::create(&scratch.path().join("t-0"), TopicId::random(), Offset(0), config, NOW_MS).unwrap();
    let sent = batches::sealed(input);
    let reader = log.reader();
    if log.append_leader(sent.clone(), LeaderEpoch(0), Origin::Client, NOW_MS).is_err() {
        return assert_eq!(reader.size_bytes(), 0);
    }
    let mut stored = reader.read(Offset(0), usize::MAX, reader.end_offset()).unwrap().read().unwrap();
    let stored = Batch::split_from(&mut stored).unwrap();
    stored.verify_crc().unwrap();
    let mut max_timestamp_ms = -1;
    for (offset, record) in (0..).zip(stored.read_records(128 << 20).unwrap()) {
        let record = record.unwrap();
        assert_eq!(record.offset, Offset(offset));
        max_timestamp_ms = max_timestamp_ms.max(record.timestamp_ms);
    }
    // Check the max timestamp only for CreateTime batches. As in Kafka, a batch sent as LogAppendTime keeps the
    // timestamp in its header.
    if Batch::split_from(&mut sent.clone()).unwrap().header.attributes.timestamp_type()
        == TimestampType::CreateTime
    {
        assert_eq!(stored.header.max_timestamp_ms, max_timestamp_ms);
    }
}
