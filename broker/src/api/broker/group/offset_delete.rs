//! OffsetDelete: offsets of topics that a group reads no more.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use wire::ids::TopicPartition;

use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let group_id = &request.group_id;
    let in_use =
        match broker.coordinators.with_groups(group_id, |groups, _| groups.topics_in_use(group_id)).flatten()
        {
            Ok(in_use) => in_use,
            Err(error) => return OffsetDeleteResponse::default().with_error_code(error.code()),
        };
    let unused = request.topics.iter().filter(|topic| !in_use.contains(topic.name.as_str()));
    let partitions = unused.flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| TopicPartition::new(topic.name.as_str(), partition.partition_index))
    });
    let partitions: Vec<_> = partitions.collect();
    let deleted = broker
        .coordinators
        .ask_groups(group_id, |groups, reply, _| groups.delete_offsets(group_id, partitions, reply))
        .await;
    if let Err(error) = deleted.flatten() {
        return OffsetDeleteResponse::default().with_error_code(error.code());
    }
    let topics = request.topics.into_iter().map(|topic| {
        let refused = in_use.contains(topic.name.as_str());
        let error_code = if refused { ResponseError::GroupSubscribedToTopic.code() } else { 0 };
        let partition = |index| {
            OffsetDeleteResponsePartition::default().with_partition_index(index).with_error_code(error_code)
        };
        let partitions = topic.partitions.iter().map(|deleted| partition(deleted.partition_index)).collect();
        OffsetDeleteResponseTopic::default().with_name(topic.name).with_partitions(partitions)
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}
