//! The share group records of `__consumer_offsets` (KIP-932).

use kafka_protocol::protocol::StrBytes;

use super::group::TargetPartitions;
use super::schema::schema;
use crate::ids::TopicId;

schema! {
    /// Which member of a share group.
    pub struct ShareGroupMemberMetadataKey(versions 0..=0) {
        /// Its group.
        group_id: StrBytes [0..],
        /// Its id.
        member_id: StrBytes [0..],
    }

    /// A member's metadata.
    pub struct ShareGroupMemberMetadataValue(versions 0..=0, flexible 0..) {
        /// `client.rack`
        rack_id: Option<StrBytes> [0..],
        /// `client.id`
        client_id: StrBytes [0..],
        /// Where it is connected from.
        client_host: StrBytes [0..],
        /// The topics that it reads.
        subscribed_topic_names: Vec<StrBytes> [0..],
    }

    /// Which share group.
    pub struct ShareGroupMetadataKey(versions 0..=0) {
        /// Its id.
        group_id: StrBytes [0..],
    }

    /// A share group as a whole.
    pub struct ShareGroupMetadataValue(versions 0..=0, flexible 0..) {
        /// Counts the changes that call for a new assignment.
        epoch: i32 [0..],
        /// Of the topics that it reads.
        metadata_hash: i64 [0..],
    }

    /// Which share group's target.
    pub struct ShareGroupTargetAssignmentMetadataKey(versions 0..=0) {
        /// The group.
        group_id: StrBytes [0..],
    }

    /// Of which epoch the target assignment is.
    pub struct ShareGroupTargetAssignmentMetadataValue(versions 0..=0, flexible 0..) {
        /// The group's epoch that it was made for.
        assignment_epoch: i32 [0..],
        /// When it was made, in milliseconds since 1970.
        assignment_timestamp: i64 [0.., tag 0],
    }

    /// The key of a member's target assignment.
    pub struct ShareGroupTargetAssignmentMemberKey(versions 0..=0) {
        /// The member's group.
        group_id: StrBytes [0..],
        /// Its id.
        member_id: StrBytes [0..],
    }

    /// A member's target assignment.
    pub struct ShareGroupTargetAssignmentMemberValue(versions 0..=0, flexible 0..) {
        /// By topic.
        topic_partitions: Vec<TargetPartitions> [0..],
    }

    /// The key of a member's current assignment.
    pub struct ShareGroupCurrentMemberAssignmentKey(versions 0..=0) {
        /// The member's group.
        group_id: StrBytes [0..],
        /// Its id.
        member_id: StrBytes [0..],
    }

    /// A member's current assignment.
    pub struct ShareGroupCurrentMemberAssignmentValue(versions 0..=0, flexible 0..) {
        /// The epoch that it has come to.
        member_epoch: i32 [0..],
        /// The one before.
        previous_member_epoch: i32 [0..],
        /// Always 0, stable: nobody waits for partitions that can be shared.
        state: i8 [0..],
        /// The assigned partitions.
        assigned_partitions: Vec<TargetPartitions> [0..],
    }

    /// Which share group's partitions.
    pub struct ShareGroupStatePartitionMetadataKey(versions 0..=0) {
        /// The group.
        group_id: StrBytes [0..],
    }

    /// The partitions whose deliveries to the group are kept in `__share_group_state`.
    pub struct ShareGroupStatePartitionMetadataValue(versions 0..=0, flexible 0..) {
        /// Those that are about to be.
        initializing_topics: Vec<SharedTopic> [0..],
        /// Those that are.
        initialized_topics: Vec<SharedTopic> [0..],
        /// Those that are to be forgotten.
        deleting_topics: Vec<ForgottenTopic> [0..],
    }

    /// Partitions of one topic.
    pub struct SharedTopic {
        /// The topic.
        topic_id: TopicId [0..],
        /// Its name.
        topic_name: StrBytes [0..],
        /// Its partitions.
        partitions: Vec<i32> [0..],
    }

    /// A topic that the group reads no more.
    pub struct ForgottenTopic {
        /// The topic.
        topic_id: TopicId [0..],
        /// Its name.
        topic_name: StrBytes [0..],
    }
}
