//! DescribeProducers: a partition's active producers and their open transactions (KIP-664).

use std::collections::HashSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};
use kafka_protocol::protocol::StrBytes;
use storage::Producer;
use uuid::Uuid;
use wire::ids::{LeaderEpoch, ProducerId, TopicName};

use crate::api::broker::Broker;
use crate::network::RequestContext;
use crate::replica::ReplicaError;

/// The maximum number of repeated partition entries that are answered in one request. It bounds the response size,
/// because each result can be large.
const REPEATS_MAX: usize = 100;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let mut seen = HashSet::new();
    let mut repeats = 0..REPEATS_MAX;
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for index in topic.partition_indexes {
            if !seen.insert((topic.name.clone(), index)) && repeats.next().is_none() {
                continue;
            }
            let response = PartitionResponse::default().with_partition_index(index);
            partitions.push(match producers(broker, &topic.name.0, index).await {
                Ok(producers) => response.with_active_producers(producers),
                Err(_) if !TopicName::is_valid(&topic.name) => {
                    response.with_error_code(ResponseError::InvalidTopicException.code())
                }
                Err(error) => response
                    .with_error_code(error.response_error().code())
                    .with_error_message(Some(StrBytes::from_string(error.to_string()))),
            });
        }
        topics.push(TopicResponse::default().with_name(topic.name).with_partitions(partitions));
    }
    DescribeProducersResponse::default().with_topics(topics)
}

async fn producers(broker: &Broker, topic: &str, index: i32) -> Result<Vec<ProducerState>, ReplicaError> {
    let partition = broker.replicas.find(topic, Uuid::nil(), index)?;
    partition.check_epoch(LeaderEpoch::NONE, false)?;
    let producers = partition.log().active_producers().await?;
    let state = |(id, producer): (ProducerId, Producer)| {
        ProducerState::default()
            .with_producer_id(id.0.into())
            .with_producer_epoch(producer.epoch.0.into())
            .with_last_sequence(producer.last_sequence())
            .with_last_timestamp(producer.last_timestamp_ms)
            .with_coordinator_epoch(producer.coordinator_epoch)
            .with_current_txn_start_offset(producer.transaction_start.map_or(-1, |offset| offset.0))
    };
    Ok(producers.into_iter().map(state).collect())
}
