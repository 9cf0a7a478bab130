//! The share group records of `__consumer_offsets` (KIP-932).

use kafka_protocol::protocol::StrBytes;

use super::group::TargetPartitions;
use super::schema::schema;
use crate::ids::TopicId;

schema! {
    /// The key of a member's metadata.
    pub struct ShareGroupMemberMetadataKey(versions 0..=0) {
        /// The group id.
        group_id: StrBytes [0..],
        /// The member id.
        member_id: StrBytes [0..],
    }

    /// A member's metadata.
    pub struct ShareGroupMemberMetadataValue(versions 0..=0, flexible 0..) {
        /// `client.rack`
        rack_id: Option<StrBytes> [0..],
        /// `client.id`
        client_id: StrBytes [0..],
        /// The client's address.
        client_host: StrBytes [0..],
        /// The subscribed topic names.
        subscribed_topic_names: Vec<StrBytes> [0..],
    }

    /// The key of a share group's metadata.
    pub struct ShareGroupMetadataKey(versions 0..=0) {
        /// The group id.
        group_id: StrBytes [0..],
    }

    /// A share group's metadata.
    pub struct ShareGroupMetadataValue(versions 0..=0, flexible 0..) {
        /// The group epoch.
        epoch: i32 [0..],
        /// The hash of the subscribed topics' metadata (KIP-1101).
        metadata_hash: i64 [0..],
    }

    /// The key of a group's target assignment metadata.
    pub struct ShareGroupTargetAssignmentMetadataKey(versions 0..=0) {
        /// The group.
        group_id: StrBytes [0..],
    }

    /// The epoch and time of the target assignment.
    pub struct ShareGroupTargetAssignmentMetadataValue(versions 0..=0, flexible 0..) {
        /// The group epoch for which the assignment was computed.
        assignment_epoch: i32 [0..],
        /// When the assignment was computed, in milliseconds since 1970.
        assignment_timestamp: i64 [0.., tag 0],
    }

    /// The key of a member's target assignment.
    pub struct ShareGroupTargetAssignmentMemberKey(versions 0..=0) {
        /// The member's group.
        group_id: StrBytes [0..],
        /// The member id.
        member_id: StrBytes [0..],
    }

    /// A member's target assignment.
    pub struct ShareGroupTargetAssignmentMemberValue(versions 0..=0, flexible 0..) {
        /// The partitions by topic.
        topic_partitions: Vec<TargetPartitions> [0..],
    }

    /// The key of a member's current assignment.
    pub struct ShareGroupCurrentMemberAssignmentKey(versions 0..=0) {
        /// The member's group.
        group_id: StrBytes [0..],
        /// The member id.
        member_id: StrBytes [0..],
    }

    /// A member's current assignment.
    pub struct ShareGroupCurrentMemberAssignmentValue(versions 0..=0, flexible 0..) {
        /// The member epoch.
        member_epoch: i32 [0..],
        /// The previous member epoch.
        previous_member_epoch: i32 [0..],
        /// Always 0 (stable), because share group members never wait for a revocation.
        state: i8 [0..],
        /// The assigned partitions.
        assigned_partitions: Vec<TargetPartitions> [0..],
    }

    /// The key of a share group's state partition metadata.
    pub struct ShareGroupStatePartitionMetadataKey(versions 0..=0) {
        /// The group.
        group_id: StrBytes [0..],
    }

    /// The group's partitions that have state in `__share_group_state`.
    pub struct ShareGroupStatePartitionMetadataValue(versions 0..=0, flexible 0..) {
        /// The partitions whose state is being initialized.
        initializing_topics: Vec<SharedTopic> [0..],
        /// The partitions whose state is initialized.
        initialized_topics: Vec<SharedTopic> [0..],
        /// The topics whose state is being deleted.
        deleting_topics: Vec<ForgottenTopic> [0..],
    }

    /// Partitions of one topic.
    pub struct SharedTopic {
        /// The topic.
        topic_id: TopicId [0..],
        /// The topic name.
        topic_name: StrBytes [0..],
        /// The partition indexes.
        partitions: Vec<i32> [0..],
    }

    /// A topic whose share state is being deleted.
    pub struct ForgottenTopic {
        /// The topic.
        topic_id: TopicId [0..],
        /// The topic name.
        topic_name: StrBytes [0..],
    }
}
