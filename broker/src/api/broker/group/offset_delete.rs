//! OffsetDelete: offsets of topics that a group reads no more.

use std::sync::Arc;

use coordinator::group::Groups;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use wire::ids::TopicPartition;

use super::{error_code, partition_exists, require_group_id};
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
    let in_use = broker.coordinators.with_groups(group_id, |groups, _| groups.topics_in_use(group_id))??;
    let (mut topics, mut deleted) = (Vec::new(), Vec::new());
    for topic in request.topics {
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
        topics.push(OffsetDeleteResponseTopic::default().with_name(topic.name).with_partitions(partitions));
    }
    let step = |groups: &mut Groups, reply, _| groups.delete_offsets(group_id, deleted, reply);
    broker.coordinators.ask_groups(group_id, step).await??;
    Ok(topics)
}
