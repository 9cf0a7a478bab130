//! DescribeShareGroupOffsets: where share groups stand in the partitions that they read.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::{TopicId, TopicPartition};
use wire::records::share_state::SharePartitionKey;

use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let groups = request.groups.into_iter().map(|group| describe(broker, group));
    DescribeShareGroupOffsetsResponse::default().with_groups(join_all(groups).await)
}

async fn describe(
    broker: &Broker,
    asked: DescribeShareGroupOffsetsRequestGroup,
) -> DescribeShareGroupOffsetsResponseGroup {
    let id = asked.group_id.clone();
    let response = DescribeShareGroupOffsetsResponseGroup::default().with_group_id(id.clone());
    let known = broker.coordinators.with_groups(&id, |groups, _| groups.shared_partitions(&id)).flatten();
    let mut partitions = match known {
        Ok(partitions) => partitions,
        Err(error) => return response.with_error_code(error.code()),
    };
    if let Some(topics) = &asked.topics {
        partitions.retain(|(_, known)| {
            let topic = topics.iter().find(|topic| *topic.topic_name.0 == *known.topic.as_str());
            topic.is_some_and(|topic| {
                topic.partitions.is_empty() || topic.partitions.contains(&known.partition)
            })
        });
    }
    let described = partitions.into_iter().map(async |(topic_id, TopicPartition { topic, partition })| {
        let key = SharePartitionKey { group_id: id.0.clone(), topic_id, partition };
        let described = DescribeShareGroupOffsetsResponsePartition::default().with_partition_index(partition);
        let described = match broker.coordinators.persister().summary(&key).await {
            Ok(summary) => {
                described.with_start_offset(summary.start.0).with_leader_epoch(summary.leader_epoch.0)
            }
            Err(error) => described.with_start_offset(-1).with_error_code(error.code()),
        };
        ((topic, topic_id), described)
    });
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (topic, described) in join_all(described).await {
        topics.entry(topic).or_default().push(described);
    }
    let topic = |((name, id), partitions): ((wire::ids::TopicName, TopicId), _)| {
        DescribeShareGroupOffsetsResponseTopic::default()
            .with_topic_name(StrBytes::from_string(name.to_string()).into())
            .with_topic_id(id.0)
            .with_partitions(partitions)
    };
    response.with_topics(topics.into_iter().map(topic).collect())
}
