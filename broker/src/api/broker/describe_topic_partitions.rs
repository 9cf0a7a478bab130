//! DescribeTopicPartitions: topics page by page, with their eligible leader replicas (KIP-966).

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{
    BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use metadata::{MetadataImage, PartitionImage};
use security::acl::Operation::Describe;
use security::acl::Resource;

use super::topics;
use crate::api::broker::Broker;
use crate::api::policy::Access;
use crate::network::RequestContext;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let image = broker.image();
    let (first, first_partition) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.to_string(), cursor.partition_index),
        None => (String::new(), 0),
    };
    let mut names: BTreeSet<String> = if request.topics.is_empty() {
        image.topics_from(&first).map(|topic| topic.name.to_string()).collect()
    } else {
        request.topics.iter().map(|topic| topic.name.to_string()).filter(|name| *name >= first).collect()
    };

    if request.cursor.is_some()
        && (first_partition < 0 || !request.topics.is_empty() && !names.contains(&first))
    {
        let refused = DescribeTopicPartitionsResponseTopic::default()
            .with_error_code(ResponseError::InvalidRequest.code());
        let topics = request.topics.into_iter().map(|topic| refused.clone().with_name(Some(topic.name)));
        return DescribeTopicPartitionsResponse::default().with_topics(topics.collect());
    }

    let access = broker.authorization.access(context);
    let refused = remove_denied(&access, &mut names, request.topics.is_empty());

    let limit = request.response_partition_limit.clamp(1, broker.config.max_request_partition_size_limit);
    let mut room = usize::try_from(limit).unwrap_or(1);
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in names {
        let from = if name == first { first_partition } else { 0 };
        if room == 0 {
            response.next_cursor = Some(cursor(name, from));
            break;
        }
        let (topic, next) = describe(&image, &name, from, room);
        room -= topic.partitions.len();
        response
            .topics
            .push(topic.with_topic_authorized_operations(access.operations(Resource::topic(&name))));
        if let Some(partition) = next {
            response.next_cursor = Some(cursor(name, partition));
            break;
        }
    }

    response.topics.extend(refused);
    response
}

/// Removes the topics that the client may not describe. Topics that were requested by name get an error.
fn remove_denied(
    access: &Access,
    names: &mut BTreeSet<String>,
    is_listing: bool,
) -> Vec<DescribeTopicPartitionsResponseTopic> {
    if is_listing {
        names.retain(|name| access.allows_quietly(Describe, Resource::topic(name)));
        return Vec::new();
    }
    let refused = DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(ResponseError::TopicAuthorizationFailed.code());
    let mut errors = Vec::new();
    names.retain(|name| {
        let is_allowed = access.allows(Describe, Resource::topic(name));
        errors.extend((!is_allowed).then(|| refused.clone().with_name(Some(TopicName(name.clone().into())))));
        is_allowed
    });
    errors
}

/// Describes up to `room` partitions of a topic, and returns the index of the first that did not fit.
fn describe(
    image: &MetadataImage,
    name: &str,
    from: i32,
    room: usize,
) -> (DescribeTopicPartitionsResponseTopic, Option<i32>) {
    let described = DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(name.to_owned()))));
    let Some(topic) = image.topic(name) else {
        let error = if topics::is_valid_name(name) {
            ResponseError::UnknownTopicOrPartition
        } else {
            ResponseError::InvalidTopicException
        };
        return (described.with_error_code(error.code()), None);
    };
    let mut partitions = topic.partitions.range(from..);
    let page =
        partitions.by_ref().take(room).map(|(index, partition)| describe_partition(image, *index, partition));
    let described = described
        .with_topic_id(topic.id.0)
        .with_is_internal(topics::is_internal(name))
        .with_partitions(page.collect());
    (described, partitions.next().map(|(index, _)| *index))
}

fn describe_partition(
    image: &MetadataImage,
    index: i32,
    partition: &PartitionImage,
) -> DescribeTopicPartitionsResponsePartition {
    let error = if partition.leader.is_none() { ResponseError::LeaderNotAvailable.code() } else { 0 };
    DescribeTopicPartitionsResponsePartition::default()
        .with_error_code(error)
        .with_partition_index(index)
        .with_leader_id(partition.leader.map_or(BrokerId(-1), |leader| BrokerId(leader.0)))
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(topics::ids(&partition.replicas))
        .with_isr_nodes(topics::ids(&partition.isr))
        .with_eligible_leader_replicas(Some(topics::ids(&partition.eligible)))
        .with_last_known_elr(Some(topics::ids(&partition.last_eligible)))
        .with_offline_replicas(topics::offline_replicas(image, partition))
}

fn cursor(topic: String, partition: i32) -> Cursor {
    Cursor::default().with_topic_name(TopicName(StrBytes::from_string(topic))).with_partition_index(partition)
}
