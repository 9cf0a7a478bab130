//! StreamsGroupHeartbeat.

use kafka_protocol::protocol::StrBytes;

use super::{Endpoint, KeyValue, TaskIds, TaskOffset, Topology};
use crate::messages::{message, request};
use crate::records::schema::schema;

schema! {
    /// Joins, stays in or leaves a streams group. A null field is unchanged since the last heartbeat.
    pub struct StreamsGroupHeartbeatRequest(versions 0..=1, flexible 0..) {
        /// The group id, which is the `application.id`.
        group_id: StrBytes [0..],
        /// The id that the member has chosen.
        member_id: StrBytes [0..],
        /// The member epoch; 0 to join, -1 to leave, -2 for a static member that will return.
        member_epoch: i32 [0..],
        /// The version of the endpoint information that the member has.
        endpoint_information_epoch: i32 [0..],
        /// `group.instance.id`
        instance_id: Option<StrBytes> [0..],
        /// `client.rack`
        rack_id: Option<StrBytes> [0..],
        /// The time that the member has to revoke tasks; -1 if unchanged.
        rebalance_timeout_ms: i32 [0..] = -1,
        /// The topology, when joining.
        topology: Option<Topology> [0..],
        /// The active tasks that the member owns.
        active_tasks: Option<Vec<TaskIds>> [0..],
        /// The standby tasks that the member owns.
        standby_tasks: Option<Vec<TaskIds>> [0..],
        /// The warm-up tasks that the member owns.
        warmup_tasks: Option<Vec<TaskIds>> [0..],
        /// The process id of the Streams instance that runs the member.
        process_id: Option<StrBytes> [0..],
        /// `application.server`
        user_endpoint: Option<Endpoint> [0..],
        /// `client.tag.*`
        client_tags: Option<Vec<KeyValue>> [0..],
        /// The changelog offsets of the member's tasks.
        task_offsets: Option<Vec<TaskOffset>> [0..],
        /// The changelog end offsets of the member's tasks.
        task_end_offsets: Option<Vec<TaskOffset>> [0..],
        /// Whether the member requests that all members of the application shut down.
        shutdown_application: bool [0..],
    }

    /// The response to a [`StreamsGroupHeartbeatRequest`].
    pub struct StreamsGroupHeartbeatResponse(versions 0..=1, flexible 0..) {
        /// The quota throttle time.
        throttle_time_ms: i32 [0..],
        /// The error code, or 0.
        error_code: i16 [0..],
        /// The cause of the error.
        error_message: Option<StrBytes> [0..],
        /// The member id.
        member_id: StrBytes [0..],
        /// The member epoch.
        member_epoch: i32 [0..],
        /// The interval between heartbeats.
        heartbeat_interval_ms: i32 [0..],
        /// Unused.
        acceptable_recovery_lag_legacy: i32 [0..=0],
        /// The interval between reports of task offsets.
        task_offset_interval_ms: i32 [0..],
        /// The lag up to which a task's state counts as caught up.
        acceptable_recovery_lag: i64 [1..] = -1,
        /// Group conditions to report to the member, such as missing source topics.
        status: Option<Vec<Status>> [0..] = Some(Vec::new()),
        /// The assigned active tasks; null if the assignment is unchanged.
        active_tasks: Option<Vec<TaskIds>> [0..],
        /// The assigned standby tasks.
        standby_tasks: Option<Vec<TaskIds>> [0..],
        /// The assigned warm-up tasks.
        warmup_tasks: Option<Vec<TaskIds>> [0..],
        /// Whether the member is to send its topology description.
        topology_description_required: bool [1..],
        /// The version of the endpoint information.
        endpoint_information_epoch: i32 [0..],
        /// The partitions served by each interactive query endpoint; null if the member's copy is current.
        partitions_by_user_endpoint: Option<Vec<EndpointToPartitions>> [0..],
    }

    /// A condition of the group that is not an error.
    pub struct Status {
        /// The status code.
        status_code: i8 [0..],
        /// The explanation.
        status_detail: StrBytes [0..],
    }

    /// The input partitions whose state can be queried at a member's endpoint.
    pub struct EndpointToPartitions {
        /// The endpoint.
        user_endpoint: Endpoint [0..],
        /// The partitions of the member's active tasks.
        active_partitions: Vec<TopicPartitions> [0..],
        /// The partitions of the member's standby and warm-up tasks.
        standby_partitions: Vec<TopicPartitions> [0..],
    }

    /// Partitions of one topic.
    pub struct TopicPartitions {
        /// The topic name.
        topic: StrBytes [0..],
        /// The partition indexes.
        partitions: Vec<i32> [0..],
    }
}

request!(StreamsGroupHeartbeatRequest, api 88 => StreamsGroupHeartbeatResponse);
message!(StreamsGroupHeartbeatResponse, header 0);
