//! StreamsGroupDescribe.

use kafka_protocol::protocol::StrBytes;

use super::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo, TopologyDescription};
use crate::messages::{message, request};
use crate::records::schema::schema;

schema! {
    /// Describes streams groups.
    pub struct StreamsGroupDescribeRequest(versions 0..=1, flexible 0..) {
        /// The group ids.
        group_ids: Vec<StrBytes> [0..],
        /// Whether to report the caller's permissions.
        include_authorized_operations: bool [0..],
        /// Whether to report the stored topology description.
        include_topology_description: bool [1..],
    }

    /// The response to a [`StreamsGroupDescribeRequest`].
    pub struct StreamsGroupDescribeResponse(versions 0..=1, flexible 0..) {
        /// The quota throttle time.
        throttle_time_ms: i32 [0..],
        /// The groups.
        groups: Vec<DescribedGroup> [0..],
    }

    /// One streams group.
    pub struct DescribedGroup {
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The cause of the error.
        error_message: Option<StrBytes> [0..],
        /// The group id.
        group_id: StrBytes [0..],
        /// The name of the group's state.
        group_state: StrBytes [0..],
        /// The group epoch.
        group_epoch: i32 [0..],
        /// The epoch of the target assignment.
        assignment_epoch: i32 [0..],
        /// The topology.
        topology: Option<DescribedTopology> [0..],
        /// The members.
        members: Vec<DescribedMember> [0..],
        /// The caller's permissions, as bits.
        authorized_operations: i32 [0..] = i32::MIN,
        /// The stored topology description.
        topology_description: Option<TopologyDescription> [1..],
        /// 0 if the description was not requested, 1 if none is stored, 2 on an error, 3 if it is included.
        topology_description_status: i8 [1..],
        /// The task assignor.
        assignor_name: Option<StrBytes> [1..],
    }

    /// A group's topology.
    pub struct DescribedTopology {
        /// The topology epoch.
        epoch: i32 [0..],
        /// The subtopologies.
        subtopologies: Option<Vec<DescribedSubtopology>> [0..],
    }

    /// A part of a topology.
    pub struct DescribedSubtopology {
        /// The subtopology id.
        subtopology_id: StrBytes [0..],
        /// The source topics that the subtopology reads.
        source_topics: Vec<StrBytes> [0..],
        /// The repartition topics that the subtopology writes.
        repartition_sink_topics: Vec<StrBytes> [0..],
        /// The changelog topics of the subtopology's state stores.
        state_changelog_topics: Vec<TopicInfo> [0..],
        /// The repartition topics that the subtopology reads.
        repartition_source_topics: Vec<TopicInfo> [0..],
    }

    /// One member.
    pub struct DescribedMember {
        /// The member id.
        member_id: StrBytes [0..],
        /// The member epoch.
        member_epoch: i32 [0..],
        /// `group.instance.id`
        instance_id: Option<StrBytes> [0..],
        /// `client.rack`
        rack_id: Option<StrBytes> [0..],
        /// `client.id`
        client_id: StrBytes [0..],
        /// The client's address.
        client_host: StrBytes [0..],
        /// The epoch of the member's topology.
        topology_epoch: i32 [0..],
        /// The process id of the Streams instance that runs the member.
        process_id: StrBytes [0..],
        /// `application.server`
        user_endpoint: Option<Endpoint> [0..],
        /// `client.tag.*`
        client_tags: Vec<KeyValue> [0..],
        /// The changelog offsets that the member reported for its tasks.
        task_offsets: Vec<TaskOffset> [0..],
        /// The changelog end offsets that the member reported for its tasks.
        task_end_offsets: Vec<TaskOffset> [0..],
        /// The current assignment.
        assignment: Assignment [0..],
        /// The target assignment.
        target_assignment: Assignment [0..],
        /// Whether the member uses the classic protocol.
        is_classic: bool [0..],
    }

    /// A member's tasks by role. It is also the value of a target assignment record.
    pub struct Assignment(versions 0..=0, flexible 0..) {
        /// The tasks that process records.
        active_tasks: Vec<TaskIds> [0..],
        /// The tasks that keep a replica of the state.
        standby_tasks: Vec<TaskIds> [0..],
        /// The tasks that restore state before they become active.
        warmup_tasks: Vec<TaskIds> [0..],
    }
}

request!(StreamsGroupDescribeRequest, api 89 => StreamsGroupDescribeResponse);
message!(StreamsGroupDescribeResponse, header 0);
