//! OffsetCommit: version 10 identifies topics by id (KIP-848).

use kafka_protocol::messages::OffsetCommitResponse;
use kafka_protocol::protocol::StrBytes;

use super::request;
use crate::ids::{LeaderEpoch, Offset, TopicId, TopicName};
use crate::records::schema::schema;

schema! {
    /// Commits a group's offsets.
    pub struct OffsetCommitRequest(versions 2..=10, flexible 8..) {
        /// The group id.
        group_id: StrBytes [0..],
        /// The generation id for a classic group, or the member epoch for other groups; -1 if the client is not a
        /// group member.
        generation_id_or_member_epoch: i32 [1..] = -1,
        /// The member id.
        member_id: StrBytes [1..],
        /// `group.instance.id`
        group_instance_id: Option<StrBytes> [7..],
        /// The retention time of the offsets; -1 for the broker's default.
        retention_time_ms: i64 [2..=4] = -1,
        /// The offsets.
        topics: Vec<OffsetCommitRequestTopic> [0..],
    }

    /// Offsets in a topic.
    pub struct OffsetCommitRequestTopic {
        /// The topic name.
        name: TopicName [0..=9],
        /// The topic id.
        topic_id: TopicId [10..],
        /// The offsets.
        partitions: Vec<OffsetCommitRequestPartition> [0..],
    }

    /// The offset to commit for one partition.
    pub struct OffsetCommitRequestPartition {
        /// The partition index.
        partition_index: i32 [0..],
        /// The next offset to read.
        committed_offset: Offset [0..],
        /// The epoch of the last record read.
        committed_leader_epoch: LeaderEpoch [6..] = LeaderEpoch::NONE,
        /// The client's opaque metadata.
        committed_metadata: Option<StrBytes> [0..],
    }
}

request!(OffsetCommitRequest, api 8 => OffsetCommitResponse);
