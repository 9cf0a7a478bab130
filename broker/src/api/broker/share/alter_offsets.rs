//! AlterShareGroupOffsets: resets the start offsets of an empty share group.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::{Offset, TopicId};

use crate::api::broker::Broker;
use crate::api::broker::group::require_group_id;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let image = broker.image();
    // If a partition is listed more than once, its last offset wins.
    let mut offsets = BTreeMap::new();
    let mut topics = Vec::new();
    for topic in &request.topics {
        let known = image.topic(&topic.topic_name);
        let id = known.map(|known| known.id).unwrap_or_default();
        let partitions = topic.partitions.iter().map(|partition| {
            let index = partition.partition_index;
            let exists = known.is_some_and(|known| known.partitions.contains_key(&index));
            if exists {
                offsets.insert((id, index), Offset(partition.start_offset));
            }
            let error_code = if exists { 0 } else { ResponseError::UnknownTopicOrPartition.code() };
            AlterShareGroupOffsetsResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(error_code)
        });
        topics.push(
            AlterShareGroupOffsetsResponseTopic::default()
                .with_topic_name(topic.topic_name.clone())
                .with_topic_id(id.0)
                .with_partitions(partitions.collect()),
        );
    }
    let offsets = offsets.into_iter().map(|((id, index), start)| (id, index, start)).collect();
    match alter(broker, &request.group_id, offsets).await {
        Ok(()) => AlterShareGroupOffsetsResponse::default().with_responses(topics),
        Err(error) => AlterShareGroupOffsetsResponse::default().with_error_code(error.code()),
    }
}

async fn alter(
    broker: &Broker,
    group_id: &StrBytes,
    offsets: Vec<(TopicId, i32, Offset)>,
) -> Result<(), ResponseError> {
    require_group_id(group_id)?;
    let step = |groups: &mut coordinator::group::Groups, reply, now| {
        groups.reset_shared(group_id, offsets, reply, now);
    };
    broker.coordinators.ask_groups(group_id, step).await.flatten()
}
