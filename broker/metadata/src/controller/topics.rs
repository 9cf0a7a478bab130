//! CreateTopics.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::{BrokerId, TopicId, TopicName};
use wire::records::metadata::TopicRecord;

use super::adoption::Adoption;
use super::draft::{ApiError, Draft};
use super::duplicates::distinct;
use super::partitions::check_total;
use super::topic_names::check_name;
use crate::image::ConfigResource;

/// Creates topics, each atomically.
pub fn create_topics(draft: &mut Draft<'_>, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let topics = distinct(request.topics, |topic| topic.name.clone());
    // Exempt topics that are being re-registered from logs already on disk (see `Adoption`) from the partition limit.
    // They list every partition, so the request size already bounds their cost.
    let counted = topics.iter().filter(|(topic, is_repeated)| !is_repeated && Adoption::of(topic).is_none());
    let within_limit = check_total(counted.map(|(topic, _)| partition_count(draft, topic)));
    let results = topics.into_iter().map(|(topic, is_repeated)| {
        let created = within_limit.clone().and_then(|()| {
            if is_repeated {
                return Err(ApiError::repeated_topic());
            }
            draft.validate_only(request.validate_only, |draft| draft.attempt(|draft| create(draft, &topic)))
        });
        let failure = |refusal: ApiError| {
            CreatableTopicResult::default()
                .with_error_code(refusal.error.code())
                .with_error_message(refusal.text())
                .with_num_partitions(-1)
                .with_replication_factor(-1)
        };
        created.unwrap_or_else(failure).with_name(topic.name)
    });
    CreateTopicsResponse::default().with_topics(results.collect())
}

fn partition_count(draft: &Draft<'_>, topic: &CreatableTopic) -> i32 {
    match (topic.assignments.len(), topic.num_partitions) {
        (0, -1) => draft.rules.topic_size().0,
        (0, count) => count,
        (assigned, _) => i32::try_from(assigned).unwrap_or(i32::MAX),
    }
}

fn create(draft: &mut Draft<'_>, topic: &CreatableTopic) -> Result<CreatableTopicResult, ApiError> {
    if let Some(adoption) = Adoption::of(topic) {
        return adoption.apply(draft, topic);
    }

    let name = TopicName::from(&*topic.name.0);
    check_name(draft, name.as_str())?;

    let topic_id = TopicId::random();
    let partitions = if topic.assignments.is_empty() { placed(draft, topic) } else { assigned(draft, topic) };
    draft.push(TopicRecord { name: name.clone(), topic_id });
    // Apply the configs first: Kafka reports an invalid config before an invalid partition count or assignment.
    configure(draft, &ConfigResource::Topic(name.clone()), topic)?;

    let partitions = partitions?;
    draft.charge_mutations(partitions.len())?;
    let replication_factor =
        partitions.first().map_or(-1, |replicas| i16::try_from(replicas.len()).unwrap_or(i16::MAX));
    let num_partitions = i32::try_from(partitions.len()).unwrap_or(i32::MAX);
    for (index, replicas) in (0..).zip(partitions) {
        draft.add_partition(topic_id, index, replicas)?;
    }

    let configs =
        draft.rules.effective_topic_configs(draft.image(), name.as_str()).into_iter().map(|config| {
            CreatableTopicConfigs::default()
                .with_name(StrBytes::from_string(config.name))
                .with_value(config.value.map(StrBytes::from_string))
                .with_config_source(config.source)
        });
    Ok(CreatableTopicResult::default()
        .with_error_message(None)
        .with_topic_id(topic_id.0)
        .with_num_partitions(num_partitions)
        .with_replication_factor(replication_factor)
        .with_configs(Some(configs.collect())))
}

fn configure(
    draft: &mut Draft<'_>,
    resource: &ConfigResource,
    topic: &CreatableTopic,
) -> Result<(), ApiError> {
    for config in &topic.configs {
        let missing =
            || ApiError::new(ResponseError::InvalidConfig, format!("{} has no value", config.name.as_str()));
        draft.set_config(
            resource,
            &config.name,
            Some(config.value.as_ref().ok_or_else(missing)?.to_string()),
        )?;
    }
    let keys: Vec<&str> = topic.configs.iter().map(|config| config.name.as_str()).collect();
    draft.rules.check_together(draft.image(), resource, &keys)
}

/// Places the replicas automatically.
fn placed(draft: &Draft<'_>, topic: &CreatableTopic) -> Result<Vec<Vec<BrokerId>>, ApiError> {
    let partitions = partition_count(draft, topic);
    let replicas =
        if topic.replication_factor == -1 { draft.rules.topic_size().1 } else { topic.replication_factor };
    if replicas < 1 {
        let message = "the replication factor must be at least 1, or -1 for the default";
        return Err(ApiError::new(ResponseError::InvalidReplicationFactor, message));
    }
    if partitions < 1 {
        return Err(ApiError::new(ResponseError::InvalidPartitions, "a topic needs a partition"));
    }
    draft.place(partitions, usize::try_from(replicas).unwrap_or_default())
}

/// Validates and returns the request's manual assignment.
fn assigned(draft: &Draft<'_>, topic: &CreatableTopic) -> Result<Vec<Vec<BrokerId>>, ApiError> {
    let refused = |message: &str| Err(ApiError::new(ResponseError::InvalidReplicaAssignment, message));
    if topic.num_partitions != -1 || topic.replication_factor != -1 {
        let message = "the partition count and replication factor cannot be combined with an assignment";
        return Err(ApiError::new(ResponseError::InvalidRequest, message));
    }
    let mut assignments: Vec<_> = topic.assignments.iter().collect();
    assignments.sort_unstable_by_key(|assignment| assignment.partition_index);
    let mut partitions: Vec<Vec<BrokerId>> = Vec::with_capacity(assignments.len());
    for (index, assignment) in (0..).zip(assignments) {
        if assignment.partition_index != index {
            return refused("partitions are numbered from 0 without a gap");
        }
        let replicas: Vec<_> = assignment.broker_ids.iter().map(|broker| BrokerId(broker.0)).collect();
        draft.check_assignment(&replicas)?;
        draft.check_cordons(&replicas)?;
        if partitions.first().is_some_and(|first| first.len() != replicas.len()) {
            return refused("every partition needs the same number of replicas");
        }
        partitions.push(replicas);
    }
    Ok(partitions)
}
