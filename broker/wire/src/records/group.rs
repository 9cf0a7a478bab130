//! The records of `__consumer_offsets`: groups of both protocols and their committed offsets.

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

pub use super::classic_member::ClassicMemberMetadata;
use super::coordinator::coordinator_records;
use super::schema::schema;
use super::share_group::*;
use crate::ids::TopicId;

coordinator_records! {
    /// A key and value of `__consumer_offsets`. A `None` value is a tombstone.
    pub enum GroupRecord {
        // Key type 0 is the legacy offset commit key, which has the same layout.
        1 or 0 => OffsetCommit(OffsetCommitKey, OffsetCommitValue),
        2 => GroupMetadata(GroupMetadataKey, GroupMetadataValue),
        3 => ConsumerGroupMetadata(ConsumerGroupMetadataKey, ConsumerGroupMetadataValue),
        5 => ConsumerGroupMemberMetadata(ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue),
        6 => ConsumerGroupTargetAssignmentMetadata(
            ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue),
        7 => ConsumerGroupTargetAssignmentMember(
            ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue),
        8 => ConsumerGroupCurrentMemberAssignment(
            ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue),
        10 => ShareGroupMemberMetadata(ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue),
        11 => ShareGroupMetadata(ShareGroupMetadataKey, ShareGroupMetadataValue),
        12 => ShareGroupTargetAssignmentMetadata(
            ShareGroupTargetAssignmentMetadataKey, ShareGroupTargetAssignmentMetadataValue),
        13 => ShareGroupTargetAssignmentMember(
            ShareGroupTargetAssignmentMemberKey, ShareGroupTargetAssignmentMemberValue),
        14 => ShareGroupCurrentMemberAssignment(
            ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue),
        15 => ShareGroupStatePartitionMetadata(
            ShareGroupStatePartitionMetadataKey, ShareGroupStatePartitionMetadataValue),
        16 => ConsumerGroupRegularExpression(ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue),
    }
}

coordinator_records! {
    /// A record of `__consumer_offsets` that Kafka wrote up to version 4.0. Newer coordinators write only tombstones
    /// for it.
    pub enum ObsoleteGroupRecord {
        4 => ConsumerGroupPartitionMetadata(ConsumerGroupMetadataKey, ConsumerGroupPartitionMetadataValue),
    }
}

impl GroupRecord {
    /// Whether the record belongs to a share group.
    #[must_use]
    pub fn is_of_share_group(&self) -> bool {
        matches!(
            self,
            Self::ShareGroupMemberMetadata(..)
                | Self::ShareGroupMetadata(..)
                | Self::ShareGroupTargetAssignmentMetadata(..)
                | Self::ShareGroupTargetAssignmentMember(..)
                | Self::ShareGroupCurrentMemberAssignment(..)
                | Self::ShareGroupStatePartitionMetadata(..)
        )
    }

    /// The group that the record is about.
    #[must_use]
    pub fn group_id(&self) -> &StrBytes {
        match self {
            Self::OffsetCommit(OffsetCommitKey { group, .. }, _)
            | Self::GroupMetadata(GroupMetadataKey { group }, _)
            | Self::ConsumerGroupMetadata(ConsumerGroupMetadataKey { group_id: group }, _)
            | Self::ConsumerGroupMemberMetadata(ConsumerGroupMemberMetadataKey { group_id: group, .. }, _)
            | Self::ConsumerGroupTargetAssignmentMetadata(
                ConsumerGroupTargetAssignmentMetadataKey { group_id: group },
                _,
            )
            | Self::ConsumerGroupTargetAssignmentMember(
                ConsumerGroupTargetAssignmentMemberKey { group_id: group, .. },
                _,
            )
            | Self::ConsumerGroupCurrentMemberAssignment(
                ConsumerGroupCurrentMemberAssignmentKey { group_id: group, .. },
                _,
            )
            | Self::ConsumerGroupRegularExpression(
                ConsumerGroupRegularExpressionKey { group_id: group, .. },
                _,
            )
            | Self::ShareGroupMemberMetadata(ShareGroupMemberMetadataKey { group_id: group, .. }, _)
            | Self::ShareGroupMetadata(ShareGroupMetadataKey { group_id: group }, _)
            | Self::ShareGroupTargetAssignmentMetadata(
                ShareGroupTargetAssignmentMetadataKey { group_id: group },
                _,
            )
            | Self::ShareGroupTargetAssignmentMember(
                ShareGroupTargetAssignmentMemberKey { group_id: group, .. },
                _,
            )
            | Self::ShareGroupCurrentMemberAssignment(
                ShareGroupCurrentMemberAssignmentKey { group_id: group, .. },
                _,
            )
            | Self::ShareGroupStatePartitionMetadata(
                ShareGroupStatePartitionMetadataKey { group_id: group },
                _,
            ) => group,
        }
    }
}

schema! {
    /// The key of a committed offset.
    pub struct OffsetCommitKey(versions 0..=0) {
        /// The group id.
        group: StrBytes [0..],
        /// The topic name.
        topic: StrBytes [0..],
        /// The partition index.
        partition: i32 [0..],
    }

    /// A committed offset.
    pub struct OffsetCommitValue(versions 0..=4, flexible 4..) {
        /// The next record to read.
        offset: i64 [0..],
        /// The epoch of the last record read.
        leader_epoch: i32 [3..] = -1,
        /// The client's opaque metadata.
        metadata: StrBytes [0..],
        /// When the offset was committed, in milliseconds since 1970.
        commit_timestamp: i64 [0..],
        /// The expiry time, if the client set one.
        expire_timestamp: i64 [1..=1] = -1,
        /// The topic id.
        topic_id: TopicId [4.., tag 0],
    }

    /// The key of a classic group's metadata.
    pub struct GroupMetadataKey(versions 0..=0) {
        /// The group id.
        group: StrBytes [0..],
    }

    /// A classic group, as it was when its members last had an assignment.
    pub struct GroupMetadataValue(versions 0..=4, flexible 4..) {
        /// The protocol type, such as `consumer` or `connect`.
        protocol_type: StrBytes [0..],
        /// The generation id.
        generation: i32 [0..],
        /// The assignor.
        protocol: Option<StrBytes> [0..],
        /// The group leader's member id.
        leader: Option<StrBytes> [0..],
        /// The time of the last state change, in milliseconds since 1970.
        current_state_timestamp: i64 [2..] = -1,
        /// The group's members.
        members: Vec<MemberMetadata> [0..],
    }

    /// A member of a classic group.
    pub struct MemberMetadata {
        /// The member id.
        member_id: StrBytes [0..],
        /// `group.instance.id`
        group_instance_id: Option<StrBytes> [3..],
        /// `client.id`
        client_id: StrBytes [0..],
        /// The client's address.
        client_host: StrBytes [0..],
        /// The rebalance timeout in milliseconds.
        rebalance_timeout: i32 [1..] = -1,
        /// The session timeout in milliseconds.
        session_timeout: i32 [0..],
        /// The subscription, in the assignor's encoding.
        subscription: Bytes [0..],
        /// The assignment, in the assignor's encoding.
        assignment: Bytes [0..],
    }

    /// The key of a consumer group's metadata.
    pub struct ConsumerGroupMetadataKey(versions 0..=0) {
        /// The group id.
        group_id: StrBytes [0..],
    }

    /// A consumer group's metadata.
    pub struct ConsumerGroupMetadataValue(versions 0..=0, flexible 0..) {
        /// The group epoch.
        epoch: i32 [0..],
        /// The hash of the subscribed topics' metadata (KIP-1101).
        metadata_hash: i64 [0.., tag 0],
    }

    /// The obsolete record of the subscribed topics' partition counts, which Kafka replaced with a metadata hash
    /// (KIP-1101). It declares no fields, because its content is never read.
    pub struct ConsumerGroupPartitionMetadataValue(versions 0..=0) {}

    /// The key of a member's metadata.
    pub struct ConsumerGroupMemberMetadataKey(versions 0..=0) {
        /// The group id.
        group_id: StrBytes [0..],
        /// The member id.
        member_id: StrBytes [0..],
    }

    /// A member's metadata.
    pub struct ConsumerGroupMemberMetadataValue(versions 0..=0, flexible 0..) {
        /// `group.instance.id`
        instance_id: Option<StrBytes> [0..],
        /// `client.rack`
        rack_id: Option<StrBytes> [0..],
        /// `client.id`
        client_id: StrBytes [0..],
        /// The client's address.
        client_host: StrBytes [0..],
        /// The subscribed topic names.
        subscribed_topic_names: Vec<StrBytes> [0..],
        /// The subscribed regular expression.
        subscribed_topic_regex: Option<StrBytes> [0..],
        /// The time that the member has to revoke partitions.
        rebalance_timeout_ms: i32 [0..] = -1,
        /// The member's preferred server-side assignor.
        server_assignor: Option<StrBytes> [0..],
        /// The metadata of a member that uses the classic protocol; null for a member that uses the consumer
        /// protocol. As in Kafka, a missing tag decodes as metadata with no supported protocols, not as null.
        classic_member_metadata: Option<ClassicMemberMetadata> [0.., tag 0] = Some(ClassicMemberMetadata::default()),
    }

    /// An assignor's name and its subscription metadata.
    pub struct ClassicProtocol {
        /// The assignor.
        name: StrBytes [0..],
        /// The subscription.
        metadata: Bytes [0..],
    }

    /// The key of a group's target assignment metadata.
    pub struct ConsumerGroupTargetAssignmentMetadataKey(versions 0..=0) {
        /// The group.
        group_id: StrBytes [0..],
    }

    /// The epoch and time of the target assignment.
    pub struct ConsumerGroupTargetAssignmentMetadataValue(versions 0..=0, flexible 0..) {
        /// The group epoch for which the assignment was computed.
        assignment_epoch: i32 [0..],
        /// When the assignment was computed, in milliseconds since 1970.
        assignment_timestamp: i64 [0.., tag 0],
    }

    /// The key of a member's target assignment.
    pub struct ConsumerGroupTargetAssignmentMemberKey(versions 0..=0) {
        /// The member's group.
        group_id: StrBytes [0..],
        /// The member id.
        member_id: StrBytes [0..],
    }

    /// A member's target assignment.
    pub struct ConsumerGroupTargetAssignmentMemberValue(versions 0..=0, flexible 0..) {
        /// The partitions by topic.
        topic_partitions: Vec<TargetPartitions> [0..],
    }

    /// Partitions of one topic.
    pub struct TargetPartitions {
        /// The topic.
        topic_id: TopicId [0..],
        /// The partition indexes.
        partitions: Vec<i32> [0..],
    }

    /// The key of a member's current assignment.
    pub struct ConsumerGroupCurrentMemberAssignmentKey(versions 0..=0) {
        /// The member's group.
        group_id: StrBytes [0..],
        /// The member id.
        member_id: StrBytes [0..],
    }

    /// A member's current assignment.
    pub struct ConsumerGroupCurrentMemberAssignmentValue(versions 0..=0, flexible 0..) {
        /// The member epoch.
        member_epoch: i32 [0..],
        /// The previous member epoch.
        previous_member_epoch: i32 [0..],
        /// The member's state: 0 when stable, 1 while it revokes partitions, 2 while it waits for other members to
        /// revoke.
        state: i8 [0..],
        /// The assigned partitions.
        assigned_partitions: Vec<CurrentPartitions> [0..],
        /// The partitions pending revocation.
        partitions_pending_revocation: Vec<CurrentPartitions> [0..],
    }

    /// Partitions of one topic that a member has.
    pub struct CurrentPartitions {
        /// The topic.
        topic_id: TopicId [0..],
        /// The partition indexes.
        partitions: Vec<i32> [0..],
        /// The epoch in which each partition was assigned.
        assignment_epochs: Option<Vec<i32>> [0.., tag 0],
    }

    /// The key of a resolved regular expression.
    pub struct ConsumerGroupRegularExpressionKey(versions 0..=0) {
        /// The group.
        group_id: StrBytes [0..],
        /// The expression.
        regular_expression: StrBytes [0..],
    }

    /// The topics that a regular expression matches.
    pub struct ConsumerGroupRegularExpressionValue(versions 0..=0, flexible 0..) {
        /// The topics.
        topics: Vec<StrBytes> [0..],
        /// The version of the metadata image that the regular expression was resolved against.
        version: i64 [0..],
        /// When the regular expression was resolved, in milliseconds since 1970.
        timestamp: i64 [0..],
    }
}
