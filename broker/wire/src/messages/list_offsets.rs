//! ListOffsets: version 11 can ask for the first offset that is not in tiered storage yet (KIP-1023).

use super::{message, request};
use crate::ids::{BrokerId, LeaderEpoch, Offset, TopicName};
use crate::records::schema::schema;

schema! {
    /// Looks up partition offsets by timestamp, or the earliest or latest offset.
    pub struct ListOffsetsRequest(versions 1..=11, flexible 6..) {
        /// The follower's broker id, or -1 for a consumer.
        replica_id: BrokerId [0..] = BrokerId::NONE,
        /// 0 for `read_uncommitted`, 1 for `read_committed`.
        isolation_level: i8 [2..],
        /// The requested topics.
        topics: Vec<ListOffsetsTopic> [0..],
        /// The timeout for reads from tiered storage.
        timeout_ms: i32 [10..],
    }

    /// One topic of the request.
    pub struct ListOffsetsTopic {
        /// The topic name.
        name: TopicName [0..],
        /// The requested partitions.
        partitions: Vec<ListOffsetsPartition> [0..],
    }

    /// One partition of the request.
    pub struct ListOffsetsPartition {
        /// The partition index.
        partition_index: i32 [0..],
        /// The leader's epoch as the client knows it.
        current_leader_epoch: LeaderEpoch [4..] = LeaderEpoch::NONE,
        /// The target timestamp in milliseconds, or a sentinel such as -1 (latest) or -2 (earliest).
        timestamp: i64 [0..],
    }

    /// The response to a [`ListOffsetsRequest`].
    pub struct ListOffsetsResponse(versions 1..=11, flexible 6..) {
        /// The throttle time.
        throttle_time_ms: i32 [2..],
        /// The results by topic.
        topics: Vec<ListOffsetsTopicResponse> [0..],
    }

    /// The results for one topic.
    pub struct ListOffsetsTopicResponse {
        /// The topic name.
        name: TopicName [0..],
        /// The results by partition.
        partitions: Vec<ListOffsetsPartitionResponse> [0..],
    }

    /// The result for one partition.
    pub struct ListOffsetsPartitionResponse {
        /// The partition index.
        partition_index: i32 [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The timestamp of the record that was found, or -1.
        timestamp: i64 [1..] = -1,
        /// The offset, or -1.
        offset: Offset [1..] = Offset(-1),
        /// The leader epoch of the record at `offset`.
        leader_epoch: LeaderEpoch [4..] = LeaderEpoch::NONE,
    }
}

request!(ListOffsetsRequest, api 2 => ListOffsetsResponse);
message!(ListOffsetsResponse, header 0);
