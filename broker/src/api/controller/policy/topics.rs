//! Authorization of CreateTopics, CreatePartitions and DeleteTopics.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::*;
use metadata::controller::Adoption;
use security::acl::Operation::{Alter, Delete, Describe, DescribeConfigs};
use security::acl::Resource;
use wire::ids::TopicId;

use super::ControllerPolicy;
use crate::api::policy::Access;
use crate::api::policy::refusal::{append, extract, message};
use crate::network::Screening;

impl ControllerPolicy for CreateTopicsRequest {
    fn screen(&mut self, access: &Access) -> Screening<CreateTopicsResponse> {
        let refused = extract(
            &mut self.topics,
            |topic| check_creation(access, topic),
            |topic, error| {
                CreatableTopicResult::default()
                    .with_name(topic.name.clone())
                    .with_error_code(error.code())
                    .with_error_message(message(error))
            },
        );
        let access = access.clone();
        Screening::amend(move |response: &mut CreateTopicsResponse| {
            for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
                if !access.allows_quietly(DescribeConfigs, Resource::topic(&topic.name)) {
                    topic.topic_config_error_code = ResponseError::TopicAuthorizationFailed.code();
                    (topic.num_partitions, topic.replication_factor, topic.configs) =
                        (-1, -1, Some(Vec::new()));
                }
            }
            response.topics.extend(refused);
        })
    }
}

fn check_creation(access: &Access, topic: &CreatableTopic) -> Result<(), ResponseError> {
    // A request may specify the topic id in order to adopt stray logs: logs on the brokers' disks that belong to no
    // current topic. That would expose their records under a name of the client's choice, so also require Alter on
    // the cluster.
    if Adoption::of(topic).is_some() {
        access.check(Alter, Resource::CLUSTER)?;
    }
    access.may_create(&topic.name).then_some(()).ok_or(ResponseError::TopicAuthorizationFailed)
}

impl ControllerPolicy for CreatePartitionsRequest {
    fn screen(&mut self, access: &Access) -> Screening<CreatePartitionsResponse> {
        let refused = extract(
            &mut self.topics,
            |topic| access.check(Alter, Resource::topic(&topic.name)),
            |topic, error| {
                CreatePartitionsTopicResult::default()
                    .with_name(topic.name.clone())
                    .with_error_code(error.code())
            },
        );
        append(refused, |response| &mut response.results)
    }
}

impl ControllerPolicy for DeleteTopicsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DeleteTopicsResponse> {
        if access.allows_quietly(Delete, Resource::CLUSTER) {
            return Screening::Allow;
        }
        let failure = |error: ResponseError| {
            DeletableTopicResult::default().with_error_code(error.code()).with_error_message(message(error))
        };
        let mut refused = extract(
            &mut self.topic_names,
            |name| check_deletion(access, name),
            |name, error| failure(error).with_name(Some(name.clone())),
        );
        refused.extend(extract(
            &mut self.topics,
            |topic| match &topic.name {
                // Authorize by name if the entry has one, and otherwise by id. An entry with both or with neither
                // cannot bypass the check, because the handler rejects it as invalid.
                Some(name) => check_deletion(access, name),
                None if topic.topic_id.is_nil() => Ok(()),
                None => access.check_topic_id(Delete, TopicId(topic.topic_id)),
            },
            |topic, error| {
                failure(error).with_name(visible_name(access, topic)).with_topic_id(topic.topic_id)
            },
        ));
        append(refused, |response| &mut response.responses)
    }
}

/// Authorizes a topic's deletion. Only a client with Describe permission learns that a topic does not exist.
fn check_deletion(access: &Access, name: &str) -> Result<(), ResponseError> {
    let topic = Resource::topic(name);
    let is_missing = access.image().is_some_and(|image| image.topic(name).is_none());
    if !access.allows_quietly(Describe, topic) {
        return access.check(Delete, topic).and_then(|()| access.check(Describe, topic));
    }
    if is_missing && !access.allows_quietly(Delete, topic) {
        return Err(ResponseError::UnknownTopicOrPartition);
    }
    access.check(Delete, topic)
}

fn visible_name(access: &Access, topic: &DeleteTopicState) -> Option<TopicName> {
    topic.name.clone().or_else(|| {
        let name = access.image()?.topic_by_id(TopicId(topic.topic_id))?.name.as_str();
        access.allows_quietly(Describe, Resource::topic(name)).then(|| TopicName(name.to_owned().into()))
    })
}
