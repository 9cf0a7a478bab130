//! ListOffsets: version 11 can ask for the first offset that is not in tiered storage yet (KIP-1023).

use super::{message, request};
use crate::ids::{BrokerId, LeaderEpoch, Offset, TopicName};
use crate::records::schema::schema;

schema! {
    /// Asks where partitions begin and end, and where times are in them.
    pub struct ListOffsetsRequest(versions 1..=11, flexible 6..) {
        /// The asking follower, or -1 for a consumer.
        replica_id: BrokerId [0..] = BrokerId::NONE,
        /// 1 to see committed records only.
        isolation_level: i8 [2..],
        /// The requested topics.
        topics: Vec<ListOffsetsTopic> [0..],
        /// The timeout for reads from tiered storage.
        timeout_ms: i32 [10..],
    }

    /// One topic of the request.
    pub struct ListOffsetsTopic {
        /// Its name.
        name: TopicName [0..],
        /// The requested partitions.
        partitions: Vec<ListOffsetsPartition> [0..],
    }

    /// One partition of the request.
    pub struct ListOffsetsPartition {
        /// Which one.
        partition_index: i32 [0..],
        /// The leader's epoch as the client knows it.
        current_leader_epoch: LeaderEpoch [4..] = LeaderEpoch::NONE,
        /// In milliseconds, or a negative number with a meaning of its own.
        timestamp: i64 [0..],
    }

    /// Answers a [`ListOffsetsRequest`].
    pub struct ListOffsetsResponse(versions 1..=11, flexible 6..) {
        /// The throttle time.
        throttle_time_ms: i32 [2..],
        /// The results by topic.
        topics: Vec<ListOffsetsTopicResponse> [0..],
    }

    /// The results for one topic.
    pub struct ListOffsetsTopicResponse {
        /// Its name.
        name: TopicName [0..],
        /// The results by partition.
        partitions: Vec<ListOffsetsPartitionResponse> [0..],
    }

    /// The result for one partition.
    pub struct ListOffsetsPartitionResponse {
        /// Which one.
        partition_index: i32 [0..],
        /// 0, or why there is no response.
        error_code: i16 [0..],
        /// Of the record that was found, in milliseconds, or -1.
        timestamp: i64 [1..] = -1,
        /// The offset, or -1.
        offset: Offset [1..] = Offset(-1),
        /// The epoch in which that record was written.
        leader_epoch: LeaderEpoch [4..] = LeaderEpoch::NONE,
    }
}

request!(ListOffsetsRequest, api 2 => ListOffsetsResponse);
message!(ListOffsetsResponse, header 0);
