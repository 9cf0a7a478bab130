//! The default values of topic configs, shared by [`LogConfig`](super::LogConfig) and the broker's config
//! definitions.

/// The default of one topic config.
#[derive(Clone, Copy, Debug)]
pub struct TopicDefault<T> {
    /// The typed value.
    pub value: T,
    /// The value as it would be written in a properties file.
    pub text: &'static str,
}

macro_rules! defaults {
    ($($name:ident: $type:ty = $value:literal;)*) => {$(
        /// The default of the topic config of this name.
        pub const $name: TopicDefault<$type> = TopicDefault { value: $value, text: concat!($value) };
    )*};
}

defaults! {
    CLEANUP_POLICY: &str = "delete";
    COMPRESSION_GZIP_LEVEL: i32 = -1;
    COMPRESSION_LZ4_LEVEL: i32 = 9;
    COMPRESSION_TYPE: &str = "producer";
    COMPRESSION_ZSTD_LEVEL: i32 = 3;
    DELETE_RETENTION_MS: i64 = 86400000;
    FILE_DELETE_DELAY_MS: i64 = 60000;
    FLUSH_MESSAGES: i64 = 9223372036854775807;
    FLUSH_MS: i64 = 9223372036854775807;
    INDEX_INTERVAL_BYTES: u64 = 4096;
    MAX_COMPACTION_LAG_MS: i64 = 9223372036854775807;
    MAX_DECOMPRESSED_MESSAGE_BYTES: usize = 2147483639;
    MAX_MESSAGE_BYTES: usize = 1048588;
    MESSAGE_TIMESTAMP_AFTER_MAX_MS: i64 = 3600000;
    MESSAGE_TIMESTAMP_BEFORE_MAX_MS: i64 = 9223372036854775807;
    MESSAGE_TIMESTAMP_TYPE: &str = "CreateTime";
    MIN_CLEANABLE_DIRTY_RATIO: f64 = 0.5;
    MIN_COMPACTION_LAG_MS: i64 = 0;
    MIN_INSYNC_REPLICAS: i32 = 1;
    PREALLOCATE: bool = false;
    RETENTION_BYTES: i64 = -1;
    RETENTION_MS: i64 = 604800000;
    SEGMENT_BYTES: u64 = 1073741824;
    SEGMENT_INDEX_BYTES: u64 = 10485760;
    SEGMENT_JITTER_MS: i64 = 0;
    SEGMENT_MS: i64 = 604800000;
    UNCLEAN_LEADER_ELECTION_ENABLE: bool = false;
}
