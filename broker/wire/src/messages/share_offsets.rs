//! DescribeShareGroupOffsets: version 1 adds the lag (KIP-1226).

use kafka_protocol::protocol::StrBytes;

use super::{message, request};
use crate::ids::{LeaderEpoch, Offset, TopicId, TopicName};
use crate::records::schema::schema;

schema! {
    /// Describes the progress of share groups.
    pub struct DescribeShareGroupOffsetsRequest(versions 0..=1, flexible 0..) {
        /// The groups.
        groups: Vec<ShareOffsetsRequestGroup> [0..],
    }

    /// One group of the request.
    pub struct ShareOffsetsRequestGroup {
        /// The group id.
        group_id: StrBytes [0..],
        /// The topics; null for all that the group has state for.
        topics: Option<Vec<ShareOffsetsRequestTopic>> [0..] = Some(Vec::new()),
    }

    /// Partitions of one topic.
    pub struct ShareOffsetsRequestTopic {
        /// The topic name.
        topic_name: TopicName [0..],
        /// The partition indexes.
        partitions: Vec<i32> [0..],
    }

    /// The response to a [`DescribeShareGroupOffsetsRequest`].
    pub struct DescribeShareGroupOffsetsResponse(versions 0..=1, flexible 0..) {
        /// The quota throttle time.
        throttle_time_ms: i32 [0..],
        /// The groups.
        groups: Vec<ShareOffsetsGroup> [0..],
    }

    /// The progress of one group.
    pub struct ShareOffsetsGroup {
        /// The group id.
        group_id: StrBytes [0..],
        /// The progress by topic.
        topics: Vec<ShareOffsetsTopic> [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The cause of the error.
        error_message: Option<StrBytes> [0..],
    }

    /// The progress in one topic.
    pub struct ShareOffsetsTopic {
        /// The topic name.
        topic_name: TopicName [0..],
        /// The topic id.
        topic_id: TopicId [0..],
        /// The progress by partition.
        partitions: Vec<ShareOffsetsPartition> [0..],
    }

    /// The progress in one partition.
    pub struct ShareOffsetsPartition {
        /// The partition index.
        partition_index: i32 [0..],
        /// The start offset; -1 before the first fetch.
        start_offset: Offset [0..] = Offset(-1),
        /// The leader epoch of the last write to the share partition's state.
        leader_epoch: LeaderEpoch [0..] = LeaderEpoch(0),
        /// The number of records that are not yet acknowledged or archived; -1 if unknown.
        lag: i64 [1..] = -1,
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The cause of the error.
        error_message: Option<StrBytes> [0..],
    }
}

request!(DescribeShareGroupOffsetsRequest, api 90 => DescribeShareGroupOffsetsResponse);
message!(DescribeShareGroupOffsetsResponse, header 0);
