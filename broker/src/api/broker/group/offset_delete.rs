//! OffsetDelete: deletes a group's offsets for topics to which it no longer subscribes.

use std::collections::BTreeSet;
use std::sync::Arc;

use coordinator::group::Groups;
use coordinator::journal::Reply;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use wire::ids::TopicPartition;

use super::{await_write, error_code, partition_exists, require_group_id};
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    match delete(broker, request).await {
        Ok(topics) => OffsetDeleteResponse::default().with_topics(topics),
        Err(error) => OffsetDeleteResponse::default().with_error_code(error.code()),
    }
}

async fn delete(
    broker: &Broker,
    request: OffsetDeleteRequest,
) -> Result<Vec<OffsetDeleteResponseTopic>, ResponseError> {
    let group_id = &request.group_id;
    require_group_id(group_id)?;

    // Check and delete in one coordinator operation, so that no member can subscribe in between.
    let mut topics = Vec::new();
    let step = |groups: &mut Groups, reply: Reply<_>, _| match groups.topics_in_use(group_id) {
        Ok(in_use) => {
            let deletable;
            (topics, deletable) = check(broker, &request, &in_use);
            groups.delete_offsets(group_id, deletable, reply);
        }
        Err(error) => reply.send(Err(error)),
    };
    await_write(broker, broker.coordinators.ask_groups(group_id, step)).await??;
    Ok(topics)
}

/// The result for each partition, and the partitions whose offsets can be deleted.
fn check(
    broker: &Broker,
    request: &OffsetDeleteRequest,
    in_use: &BTreeSet<String>,
) -> (Vec<OffsetDeleteResponseTopic>, Vec<TopicPartition>) {
    let mut topics = Vec::new();
    let mut deleted = Vec::new();
    for topic in &request.topics {
        let mut partitions = Vec::new();
        for index in topic.partitions.iter().map(|partition| partition.partition_index) {
            let outcome = if !partition_exists(broker, &topic.name, index) {
                Err(ResponseError::UnknownTopicOrPartition)
            } else if in_use.contains(topic.name.as_str()) {
                Err(ResponseError::GroupSubscribedToTopic)
            } else {
                deleted.push(TopicPartition::new(topic.name.as_str(), index));
                Ok(())
            };
            let partition = OffsetDeleteResponsePartition::default().with_partition_index(index);
            partitions.push(partition.with_error_code(error_code(outcome)));
        }
        topics.push(
            OffsetDeleteResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions),
        );
    }
    (topics, deleted)
}
