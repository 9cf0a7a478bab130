//! The streams group records of `__consumer_offsets` (KIP-1071).

use kafka_protocol::protocol::StrBytes;

use super::coordinator::coordinator_records;
use super::schema::schema;
use crate::messages::streams::{Assignment, Endpoint, KeyValue, Topology};

coordinator_records! {
    /// A record of a streams group. A `None` value is a tombstone.
    pub enum StreamsGroupRecord {
        17 => Metadata(GroupKey, MetadataValue),
        19 => MemberMetadata(MemberKey, MemberMetadataValue),
        20 => TargetAssignmentMetadata(GroupKey, TargetAssignmentMetadataValue),
        21 => TargetAssignment(MemberKey, Assignment),
        22 => CurrentAssignment(MemberKey, CurrentAssignmentValue),
        23 => Topology(GroupKey, Topology),
    }
}

impl StreamsGroupRecord {
    /// The group that the record belongs to.
    #[must_use]
    pub fn group_id(&self) -> &StrBytes {
        match self {
            Self::Metadata(key, _) | Self::TargetAssignmentMetadata(key, _) | Self::Topology(key, _) => {
                &key.group_id
            }
            Self::MemberMetadata(key, _)
            | Self::TargetAssignment(key, _)
            | Self::CurrentAssignment(key, _) => &key.group_id,
        }
    }
}

schema! {
    /// The key of a record about the whole group.
    pub struct GroupKey(versions 0..=0) {
        /// The group id.
        group_id: StrBytes [0..],
    }

    /// The key of a record about one member.
    pub struct MemberKey(versions 0..=0) {
        /// The group id.
        group_id: StrBytes [0..],
        /// The member id.
        member_id: StrBytes [0..],
    }

    /// A streams group's epoch, and the metadata as of the last epoch bump.
    pub struct MetadataValue(versions 0..=0, flexible 0..) {
        /// The group epoch.
        epoch: i32 [0..],
        /// The hash of the topology's topics.
        metadata_hash: i64 [0..],
        /// The topology epoch if all its topics exist with the right partition counts, or else -1.
        validated_topology_epoch: i32 [0.., tag 0] = -1,
        /// The assignor's configs.
        last_assignment_configs: Option<Vec<KeyValue>> [0.., tag 1] = Some(Vec::new()),
        /// The topology epoch last stored by Kafka's topology description plugin (KIP-1331).
        stored_description_topology_epoch: i32 [0.., tag 2] = -1,
        /// The topology epoch last rejected by Kafka's topology description plugin (KIP-1331).
        failed_description_topology_epoch: i32 [0.., tag 3] = -1,
    }

    /// A member's metadata.
    pub struct MemberMetadataValue(versions 0..=0, flexible 0..) {
        /// `group.instance.id`
        instance_id: Option<StrBytes> [0..],
        /// `client.rack`
        rack_id: Option<StrBytes> [0..],
        /// `client.id`
        client_id: StrBytes [0..],
        /// The client's address.
        client_host: StrBytes [0..],
        /// The time that the member has to revoke tasks.
        rebalance_timeout_ms: i32 [0..] = -1,
        /// The epoch of the member's topology.
        topology_epoch: i32 [0..],
        /// The id of the Kafka Streams process in which the member runs.
        process_id: StrBytes [0..],
        /// `application.server`
        user_endpoint: Option<Endpoint> [0..],
        /// `client.tag.*`
        client_tags: Vec<KeyValue> [0..],
    }

    /// The epoch of the target assignment.
    pub struct TargetAssignmentMetadataValue(versions 0..=0, flexible 0..) {
        /// The group epoch for which the assignment was computed.
        assignment_epoch: i32 [0..],
        /// When the assignment was computed, in milliseconds since 1970.
        assignment_timestamp: i64 [0.., tag 0],
    }

    /// A member's current assignment.
    pub struct CurrentAssignmentValue(versions 0..=0, flexible 0..) {
        /// The member epoch.
        member_epoch: i32 [0..],
        /// The previous member epoch.
        previous_member_epoch: i32 [0..],
        /// The member's state: 1 when stable, 2 while it revokes tasks, 3 while it waits for other members to
        /// revoke.
        state: i8 [0..],
        /// The assigned active tasks.
        active_tasks: Vec<CurrentTasks> [0..],
        /// The assigned standby tasks.
        standby_tasks: Vec<CurrentTasks> [0..],
        /// The assigned warm-up tasks.
        warmup_tasks: Vec<CurrentTasks> [0..],
        /// The active tasks to revoke.
        active_tasks_pending_revocation: Vec<CurrentTasks> [0..],
        /// The standby tasks to revoke.
        standby_tasks_pending_revocation: Vec<CurrentTasks> [0..],
        /// The warm-up tasks to revoke.
        warmup_tasks_pending_revocation: Vec<CurrentTasks> [0..],
    }

    /// Tasks of one subtopology that a member owns.
    pub struct CurrentTasks {
        /// The subtopology id.
        subtopology_id: StrBytes [0..],
        /// The input partition of each task.
        partitions: Vec<i32> [0..],
        /// The epoch in which each active task was assigned.
        assignment_epochs: Option<Vec<i32>> [0.., tag 0] = Some(Vec::new()),
    }
}
