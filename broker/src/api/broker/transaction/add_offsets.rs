//! AddOffsetsToTxn: a producer is about to commit a group's offsets in its transaction.

use std::sync::Arc;

use coordinator::transaction::Sender;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use wire::ids::TopicPartition;

use super::{call_coordinator, code, producer};
use crate::api::broker::Broker;
use crate::coordinators::internal_topics::OFFSETS_TOPIC;
use crate::network::RequestContext;

/// The first version with the error PRODUCER_FENCED.
const KNOWS_FENCED: i16 = 2;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    // Use the configured partition count if `__consumer_offsets` does not exist yet: producers send this request
    // before the FindCoordinator that creates the topic.
    let partition = broker.coordinators.partition_of_group(&request.group_id).unwrap_or_else(|| {
        let index = coordinator::partition_of(&request.group_id, broker.config.offsets_topic_num_partitions);
        TopicPartition::new(OFFSETS_TOPIC, index)
    });
    let id = &request.transactional_id.0;
    let partitions = [partition].into();
    let producer = producer(request.producer_id, request.producer_epoch);
    let added = call_coordinator(broker, id, |known, reply, now| {
        known.add_partitions(id, producer, partitions, Sender::Producer, reply, now)
    })
    .await;
    let error_code = added.err().map_or(0, |error| code(error, context.api_version >= KNOWS_FENCED));
    AddOffsetsToTxnResponse::default().with_error_code(error_code)
}
