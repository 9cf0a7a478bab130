//! CreatePartitions.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use wire::ids::BrokerId;

use super::draft::{ApiError, Draft};
use super::duplicates::distinct;

/// The most partitions that one request may create, as in Kafka.
const PARTITIONS_MAX: i64 = 10_000;

/// Refuses a request whose partition counts add up to more than the limit.
pub(super) fn check_total(counts: impl Iterator<Item = i32>) -> Result<(), ApiError> {
    let total: i64 = counts.map(|count| i64::from(count.max(0))).sum();
    if total <= PARTITIONS_MAX {
        return Ok(());
    }
    let message = format!("one request may create {PARTITIONS_MAX} partitions, and this one has {total}");
    Err(ApiError::new(ResponseError::PolicyViolation, message))
}

/// Adds partitions. Each topic is changed atomically.
pub fn create_partitions(
    draft: &mut Draft<'_>,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let topics = distinct(request.topics, |topic| topic.name.clone());
    let added = topics.iter().filter(|(_, is_repeated)| !is_repeated).filter_map(|(wanted, _)| {
        let present = draft.image().topic(&wanted.name)?.partitions.len();
        Some(wanted.count.saturating_sub(i32::try_from(present).unwrap_or(i32::MAX)))
    });
    let within_limit = check_total(added);
    let results = topics.into_iter().map(|(topic, is_repeated)| {
        let created = within_limit.clone().and_then(|()| {
            if is_repeated {
                return Err(ApiError::repeated_topic());
            }
            draft.validate_only(request.validate_only, |draft| draft.attempt(|draft| create(draft, &topic)))
        });
        let result = CreatePartitionsTopicResult::default().with_name(topic.name);
        match created {
            Ok(()) => result,
            Err(refusal) => result.with_error_code(refusal.error.code()).with_error_message(refusal.text()),
        }
    });
    CreatePartitionsResponse::default().with_results(results.collect())
}

fn create(draft: &mut Draft<'_>, wanted: &CreatePartitionsTopic) -> Result<(), ApiError> {
    let name = &**wanted.name;
    let Some(topic) = draft.image().topic(name).cloned() else {
        return Err(ApiError::new(
            ResponseError::UnknownTopicOrPartition,
            format!("there is no topic {name}"),
        ));
    };

    let present = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let added = wanted.count.saturating_sub(present);
    if added < 1 {
        let message = format!("topic {name} has {present} partitions; their number can only grow");
        return Err(ApiError::new(ResponseError::InvalidPartitions, message));
    }

    let replicas = topic.partitions.get(&0).map_or(1, |partition| partition.replicas.len());
    let partitions = match &wanted.assignments {
        None => draft.place(added, replicas)?,
        Some(assignments) => {
            let chosen =
                assignments.iter().map(|chosen| chosen.broker_ids.iter().map(|id| BrokerId(id.0)).collect());
            let chosen: Vec<Vec<BrokerId>> = chosen.collect();
            chosen.iter().try_for_each(|replicas| draft.check_assignment(replicas))?;
            chosen.iter().try_for_each(|replicas| draft.check_cordons(replicas))?;
            let is_whole =
                i32::try_from(chosen.len()) == Ok(added) && chosen.iter().all(|one| one.len() == replicas);
            if !is_whole {
                let message = format!("{added} partitions are added, which need {replicas} replicas each");
                return Err(ApiError::new(ResponseError::InvalidReplicaAssignment, message));
            }
            chosen
        }
    };

    draft.charge_mutations(partitions.len())?;
    (present..)
        .zip(partitions)
        .try_for_each(|(index, replicas)| draft.add_partition(topic.id, index, replicas))
}
