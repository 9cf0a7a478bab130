//! The topic keys, and the broker keys that supply their defaults.

use storage::log::defaults;

use super::key::{Key, Kind};
use Kind::{Between, Boolean, Int, List, Long, OneOf, Ratio, SomeOf};

/// One key that topics, or groups, can set.
#[derive(Clone, Copy, Debug)]
pub struct TopicKey {
    /// The definition. Its default applies if no broker key is set either.
    pub key: Key,
    /// The broker configs that this key inherits its value from, in order of precedence. Each comes with the
    /// multiplier that converts its value to this key's unit.
    pub synonyms: &'static [(&'static str, i64)],
}

macro_rules! keys {
    (
        $(#[doc = $table_doc:literal])+ $table:ident:
        $($(#[doc = $doc:literal])+ $name:literal, $kind:expr, $default:expr, $synonyms:expr;)*
    ) => {
        $(#[doc = $table_doc])+
        pub static $table: &[$crate::config::TopicKey] = &[$($crate::config::TopicKey {
            key: $crate::config::Key {
                name: $name,
                kind: $kind,
                default: Some($default),
                update: $crate::config::Update::ClusterWide,
                documentation: concat!($($doc),+),
            },
            synonyms: $synonyms,
        }),*];
    };
}
pub(super) use keys;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
pub(super) const GZIP_LEVELS: &[&str] = &["-1", "1", "2", "3", "4", "5", "6", "7", "8", "9"];

keys! {
    /// Every key that topics can set. All take effect at once.
    TOPIC:
    /// Cleanup policy: delete old segments, compact to the last record of each key, both, or neither.
    "cleanup.policy", SomeOf(&["compact", "delete"]), defaults::CLEANUP_POLICY.text, &[("log.cleanup.policy", 1)];
    /// Compression level if compression.type is gzip; -1 for the codec's default.
    "compression.gzip.level", OneOf(GZIP_LEVELS), defaults::COMPRESSION_GZIP_LEVEL.text, &[("compression.gzip.level", 1)];
    /// Accepted but without effect: the lz4 codec has one level.
    "compression.lz4.level", Between(1, 17), defaults::COMPRESSION_LZ4_LEVEL.text, &[("compression.lz4.level", 1)];
    /// Codec of stored batches; producer keeps the producer's codec.
    "compression.type", OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), defaults::COMPRESSION_TYPE.text, &[("compression.type", 1)];
    /// Compression level if compression.type is zstd.
    "compression.zstd.level", Between(-131_072, 22), defaults::COMPRESSION_ZSTD_LEVEL.text, &[("compression.zstd.level", 1)];
    /// Time for which compaction retains tombstones.
    "delete.retention.ms", Long(0), defaults::DELETE_RETENTION_MS.text, &[("log.cleaner.delete.retention.ms", 1)];
    /// Age from which the oldest segments may be deleted ahead of retention while their directory is past its high disk watermark; -1 for never.
    "disk.pressure.retention.ms", Long(-1), "-1", &[];
    /// Whether share groups may use the topic as their dead-letter queue.
    "errors.deadletterqueue.group.enable", Boolean, "false", &[];
    /// Delay before the files of a deleted segment are removed.
    "file.delete.delay.ms", Long(0), defaults::FILE_DELETE_DELAY_MS.text, &[("log.segment.delete.delay.ms", 1)];
    /// Records after which the log is synced to disk.
    "flush.messages", Long(1), defaults::FLUSH_MESSAGES.text, &[("log.flush.interval.messages", 1)];
    /// Time after which the log is synced to disk.
    "flush.ms", Long(0), defaults::FLUSH_MS.text, &[("log.flush.interval.ms", 1)];
    /// Replicas throttled as followers: comma-separated partition:broker, or *.
    "follower.replication.throttled.replicas", List, "", &[];
    /// Bytes of log between index entries.
    "index.interval.bytes", Int(0), defaults::INDEX_INTERVAL_BYTES.text, &[("log.index.interval.bytes", 1)];
    /// Replicas throttled as leaders: comma-separated partition:broker, or *.
    "leader.replication.throttled.replicas", List, "", &[];
    /// Local size of a partition above which copied segments are deleted from the disk; -1 for no limit, -2 for retention.bytes.
    "local.retention.bytes", Long(-2), "-2", &[("log.local.retention.bytes", 1)];
    /// Age at which copied segments are deleted from the disk; -1 for no limit, -2 for retention.ms.
    "local.retention.ms", Long(-2), "-2", &[("log.local.retention.ms", 1)];
    /// Records older than this are compacted, whatever the ratio.
    "max.compaction.lag.ms", Long(1), defaults::MAX_COMPACTION_LAG_MS.text, &[("log.cleaner.max.compaction.lag.ms", 1)];
    /// Maximum size of one record of a compressed batch, after decompression.
    "max.decompressed.message.bytes", Between(1, 2_147_483_639), defaults::MAX_DECOMPRESSED_MESSAGE_BYTES.text, &[("max.decompressed.message.bytes", 1)];
    /// Maximum size of a record batch.
    "max.message.bytes", Int(0), defaults::MAX_MESSAGE_BYTES.text, &[("message.max.bytes", 1)];
    /// Maximum time that a record's timestamp may be ahead of the broker's clock.
    "message.timestamp.after.max.ms", Long(0), defaults::MESSAGE_TIMESTAMP_AFTER_MAX_MS.text, &[("log.message.timestamp.after.max.ms", 1)];
    /// Maximum time that a record's timestamp may be behind the broker's clock.
    "message.timestamp.before.max.ms", Long(0), defaults::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.text, &[("log.message.timestamp.before.max.ms", 1)];
    /// Whether record timestamps come from the producer or the broker.
    "message.timestamp.type", OneOf(&["CreateTime", "LogAppendTime"]), defaults::MESSAGE_TIMESTAMP_TYPE.text, &[("log.message.timestamp.type", 1)];
    /// Minimum uncompacted fraction of a log before it is compacted.
    "min.cleanable.dirty.ratio", Ratio, defaults::MIN_CLEANABLE_DIRTY_RATIO.text, &[("log.cleaner.min.cleanable.ratio", 1)];
    /// Records younger than this are not compacted.
    "min.compaction.lag.ms", Long(0), defaults::MIN_COMPACTION_LAG_MS.text, &[("log.cleaner.min.compaction.lag.ms", 1)];
    /// Minimum number of in-sync replicas for a write with acks=all.
    "min.insync.replicas", Int(1), defaults::MIN_INSYNC_REPLICAS.text, &[("min.insync.replicas", 1)];
    /// Whether disk space for a new segment is reserved in advance, if it is available.
    "preallocate", Boolean, defaults::PREALLOCATE.text, &[("log.preallocate", 1)];
    /// A closed segment is copied once this many bytes follow it, or at remote.copy.lag.ms; -1 for local.retention.bytes.
    "remote.copy.lag.bytes", Long(-1), "-1", &[("log.remote.copy.lag.bytes", 1)];
    /// Age at which a closed segment is copied; -1 for local.retention.ms.
    "remote.copy.lag.ms", Long(-1), "0", &[("log.remote.copy.lag.ms", 1)];
    /// Whether copying is stopped. Remote records stay readable.
    "remote.log.copy.disable", Boolean, "false", &[];
    /// Whether turning off remote.storage.enable is allowed, which deletes the remote records.
    "remote.log.delete.on.disable", Boolean, "false", &[];
    /// Whether the topic's segments are copied to remote storage.
    "remote.storage.enable", Boolean, "false", &[];
    /// Partition size above which the oldest segments are deleted; -1 for no limit.
    "retention.bytes", Long(i64::MIN), defaults::RETENTION_BYTES.text, &[("log.retention.bytes", 1)];
    /// Retention time; -1 for no limit.
    "retention.ms", Long(-1), defaults::RETENTION_MS.text,
        &[("log.retention.ms", 1), ("log.retention.minutes", MINUTE_MS), ("log.retention.hours", HOUR_MS)];
    /// Segment size at which the log rolls.
    "segment.bytes", Int(1 << 20), defaults::SEGMENT_BYTES.text, &[("log.segment.bytes", 1)];
    /// Index size at which the log rolls.
    "segment.index.bytes", Int(4), defaults::SEGMENT_INDEX_BYTES.text, &[("log.index.size.max.bytes", 1)];
    /// Maximum random time subtracted from the roll age, so that logs do not all roll at once.
    "segment.jitter.ms", Long(0), defaults::SEGMENT_JITTER_MS.text, &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOUR_MS)];
    /// Segment age at which the log rolls.
    "segment.ms", Long(1), defaults::SEGMENT_MS.text, &[("log.roll.ms", 1), ("log.roll.hours", HOUR_MS)];
    /// Whether an out-of-sync replica may become leader as a last resort, which can lose records.
    "unclean.leader.election.enable", Boolean, defaults::UNCLEAN_LEADER_ELECTION_ENABLE.text, &[("unclean.leader.election.enable", 1)];
}

impl TopicKey {
    /// Looks up the definition of a topic config by name.
    #[must_use]
    pub fn find(name: &str) -> Option<&'static Self> {
        TOPIC.iter().find(|key| key.key.name == name)
    }

    /// Converts a synonym's value to this key's unit, by multiplying it with `factor`.
    pub(super) fn convert(value: &str, factor: i64) -> String {
        match value.trim().parse::<i64>() {
            // -1 means no limit in every unit, so it is not scaled.
            Ok(number) if factor != 1 && number >= 0 => number.saturating_mul(factor).to_string(),
            _ => value.trim().to_owned(),
        }
    }
}

/// Returns the values that topic configs inherit from broker configs. `find` looks up a broker config's value by
/// name.
pub fn inherited<'a>(find: impl Fn(&str) -> Option<&'a str>) -> impl Iterator<Item = (&'static str, String)> {
    TOPIC.iter().filter_map(move |key| {
        let found = key.synonyms.iter().find_map(|(name, factor)| Some((find(name)?, *factor)));
        found.map(|(value, factor)| (key.key.name, TopicKey::convert(value, factor)))
    })
}
