//! Topics that are created and deleted.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    TopicName as KafkaTopicName,
};
use kafka_protocol::protocol::StrBytes;
use wire::ids::{BrokerId, TopicId, TopicName};
use wire::records::metadata::{ConfigRecord, RemoveTopicRecord, TopicRecord};

use super::adoption::Adoption;
use super::draft::{ApiError, Draft};
use super::min_isr::MIN_ISR;
use crate::image::ConfigResource;

/// Kafka's number of a config that is set for the topic itself.
const FROM_TOPIC: i8 = 1;
/// The longest name that still leaves room for the partition in its directory's name.
const NAME_BYTES_MAX: usize = 249;

/// Creates topics, each wholly or not at all.
pub fn create_topics(draft: &mut Draft<'_>, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let validate_only = request.validate_only;
    let topics = request.topics.into_iter().map(|topic| {
        let name = topic.name.clone();
        let created = draft.validate_only(validate_only, |draft| draft.attempt(|draft| create(draft, topic)));
        created
            .unwrap_or_else(|refusal| {
                CreatableTopicResult::default()
                    .with_error_code(refusal.error.code())
                    .with_error_message(refusal.text())
                    .with_num_partitions(-1)
                    .with_replication_factor(-1)
            })
            .with_name(name)
    });
    CreateTopicsResponse::default().with_topics(topics.collect())
}

fn create(draft: &mut Draft<'_>, topic: CreatableTopic) -> Result<CreatableTopicResult, ApiError> {
    if let Some(adoption) = Adoption::of(&topic) {
        return adoption.apply(draft, &topic);
    }
    let name = TopicName::from(&*topic.name.0);
    check_name(draft, name.as_str())?;
    let partitions =
        if topic.assignments.is_empty() { placed(draft, &topic)? } else { assigned(draft, &topic)? };
    let topic_id = TopicId::random();
    draft.push(TopicRecord { name: name.clone(), topic_id });
    let replication_factor =
        partitions.first().map_or(-1, |replicas| i16::try_from(replicas.len()).unwrap_or(i16::MAX));
    let num_partitions = i32::try_from(partitions.len()).unwrap_or(i32::MAX);
    for (index, replicas) in (0..).zip(partitions) {
        draft.add_partition(topic_id, index, replicas)?;
    }
    let resource = ConfigResource::Topic(name);
    let configs = topic.configs.into_iter().map(|config| {
        let Some(value) = config.value.clone() else {
            return Err(ApiError::new(ResponseError::InvalidConfig, format!("{} has no value", config.name)));
        };
        draft.set_config(&resource, &config.name, Some(value.to_string()))?;
        Ok(CreatableTopicConfigs::default()
            .with_name(config.name)
            .with_value(config.value)
            .with_config_source(FROM_TOPIC))
    });
    let configs = configs.collect::<Result<Vec<_>, ApiError>>()?;
    Ok(CreatableTopicResult::default()
        .with_topic_id(topic_id.0)
        .with_num_partitions(num_partitions)
        .with_replication_factor(replication_factor)
        .with_configs(Some(configs)))
}

pub(super) fn check_name(draft: &Draft<'_>, name: &str) -> Result<(), ApiError> {
    if !TopicName::is_valid(name) {
        let message = format!(
            "`{name}` is not a valid topic name: use up to {NAME_BYTES_MAX} of a-z, A-Z, 0-9, `.`, \
                     `_` and `-`"
        );
        return Err(ApiError::new(ResponseError::InvalidTopicException, message));
    }
    if draft.image().topic(name).is_some() {
        return Err(ApiError::new(ResponseError::TopicAlreadyExists, format!("topic {name} exists already")));
    }
    // Metrics are named with `_` for `.`, so that two such topics would share theirs.
    let collides = |other: &str| other.replace('.', "_") == name.replace('.', "_");
    let has_either = name.contains(['.', '_']);
    match draft.image().topics().find(|other| has_either && collides(other.name.as_str())) {
        Some(other) => {
            let message = format!("topic {name} differs from {} only by `.` and `_`", other.name);
            Err(ApiError::new(ResponseError::InvalidTopicException, message))
        }
        None => Ok(()),
    }
}

/// Replicas of the controller's choice.
fn placed(draft: &Draft<'_>, topic: &CreatableTopic) -> Result<Vec<Vec<BrokerId>>, ApiError> {
    let (partitions, replicas) = draft.rules.topic_size();
    let partitions = if topic.num_partitions == -1 { partitions } else { topic.num_partitions };
    let replicas = if topic.replication_factor == -1 { replicas } else { topic.replication_factor };
    if partitions < 1 {
        return Err(ApiError::new(ResponseError::InvalidPartitions, "a topic needs a partition"));
    }
    draft.place(partitions, usize::try_from(replicas).unwrap_or_default())
}

/// Replicas that the request names for each partition.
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
        if partitions.first().is_some_and(|first| first.len() != replicas.len()) {
            return refused("every partition needs the same number of replicas");
        }
        partitions.push(replicas);
    }
    Ok(partitions)
}

/// Deletes topics, whatever state their replicas are in: each broker carries it out as soon as it can.
pub fn delete_topics(draft: &mut Draft<'_>, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    // Until version 5 topics are named in a list of their own.
    let names = request.topic_names.into_iter().map(|name| DeleteTopicState::default().with_name(Some(name)));
    let responses = request.topics.into_iter().chain(names).map(|topic| match delete(draft, &topic) {
        Ok((name, id)) => {
            let name = KafkaTopicName(StrBytes::from_string(name.to_string()));
            DeletableTopicResult::default().with_name(Some(name)).with_topic_id(id.0)
        }
        Err(refusal) => DeletableTopicResult::default()
            .with_name(topic.name)
            .with_topic_id(topic.topic_id)
            .with_error_code(refusal.error.code())
            .with_error_message(refusal.text()),
    });
    DeleteTopicsResponse::default().with_responses(responses.collect())
}

fn delete(draft: &mut Draft<'_>, topic: &DeleteTopicState) -> Result<(TopicName, TopicId), ApiError> {
    let allowed = draft.rules.default(&ConfigResource::Broker(None), "delete.topic.enable");
    if allowed.is_some_and(|allowed| allowed.trim().eq_ignore_ascii_case("false")) {
        return Err(ApiError::new(ResponseError::TopicDeletionDisabled, "delete.topic.enable is false"));
    }
    let found = match &topic.name {
        Some(name) => draft.image().topic(name),
        None => draft.image().topic_by_id(TopicId(topic.topic_id)),
    };
    let found = found.map(|found| (found.name.clone(), found.id));
    let (name, topic_id) = found.ok_or_else(|| match &topic.name {
        Some(name) => {
            ApiError::new(ResponseError::UnknownTopicOrPartition, format!("there is no topic {}", **name))
        }
        None => ApiError::new(ResponseError::UnknownTopicId, "there is no topic with this id"),
    })?;
    draft.push(RemoveTopicRecord { topic_id });
    Ok((name, topic_id))
}

impl Draft<'_> {
    /// Sets or removes a config, if the resource takes it.
    pub(super) fn set_config(
        &mut self,
        resource: &ConfigResource,
        key: &str,
        value: Option<String>,
    ) -> Result<(), ApiError> {
        if let Some(value) = &value {
            let checked = self.rules.check(resource, key, value);
            checked.map_err(|allowed| ApiError::new(ResponseError::InvalidConfig, allowed))?;
        }
        // Leaders and the controller must read the same number, whether or not they trim it.
        let value = value.map(|value| if key == MIN_ISR { value.trim().to_owned() } else { value });
        if self.image().config(resource, key) != value.as_deref() {
            let (resource_type, resource_name) = (resource.kind(), resource.name());
            self.push(ConfigRecord { resource_type, resource_name, name: key.to_owned(), value });
        }
        Ok(())
    }
}
