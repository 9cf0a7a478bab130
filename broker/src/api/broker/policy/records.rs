//! Authorization for the APIs that read, write and delete a partition's records.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::*;
use security::acl::Operation::{ClusterAction, Delete, Describe, Read, Write};
use security::acl::Resource;
use wire::ids::TopicId;
use wire::messages::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
};

use super::BrokerPolicy;
use crate::api::broker::fetch::reader;
use crate::api::broker::produce::has_transactional_batch;
use crate::api::policy::Access;
use crate::api::policy::refusal::{append, extract, message, refused_fetch};
use crate::network::Screening;
use crate::replica::fetch::Reader;

impl BrokerPolicy for ProduceRequest {
    fn screen(&mut self, access: &Access) -> Screening<ProduceResponse> {
        const TOPIC_ID_VERSION: i16 = 13;
        let transaction = self.transactional_id.as_ref().filter(|_| has_transactional_batch(self));
        let transaction =
            transaction.map_or(Ok(()), |id| access.check(Write, Resource::transactional_id(id)));
        let check = |topic: &TopicProduceData| {
            transaction?;
            if access.version() >= TOPIC_ID_VERSION {
                access.check_topic_id(Write, TopicId(topic.topic_id))
            } else {
                access.check(Write, Resource::topic(&topic.name))
            }
        };
        let refused = extract(&mut self.topic_data, check, |topic, error| {
            let refused =
                PartitionProduceResponse::default().with_error_code(error.code()).with_base_offset(-1);
            let partitions = topic.partition_data.iter().map(|data| refused.clone().with_index(data.index));
            TopicProduceResponse::default()
                .with_name(topic.name.clone())
                .with_topic_id(topic.topic_id)
                .with_partition_responses(partitions.collect())
        });
        if self.acks == 0 && !refused.is_empty() {
            return Screening::Disconnect(
                "records sent with acks=0 were refused: not authorized, or unknown topic id",
            );
        }
        append(refused, |response| &mut response.responses)
    }
}

/// A follower needs ClusterAction. A consumer's topics are authorized in the fetch handler instead, because an
/// incremental fetch does not list the topics of its session.
impl BrokerPolicy for FetchRequest {
    fn screen(&mut self, access: &Access) -> Screening<FetchResponse> {
        if !matches!(reader(self), Reader::Follower(_)) {
            return Screening::Allow;
        }
        access.require(ClusterAction, Resource::CLUSTER, |_| match self.session_epoch {
            // An incremental fetch does not list all of its partitions, so they cannot each be given the
            // authorization error. Report the session as unknown, which makes the follower retry with a full fetch.
            1.. => FetchResponse::default().with_error_code(ResponseError::FetchSessionIdNotFound.code()),
            _ => refused_fetch(self, ResponseError::TopicAuthorizationFailed),
        })
    }
}

/// Unlike in Kafka, ClusterAction is enough, because replicas ask their leaders for offsets. It allows reading every
/// record anyway.
impl BrokerPolicy for ListOffsetsRequest {
    fn screen(&mut self, access: &Access) -> Screening<ListOffsetsResponse> {
        if access.allows_quietly(ClusterAction, Resource::CLUSTER) {
            return Screening::Allow;
        }
        let refused = extract(
            &mut self.topics,
            |topic| access.check(Describe, Resource::topic(topic.name.as_str())),
            |topic, error| {
                let partitions = topic.partitions.iter().map(|requested| ListOffsetsPartitionResponse {
                    partition_index: requested.partition_index,
                    error_code: error.code(),
                    ..ListOffsetsPartitionResponse::default()
                });
                ListOffsetsTopicResponse { name: topic.name.clone(), partitions: partitions.collect() }
            },
        );
        append(refused, |response| &mut response.topics)
    }
}

impl BrokerPolicy for OffsetForLeaderEpochRequest {
    fn screen(&mut self, access: &Access) -> Screening<OffsetForLeaderEpochResponse> {
        if access.allows_quietly(ClusterAction, Resource::CLUSTER) {
            return Screening::Allow;
        }
        let refused = extract(
            &mut self.topics,
            |topic| access.check(Describe, Resource::topic(&topic.topic)),
            |topic, error| {
                let refused = EpochEndOffset::default().with_error_code(error.code());
                let partitions = topic
                    .partitions
                    .iter()
                    .map(|requested| refused.clone().with_partition(requested.partition));
                OffsetForLeaderTopicResult::default()
                    .with_topic(topic.topic.clone())
                    .with_partitions(partitions.collect())
            },
        );
        append(refused, |response| &mut response.topics)
    }
}

impl BrokerPolicy for DeleteRecordsRequest {
    fn screen(&mut self, access: &Access) -> Screening<DeleteRecordsResponse> {
        let refused = extract(
            &mut self.topics,
            |topic| access.check(Delete, Resource::topic(&topic.name)),
            |topic, error| {
                let refused = DeleteRecordsPartitionResult::default()
                    .with_error_code(error.code())
                    .with_low_watermark(-1);
                let partitions = topic
                    .partitions
                    .iter()
                    .map(|requested| refused.clone().with_partition_index(requested.partition_index));
                DeleteRecordsTopicResult::default()
                    .with_name(topic.name.clone())
                    .with_partitions(partitions.collect())
            },
        );
        append(refused, |response| &mut response.topics)
    }
}

impl BrokerPolicy for DescribeProducersRequest {
    fn screen(&mut self, access: &Access) -> Screening<DescribeProducersResponse> {
        let refused = extract(
            &mut self.topics,
            |topic| access.check(Read, Resource::topic(&topic.name)),
            |topic, error| {
                let refused = PartitionResponse::default()
                    .with_error_code(error.code())
                    .with_error_message(message(error));
                let partitions =
                    topic.partition_indexes.iter().map(|index| refused.clone().with_partition_index(*index));
                TopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
            },
        );
        append(refused, |response| &mut response.topics)
    }
}
