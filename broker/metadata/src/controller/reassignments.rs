//! Partition reassignment (KIP-455).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, BrokerId as KafkaBrokerId,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName as KafkaTopicName,
};
use kafka_protocol::protocol::StrBytes;
use wire::ids::BrokerId;

use super::draft::{ApiError, Draft};
use super::partition::Election;
use crate::hold::{Holds, Movement};
use crate::image::{MetadataImage, PartitionImage};

/// Starts, changes or cancels reassignments.
pub fn alter_reassignments(
    draft: &mut Draft<'_>,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    if request.topics.is_empty() {
        return AlterPartitionReassignmentsResponse::default();
    }

    let may_resize = request.allow_replication_factor_change;
    let responses = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            let wanted =
                partition.replicas.map(|replicas| replicas.iter().map(|id| BrokerId(id.0)).collect());
            let index = partition.partition_index;
            let response = ReassignablePartitionResponse::default().with_partition_index(index);
            match reassign(draft, &topic.name, index, wanted, may_resize) {
                Ok(()) => response,
                Err(refusal) => {
                    response.with_error_code(refusal.error.code()).with_error_message(refusal.text())
                }
            }
        });
        let partitions = partitions.collect();
        ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions)
    });

    AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(may_resize)
        .with_responses(responses.collect())
}

fn reassign(
    draft: &mut Draft<'_>,
    topic: &str,
    index: i32,
    wanted: Option<Vec<BrokerId>>,
    may_resize: bool,
) -> Result<(), ApiError> {
    let found =
        draft.image().topic(topic).and_then(|topic| Some((topic.id, topic.partitions.get(&index)?.clone())));
    let (id, partition) = found.ok_or_else(|| {
        ApiError::new(
            ResponseError::UnknownTopicOrPartition,
            format!("there is no partition {topic}-{index}"),
        )
    })?;

    // The replicas from before any ongoing reassignment.
    let original = |broker: &BrokerId| !partition.adding.contains(broker);
    let original: Vec<BrokerId> = partition.replicas.iter().copied().filter(original).collect();
    let Some(wanted) = wanted else { return cancel(draft, id, index, &partition, original) };

    if draft.is_held(Movement::Reassignment) {
        let message = format!("reassignment is paused by {}", Holds::KEY);
        return Err(ApiError::new(ResponseError::PolicyViolation, message));
    }
    draft.check_assignment(&wanted)?;
    draft.check_cordons(&wanted)?;
    draft.check_replica_limits(&sorted_difference(&wanted, &partition.replicas))?;
    let factor = partition.replicas.iter().filter(|broker| !partition.removing.contains(broker)).count();
    if !may_resize && wanted.len() != factor {
        let message =
            format!("the request must not change the replication factor from {factor} to {}", wanted.len());
        return Err(ApiError::new(ResponseError::InvalidReplicationFactor, message));
    }

    let adding = sorted_difference(&wanted, &original);
    // List every current replica outside the new target as removing, even one that a superseded reassignment added.
    // It may be the only replica with all records, so it must stay until the new reassignment completes.
    let removing = sorted_difference(&partition.replicas, &wanted);
    let replicas = wanted.into_iter().chain(removing.iter().copied()).collect();
    draft.change_partition(id, index, Election::Needed, |partition| {
        partition.set_replicas(replicas);
        (partition.adding, partition.removing) = (adding, removing);
    });
    Ok(())
}

fn sorted_difference(brokers: &[BrokerId], without: &[BrokerId]) -> Vec<BrokerId> {
    let mut rest: Vec<_> = brokers.iter().copied().filter(|broker| !without.contains(broker)).collect();
    rest.sort_unstable();
    rest
}

/// Reverts to the original replicas. This fails if none of them is in the ISR, unless the topic allows
/// unclean elections.
fn cancel(
    draft: &mut Draft<'_>,
    id: wire::ids::TopicId,
    index: i32,
    partition: &PartitionImage,
    original: Vec<BrokerId>,
) -> Result<(), ApiError> {
    if !partition.is_reassigning() {
        return Err(ApiError::new(
            ResponseError::NoReassignmentInProgress,
            "the partition is not being reassigned",
        ));
    }
    if !partition.isr.iter().any(|broker| original.contains(broker)) && !draft.allows_unclean_election(id) {
        let message = "none of the replicas before the reassignment is in sync any more";
        return Err(ApiError::new(ResponseError::InvalidReplicaAssignment, message));
    }
    draft.change_partition(id, index, Election::Needed, |partition| {
        partition.isr.retain(|broker| original.contains(broker));
        partition.set_replicas(original);
        partition.adding.clear();
        partition.removing.clear();
    });
    Ok(())
}

/// Lists the ongoing reassignments of the requested partitions, or of all.
#[must_use]
pub fn list_reassignments(
    image: &MetadataImage,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let is_requested = |topic: &str, index: i32| match &request.topics {
        None => true,
        Some(topics) => {
            topics.iter().any(|named| **named.name == *topic && named.partition_indexes.contains(&index))
        }
    };
    let topics = image.topics().map(|topic| {
        let name = topic.name.as_str();
        let ongoing = topic
            .partitions
            .iter()
            .filter(|(index, partition)| partition.is_reassigning() && is_requested(name, **index));
        OngoingTopicReassignment::default()
            .with_name(KafkaTopicName(StrBytes::from_string(name.to_owned())))
            .with_partitions(ongoing.map(|(index, partition)| ongoing_partition(*index, partition)).collect())
    });
    let topics = topics.filter(|topic| !topic.partitions.is_empty()).collect();
    ListPartitionReassignmentsResponse::default().with_topics(topics)
}

fn ongoing_partition(index: i32, partition: &PartitionImage) -> OngoingPartitionReassignment {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| KafkaBrokerId(broker.0)).collect();
    OngoingPartitionReassignment::default()
        .with_partition_index(index)
        .with_replicas(ids(&partition.replicas))
        .with_adding_replicas(ids(&partition.adding))
        .with_removing_replicas(ids(&partition.removing))
}
