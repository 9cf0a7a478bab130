//! Authorization for committing, resetting and deleting a group's offsets. Each needs Read on the topics.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::*;
use security::acl::Operation::{Delete, Read, Write};
use security::acl::Resource;
use wire::ids::{TopicId, TopicName};
use wire::messages::{
    OffsetCommitRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
};

use super::BrokerPolicy;
use crate::api::policy::Access;
use crate::api::policy::refusal::{append, demand, extract, message, with_error};
use crate::network::Screening;

/// Authorizes a topic: by `id` if the request version is at least `by_id`, and by `name` otherwise.
fn check_topic(access: &Access, by_id: i16, name: &TopicName, id: TopicId) -> Result<(), ResponseError> {
    if access.version() >= by_id {
        access.check_topic_id(Read, id)
    } else {
        access.check(Read, Resource::topic(name.as_str()))
    }
}

impl BrokerPolicy for OffsetCommitRequest {
    fn screen(&mut self, access: &Access) -> Screening<OffsetCommitResponse> {
        const BY_ID: i16 = 10;
        let group = access.check(Read, Resource::group(&self.group_id));
        let refused = extract(
            &mut self.topics,
            |topic| group.and_then(|()| check_topic(access, BY_ID, &topic.name, topic.topic_id)),
            |topic, error| {
                let refused = OffsetCommitResponsePartition::default().with_error_code(error.code());
                let partitions = topic
                    .partitions
                    .iter()
                    .map(|requested| refused.clone().with_partition_index(requested.partition_index));
                OffsetCommitResponseTopic::default()
                    .with_name(crate::api::broker::topics::name(&topic.name))
                    .with_topic_id(topic.topic_id.0)
                    .with_partitions(partitions.collect())
            },
        );
        if self.topics.is_empty() {
            return Screening::Refuse(OffsetCommitResponse::default().with_topics(refused).into());
        }
        append(refused, |response| &mut response.topics)
    }
}

impl BrokerPolicy for TxnOffsetCommitRequest {
    fn screen(&mut self, access: &Access) -> Screening<TxnOffsetCommitResponse> {
        const BY_ID: i16 = 6;
        let transaction = access.check(Write, Resource::transactional_id(&self.transactional_id));
        let group = transaction.and_then(|()| access.check(Read, Resource::group(&self.group_id)));
        let topics = extract(
            &mut self.topics,
            |topic| group.and_then(|()| check_topic(access, BY_ID, &topic.name, topic.topic_id)),
            |topic, error| {
                let partitions = topic.partitions.iter().map(|requested| TxnOffsetCommitResponsePartition {
                    partition_index: requested.partition_index,
                    error_code: error.code(),
                });
                TxnOffsetCommitResponseTopic {
                    name: topic.name.clone(),
                    topic_id: topic.topic_id,
                    partitions: partitions.collect(),
                }
            },
        );
        if self.topics.is_empty() {
            return Screening::Refuse(TxnOffsetCommitResponse { throttle_time_ms: 0, topics }.into());
        }
        append(topics, |response| &mut response.topics)
    }
}

impl BrokerPolicy for OffsetDeleteRequest {
    fn screen(&mut self, access: &Access) -> Screening<OffsetDeleteResponse> {
        demand!(access.check(Delete, Resource::group(&self.group_id)), with_error!(Self::Response));
        let refused = extract(
            &mut self.topics,
            |topic| access.check(Read, Resource::topic(&topic.name)),
            |topic, error| {
                let refused = OffsetDeleteResponsePartition::default().with_error_code(error.code());
                let partitions = topic
                    .partitions
                    .iter()
                    .map(|requested| refused.clone().with_partition_index(requested.partition_index));
                OffsetDeleteResponseTopic::default()
                    .with_name(topic.name.clone())
                    .with_partitions(partitions.collect())
            },
        );
        Screening::amend(|response: &mut Self::Response| {
            response.topics.extend(refused.into_iter().filter(|_| response.error_code == 0));
        })
    }
}

impl BrokerPolicy for AlterShareGroupOffsetsRequest {
    fn screen(&mut self, access: &Access) -> Screening<AlterShareGroupOffsetsResponse> {
        demand!(access.check(Read, Resource::group(&self.group_id)), with_error!(Self::Response));
        let refused = extract(
            &mut self.topics,
            |topic| access.check(Read, Resource::topic(&topic.topic_name)),
            |topic, error| {
                let refused = AlterShareGroupOffsetsResponsePartition::default()
                    .with_error_code(error.code())
                    .with_error_message(message(error));
                let partitions = topic
                    .partitions
                    .iter()
                    .map(|requested| refused.clone().with_partition_index(requested.partition_index));
                AlterShareGroupOffsetsResponseTopic::default()
                    .with_topic_name(topic.topic_name.clone())
                    .with_partitions(partitions.collect())
            },
        );
        Screening::amend(|response: &mut Self::Response| {
            response.responses.extend(refused.into_iter().filter(|_| response.error_code == 0));
        })
    }
}

impl BrokerPolicy for DeleteShareGroupOffsetsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DeleteShareGroupOffsetsResponse> {
        demand!(access.check(Delete, Resource::group(&self.group_id)), with_error!(Self::Response));
        let refused = extract(
            &mut self.topics,
            |topic| access.check(Read, Resource::topic(&topic.topic_name)),
            |topic, error| {
                DeleteShareGroupOffsetsResponseTopic::default()
                    .with_topic_name(topic.topic_name.clone())
                    .with_error_code(error.code())
                    .with_error_message(message(error))
            },
        );
        Screening::amend(|response: &mut Self::Response| {
            response.responses.extend(refused.into_iter().filter(|_| response.error_code == 0));
        })
    }
}
