//! The checks of a StreamsGroupHeartbeat that need no state.

use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicName;
use wire::messages::streams::{StreamsGroupHeartbeatRequest, Subtopology, TaskIds, Topology};

use super::state::{JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use super::status::{StreamsError, summarize};
use super::topology::{inputs, internal_topics};
use crate::group::is_blank;

/// The maximum length of a subtopology id, which is repeated in every task. Kafka Streams uses short numeric ids.
const SUBTOPOLOGY_ID_BYTES_MAX: usize = 255;

/// The maximum number of topic references in a topology. It is limited because every reference is looked up again
/// whenever the cluster metadata changes.
const TOPIC_REFERENCES_MAX: usize = 20_000;

const KAFKA_INTERNAL_TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];

/// Runs the stateless checks on a StreamsGroupHeartbeat, before it is routed to its coordinator.
///
/// # Errors
/// Returns the error that Kafka gives for the first check that fails.
pub fn check_streams_heartbeat(request: &StreamsGroupHeartbeatRequest) -> Result<(), StreamsError> {
    request.topology.as_ref().map_or(Ok(()), check_topics)?;
    if let Some(fault) = fault(request) {
        return Err(StreamsError::invalid_request(fault));
    }
    request.topology.as_ref().map_or(Ok(()), check_structure)
}

fn fault(request: &StreamsGroupHeartbeatRequest) -> Option<&'static str> {
    let joins = request.member_epoch == JOIN_EPOCH;
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let is_empty = |list: &&Option<Vec<TaskIds>>| list.as_ref().is_some_and(Vec::is_empty);
    let mut subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let owned = lists.into_iter().flatten().flatten().map(|ids| &ids.subtopology_id);
    let reported = [&request.task_offsets, &request.task_end_offsets].into_iter().flatten().flatten();
    let mut ids = owned.chain(reported.map(|offset| &offset.subtopology_id));

    let faults = [
        (
            subtopologies.any(|sub| !sub.source_topic_regex.is_empty()),
            "Regular expressions for source topics are not supported yet.",
        ),
        (is_blank(Some(&request.member_id)), "MemberId can't be empty."),
        (is_blank(Some(&request.group_id)), "GroupId can't be empty."),
        (is_blank(request.instance_id.as_ref()), "InstanceId can't be empty."),
        (is_blank(request.rack_id.as_ref()), "RackId can't be empty."),
        (
            joins && request.rebalance_timeout_ms == -1,
            "RebalanceTimeoutMs must be provided in first request.",
        ),
        (joins && !lists.iter().all(is_empty), "The lists of tasks must be empty when (re-)joining."),
        (joins && request.topology.is_none(), "Topology must be non-null when (re-)joining."),
        (
            request.member_epoch == STATIC_LEAVE_EPOCH && request.instance_id.is_none(),
            "InstanceId can't be null.",
        ),
        (request.member_epoch < STATIC_LEAVE_EPOCH, "MemberEpoch must be greater than or equal to -2."),
        (
            lists.iter().any(|list| list.is_some() != request.active_tasks.is_some()),
            "If one task-type is non-null, all must be non-null.",
        ),
        (!joins && request.topology.is_some(), "Topology can only be provided when (re-)joining."),
        (ids.any(|id| id.len() > SUBTOPOLOGY_ID_BYTES_MAX), "A subtopology id is longer than 255 bytes."),
    ];
    faults.into_iter().find_map(|(applies, fault)| applies.then_some(fault))
}

fn topics(sub: &Subtopology) -> impl Iterator<Item = &StrBytes> {
    let internal = internal_topics(sub).map(|topic| &topic.name);
    sub.source_topics.iter().chain(&sub.repartition_sink_topics).chain(internal)
}

fn check_topics(topology: &Topology) -> Result<(), StreamsError> {
    let names = || topology.subtopologies.iter().flat_map(topics).map(StrBytes::as_str);
    let prohibited: BTreeSet<_> = names().filter(|name| KAFKA_INTERNAL_TOPICS.contains(name)).collect();
    let invalid: BTreeSet<_> = names().filter(|name| !TopicName::is_valid(name)).collect();
    let fault = if !prohibited.is_empty() {
        format!("A topology cannot use Kafka's internal topics: {}.", summarize(prohibited))
    } else if !invalid.is_empty() {
        format!("These are not valid topic names: {}.", summarize(invalid))
    } else if names().count() > TOPIC_REFERENCES_MAX {
        format!("The topology names topics more than {TOPIC_REFERENCES_MAX} times.")
    } else {
        return Ok(());
    };
    Err(StreamsError::invalid_topology(fault))
}

fn check_structure(topology: &Topology) -> Result<(), StreamsError> {
    let mut ids = BTreeSet::new();
    for sub in &topology.subtopologies {
        let fault =
            if ids.insert(&sub.subtopology_id) { subtopology_fault(sub) } else { Some("occurs twice") };
        if let Some(fault) = fault {
            let id = sub.subtopology_id.as_str();
            return Err(StreamsError::invalid_topology(format!("Subtopology {id:.255} {fault}.")));
        }
    }
    Ok(())
}

fn subtopology_fault(sub: &Subtopology) -> Option<&'static str> {
    let are_indexes = |indexes: &[i16], length: usize| {
        indexes.len() <= length && indexes.iter().all(|at| usize::try_from(*at).is_ok_and(|at| at < length))
    };
    let are_groups_valid = sub.copartition_groups.iter().all(|group| {
        are_indexes(&group.source_topics, sub.source_topics.len())
            && are_indexes(&group.repartition_source_topics, sub.repartition_source_topics.len())
    });
    if sub.subtopology_id.len() > SUBTOPOLOGY_ID_BYTES_MAX {
        Some("has an id of more than 255 bytes")
    } else if sub.state_changelog_topics.iter().any(|topic| topic.partitions != 0) {
        Some("has a changelog topic with a partition count, which must be undefined")
    } else if sub.repartition_source_topics.iter().any(|topic| topic.partitions < 0) {
        Some("has a repartition topic with a negative partition count")
    } else if inputs(sub).next().is_none() {
        Some("has no source topics")
    } else if !are_groups_valid {
        Some("has a copartition group that refers to no topic")
    } else {
        None
    }
}
