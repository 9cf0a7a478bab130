//! DescribeLogDirs: version 5 tells which directories are cordoned (KIP-1066).

use super::{message, request};
use crate::ids::TopicName;
use crate::records::schema::schema;

schema! {
    /// Describes a broker's log directories.
    pub struct DescribeLogDirsRequest(versions 1..=5, flexible 2..) {
        /// The partitions to describe; null for all.
        topics: Option<Vec<DescribableLogDirTopic>> [0..],
    }

    /// The requested partitions of one topic.
    pub struct DescribableLogDirTopic {
        /// The topic name.
        topic: TopicName [0..],
        /// The partition indexes.
        partitions: Vec<i32> [0..],
    }

    /// The response to a [`DescribeLogDirsRequest`].
    pub struct DescribeLogDirsResponse(versions 1..=5, flexible 2..) {
        /// The throttle time.
        throttle_time_ms: i32 [0..],
        /// The error code, or 0.
        error_code: i16 [3..],
        /// Each directory.
        results: Vec<DescribeLogDirsResult> [0..],
    }

    /// A log directory.
    pub struct DescribeLogDirsResult {
        /// 0, or the error of an offline directory.
        error_code: i16 [0..],
        /// The absolute path of the log directory.
        log_dir: String [0..],
        /// The topics in the directory.
        topics: Vec<DescribeLogDirsTopic> [0..],
        /// The size of the filesystem.
        total_bytes: i64 [4..] = -1,
        /// The free bytes.
        usable_bytes: i64 [4..] = -1,
        /// Whether the directory is cordoned, and so accepts no new replicas.
        is_cordoned: bool [5..],
    }

    /// A topic's replicas in one directory.
    pub struct DescribeLogDirsTopic {
        /// The topic name.
        name: TopicName [0..],
        /// The topic's partitions in this directory.
        partitions: Vec<DescribeLogDirsPartition> [0..],
    }

    /// A replica in a directory.
    pub struct DescribeLogDirsPartition {
        /// The partition index.
        partition_index: i32 [0..],
        /// The size of the replica's segments in bytes.
        partition_size: i64 [0..],
        /// How many offsets the log is behind the high watermark. For a future log, how many it is behind the
        /// replica's current log.
        offset_lag: i64 [0..],
        /// Whether this is a future log, which will replace the replica in another directory.
        is_future_key: bool [0..],
    }
}

request!(DescribeLogDirsRequest, api 35 => DescribeLogDirsResponse);
message!(DescribeLogDirsResponse, header 0);
