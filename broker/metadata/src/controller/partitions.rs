//! Topics that get more partitions.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use wire::ids::BrokerId;

use super::draft::{ApiError, Draft};

/// Adds partitions to topics, to each wholly or not at all.
pub fn create_partitions(
    draft: &mut Draft<'_>,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let validate_only = request.validate_only;
    let results = request.topics.into_iter().map(|topic| {
        let created =
            draft.validate_only(validate_only, |draft| draft.attempt(|draft| create(draft, &topic)));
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
            let is_whole =
                i32::try_from(chosen.len()) == Ok(added) && chosen.iter().all(|one| one.len() == replicas);
            if !is_whole {
                let message = format!("{added} partitions are added, which need {replicas} replicas each");
                return Err(ApiError::new(ResponseError::InvalidReplicaAssignment, message));
            }
            chosen
        }
    };
    (present..)
        .zip(partitions)
        .try_for_each(|(index, replicas)| draft.add_partition(topic.id, index, replicas))
}
