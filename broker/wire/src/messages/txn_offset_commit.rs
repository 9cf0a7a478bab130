//! TxnOffsetCommit: version 6 identifies topics by id (KIP-1319).

use kafka_protocol::protocol::StrBytes;

use super::{message, request};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId, TopicName};
use crate::records::schema::schema;

schema! {
    /// Commits a group's offsets as part of a transaction.
    pub struct TxnOffsetCommitRequest(versions 0..=6, flexible 3..) {
        /// `transactional.id`
        transactional_id: StrBytes [0..],
        /// The group id.
        group_id: StrBytes [0..],
        /// The producer id.
        producer_id: ProducerId [0..] = ProducerId(0),
        /// The producer epoch.
        producer_epoch: ProducerEpoch [0..] = ProducerEpoch(0),
        /// The generation id for a classic group, or the member epoch for other groups; -1 if the client is not a
        /// group member.
        generation_id_or_member_epoch: i32 [3..] = -1,
        /// The member id.
        member_id: StrBytes [3..],
        /// `group.instance.id`
        group_instance_id: Option<StrBytes> [3..],
        /// The offsets.
        topics: Vec<TxnOffsetCommitRequestTopic> [0..],
    }

    /// The offsets of one topic.
    pub struct TxnOffsetCommitRequestTopic {
        /// The topic name.
        name: TopicName [0..=5],
        /// The topic id.
        topic_id: TopicId [6..],
        /// The offsets.
        partitions: Vec<TxnOffsetCommitRequestPartition> [0..],
    }

    /// The offset of one partition.
    pub struct TxnOffsetCommitRequestPartition {
        /// The partition index.
        partition_index: i32 [0..],
        /// The next offset to read.
        committed_offset: Offset [0..],
        /// The leader epoch of the last record read.
        committed_leader_epoch: LeaderEpoch [2..] = LeaderEpoch::NONE,
        /// The client's opaque metadata.
        committed_metadata: Option<StrBytes> [0..],
    }

    /// The response to a [`TxnOffsetCommitRequest`].
    pub struct TxnOffsetCommitResponse(versions 0..=6, flexible 3..) {
        /// The quota throttle time.
        throttle_time_ms: i32 [0..],
        /// The results by topic.
        topics: Vec<TxnOffsetCommitResponseTopic> [0..],
    }

    /// The results of one topic.
    pub struct TxnOffsetCommitResponseTopic {
        /// The topic name.
        name: TopicName [0..=5],
        /// The topic id.
        topic_id: TopicId [6..],
        /// The results by partition.
        partitions: Vec<TxnOffsetCommitResponsePartition> [0..],
    }

    /// The result of one partition.
    pub struct TxnOffsetCommitResponsePartition {
        /// The partition index.
        partition_index: i32 [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
    }
}

request!(TxnOffsetCommitRequest, api 28 => TxnOffsetCommitResponse);
message!(TxnOffsetCommitResponse, header 0);
