//! The topic configs that apply to logs.

use std::str::FromStr;

use wire::batch::{Compression, TimestampType};

use super::defaults;

/// A log's settings. Each field's name is the topic's property in snake case; defaults are Kafka's.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`: the size at which a segment is rolled.
    pub segment_bytes: u64,
    /// `segment.ms`: the age at which a segment is rolled.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: the maximum random time subtracted from `segment.ms`, so that not all logs roll at
    /// once.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`: the index size at which a segment is rolled.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`: the approximate number of log bytes between two index entries.
    pub index_interval_bytes: u64,
    /// `cleanup.policy` has `delete`: old segments are deleted.
    pub delete: bool,
    /// `cleanup.policy` has `compact`: the last record of each key stays.
    pub compact: bool,
    /// `retention.ms`; `None` for no time limit.
    pub retention_ms: Option<i64>,
    /// `retention.bytes`; `None` for no limit.
    pub retention_bytes: Option<u64>,
    /// `file.delete.delay.ms`: how long the files of deleted segments stay.
    pub file_delete_delay_ms: i64,
    /// `preallocate`: whether a segment's disk space is allocated when the segment is created.
    pub preallocate: bool,
    /// `max.message.bytes`: the largest batch.
    pub max_message_bytes: usize,
    /// `max.decompressed.message.bytes`: the maximum decompressed size of a record in a compressed batch.
    pub max_decompressed_message_bytes: usize,
    /// `message.timestamp.type`.
    pub message_timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: how far a record's timestamp may be in the past.
    pub message_timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how far a record's timestamp may be in the future.
    pub message_timestamp_after_max_ms: i64,
    /// `compression.type`; `None` keeps the codec that the producer used.
    pub compression_type: Option<Compression>,
    /// `compression.gzip.level`; -1 for the codec's default.
    pub compression_gzip_level: i32,
    /// `compression.zstd.level`.
    pub compression_zstd_level: i32,
    /// `delete.retention.ms`: how long compaction keeps tombstones and transaction markers.
    pub delete_retention_ms: i64,
    /// `min.cleanable.dirty.ratio`: the fraction of a log that must be uncompacted before compaction runs.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`: younger records are not compacted.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: older records are compacted regardless of the dirty ratio.
    pub max_compaction_lag_ms: i64,
    /// `flush.messages`: records between syncs.
    pub flush_messages: i64,
    /// `flush.ms`: time between syncs.
    pub flush_ms: i64,
    /// The broker's `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
}

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: defaults::SEGMENT_BYTES.value,
            segment_ms: defaults::SEGMENT_MS.value,
            segment_jitter_ms: defaults::SEGMENT_JITTER_MS.value,
            segment_index_bytes: defaults::SEGMENT_INDEX_BYTES.value,
            index_interval_bytes: defaults::INDEX_INTERVAL_BYTES.value,
            delete: true,
            compact: false,
            retention_ms: Some(defaults::RETENTION_MS.value),
            retention_bytes: defaults::RETENTION_BYTES.value.try_into().ok(),
            file_delete_delay_ms: defaults::FILE_DELETE_DELAY_MS.value,
            preallocate: defaults::PREALLOCATE.value,
            max_message_bytes: defaults::MAX_MESSAGE_BYTES.value,
            max_decompressed_message_bytes: defaults::MAX_DECOMPRESSED_MESSAGE_BYTES.value,
            message_timestamp_type: TimestampType::CreateTime,
            message_timestamp_before_max_ms: defaults::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.value,
            message_timestamp_after_max_ms: defaults::MESSAGE_TIMESTAMP_AFTER_MAX_MS.value,
            compression_type: None,
            compression_gzip_level: defaults::COMPRESSION_GZIP_LEVEL.value,
            compression_zstd_level: defaults::COMPRESSION_ZSTD_LEVEL.value,
            delete_retention_ms: defaults::DELETE_RETENTION_MS.value,
            min_cleanable_dirty_ratio: defaults::MIN_CLEANABLE_DIRTY_RATIO.value,
            min_compaction_lag_ms: defaults::MIN_COMPACTION_LAG_MS.value,
            max_compaction_lag_ms: defaults::MAX_COMPACTION_LAG_MS.value,
            flush_messages: defaults::FLUSH_MESSAGES.value,
            flush_ms: defaults::FLUSH_MS.value,
            producer_id_expiration_ms: DAY_MS,
        }
    }
}

/// An invalid config value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{value}` is not valid for {name}: {allowed}")]
pub struct ConfigError {
    /// The property.
    pub name: String,
    /// The rejected value.
    pub value: String,
    /// The allowed values.
    pub allowed: &'static str,
}

impl LogConfig {
    /// Parses and sets a topic config. Returns false if `name` is not a log config.
    ///
    /// # Errors
    /// When the value is not allowed. The config is left unchanged.
    pub fn set(&mut self, name: &str, value: &str) -> Result<bool, ConfigError> {
        let value = value.trim();
        let refused = |allowed| ConfigError { name: name.to_owned(), value: value.to_owned(), allowed };
        let time = || at_least(value, 0_i64).ok_or_else(|| refused("a time in ms, at least 0, is expected"));
        let count = || at_least(value, 1_i64).ok_or_else(|| refused("a number, at least 1, is expected"));
        let size = |least: u64| {
            let size = at_least(value, least).filter(|size| *size <= i32::MAX as u64);
            size.ok_or_else(|| refused("a size in bytes, up to 2147483647, is expected"))
        };

        match name {
            "segment.bytes" => self.segment_bytes = size(14)?,
            "segment.ms" => self.segment_ms = count()?,
            "segment.jitter.ms" => self.segment_jitter_ms = time()?,
            "segment.index.bytes" => self.segment_index_bytes = size(4)?,
            "index.interval.bytes" => self.index_interval_bytes = size(0)?,
            "cleanup.policy" => {
                let mut delete = false;
                let mut compact = false;
                for policy in value.split(',').map(str::trim).filter(|policy| !policy.is_empty()) {
                    match policy {
                        "delete" => delete = true,
                        "compact" => compact = true,
                        _ => return Err(refused("`delete`, `compact` or both are expected")),
                    }
                }
                (self.delete, self.compact) = (delete, compact);
            }
            "retention.ms" => {
                let limit = at_least(value, -1_i64);
                let limit = limit.ok_or_else(|| refused("a time in ms, or -1 for no limit, is expected"))?;
                self.retention_ms = (limit >= 0).then_some(limit);
            }
            "retention.bytes" => {
                let limit = value.parse::<i64>();
                let limit = limit.map_err(|_| refused("a size in bytes, or -1 for no limit, is expected"))?;
                self.retention_bytes = u64::try_from(limit).ok();
            }
            "file.delete.delay.ms" => self.file_delete_delay_ms = time()?,
            "preallocate" => {
                let whether = value.to_ascii_lowercase().parse();
                self.preallocate = whether.map_err(|_| refused("true or false is expected"))?;
            }
            "max.message.bytes" => self.max_message_bytes = size(0)? as usize,
            "max.decompressed.message.bytes" => self.max_decompressed_message_bytes = size(1)? as usize,
            "message.timestamp.type" => {
                self.message_timestamp_type = match value {
                    "CreateTime" => TimestampType::CreateTime,
                    "LogAppendTime" => TimestampType::LogAppendTime,
                    _ => return Err(refused("`CreateTime` or `LogAppendTime` is expected")),
                }
            }
            "message.timestamp.before.max.ms" => self.message_timestamp_before_max_ms = time()?,
            "message.timestamp.after.max.ms" => self.message_timestamp_after_max_ms = time()?,
            "compression.type" => {
                self.compression_type = match (value, Compression::from_name(value)) {
                    ("producer", _) => None,
                    (_, Some(codec)) => Some(codec),
                    _ => {
                        return Err(refused(
                            "`producer`, `uncompressed`, `gzip`, `snappy`, `lz4` or `zstd` is expected",
                        ));
                    }
                }
            }
            "compression.gzip.level" => {
                let level = value.parse().ok().filter(|level| *level == -1 || (1..=9).contains(level));
                self.compression_gzip_level = level.ok_or_else(|| refused("1 to 9, or -1, is expected"))?;
            }
            "compression.zstd.level" => {
                let level = value.parse().ok().filter(|level| (-131_072..=22).contains(level));
                self.compression_zstd_level = level.ok_or_else(|| refused("-131072 to 22 is expected"))?;
            }
            "delete.retention.ms" => self.delete_retention_ms = time()?,
            "min.cleanable.dirty.ratio" => {
                let ratio = value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
                self.min_cleanable_dirty_ratio = ratio.ok_or_else(|| refused("0 to 1 is expected"))?;
            }
            "min.compaction.lag.ms" => self.min_compaction_lag_ms = time()?,
            "max.compaction.lag.ms" => self.max_compaction_lag_ms = count()?,
            "flush.messages" => self.flush_messages = count()?,
            "flush.ms" => self.flush_ms = time()?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the configured level for `compression`, or `None` if that codec's level is not configurable.
    pub(super) const fn compression_level(&self, compression: Compression) -> Option<i32> {
        match compression {
            Compression::Gzip => Some(self.compression_gzip_level),
            Compression::Zstd => Some(self.compression_zstd_level),
            Compression::None | Compression::Snappy | Compression::Lz4 => None,
        }
    }

    /// The age at which a segment is rolled. `max.compaction.lag.ms` limits it, because the active segment is
    /// never compacted.
    pub(super) const fn segment_ms_max(&self) -> i64 {
        if self.compact && self.max_compaction_lag_ms < self.segment_ms {
            self.max_compaction_lag_ms
        } else {
            self.segment_ms
        }
    }
}

fn at_least<T: FromStr + PartialOrd>(value: &str, least: T) -> Option<T> {
    value.parse().ok().filter(|value| *value >= least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_set_by_name() {
        let mut config = LogConfig::default();
        for (name, value) in [
            ("cleanup.policy", "compact, delete"),
            ("retention.ms", "-1"),
            ("retention.bytes", "100"),
            ("compression.type", "zstd"),
            ("message.timestamp.type", "LogAppendTime"),
        ] {
            assert_eq!(config.set(name, value), Ok(true), "{name}");
        }
        let expected = LogConfig {
            compact: true,
            retention_ms: None,
            retention_bytes: Some(100),
            compression_type: Some(Compression::Zstd),
            message_timestamp_type: TimestampType::LogAppendTime,
            ..LogConfig::default()
        };
        assert_eq!(config, expected);
        assert_eq!(config.set("min.insync.replicas", "2"), Ok(false));
    }

    #[test]
    fn a_refused_value_changes_nothing_and_names_the_property() {
        let mut config = LogConfig::default();
        for name in ["segment.bytes", "segment.ms", "cleanup.policy", "retention.ms", "compression.type"] {
            let error = config.set(name, "compact,-7").unwrap_err();
            assert!(error.to_string().contains(name), "{error}");
        }
        assert_eq!(config, LogConfig::default());
    }
}
