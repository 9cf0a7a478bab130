//! Turns the outcomes of appends into a Produce response.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::protocol::StrBytes;
use storage::Appended;
use storage::log::RejectedRecord;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;
use wire::ids::BrokerId;

use super::write::{ProduceError, Queued, Topic};
use crate::api::broker::Broker;
use crate::replica::ReplicaError;

/// Waits for the outcome of each batch. The future lives for the whole wait, so it borrows the batches to stay small,
/// and allocates the response only after the first outcome.
pub(super) async fn await_all(
    broker: &Broker,
    listener: &str,
    topics: &mut [Topic<Queued>],
    handover_by: Instant,
) -> ProduceResponse {
    let topic_count = topics.len();
    let mut responses = Vec::new();
    for topic in topics {
        let partition_count = topic.partitions.len();
        let mut results = Vec::new();
        for (index, queued) in &mut topic.partitions {
            // Box the futures of errors, because they are large.
            let result = match queued {
                Ok(Queued { append, rejected }) => match append.await {
                    Ok(appended) => succeeded(*index, appended),
                    Err(error) => {
                        let error = ProduceError::Replica(error);
                        let topic = (&topic.name.0, topic.id);
                        Box::pin(failed(broker, topic, *index, &error, rejected.get(), handover_by)).await
                    }
                },
                Err(error) => {
                    Box::pin(failed(broker, (&topic.name.0, topic.id), *index, error, None, handover_by))
                        .await
                }
            };
            results.reserve_exact(partition_count - results.len());
            results.push(result);
        }

        let response = TopicProduceResponse::default()
            .with_name(std::mem::take(&mut topic.name))
            .with_topic_id(topic.id);
        responses.reserve_exact(topic_count - responses.len());
        responses.push(response.with_partition_responses(results));
    }

    let endpoints = new_leaders(broker, listener, &responses);
    ProduceResponse::default().with_responses(responses).with_node_endpoints(endpoints)
}

fn succeeded(index: i32, appended: Appended) -> PartitionProduceResponse {
    PartitionProduceResponse::default()
        .with_index(index)
        .with_base_offset(appended.first_offset.0)
        .with_log_append_time_ms(appended.append_time_ms)
        .with_log_start_offset(appended.log_start_offset.0)
}

async fn failed(
    broker: &Broker,
    topic: (&StrBytes, Uuid),
    index: i32,
    error: &ProduceError,
    rejected: Option<&Vec<RejectedRecord>>,
    handover_by: Instant,
) -> PartitionProduceResponse {
    let mut response = PartitionProduceResponse::default().with_index(index).with_base_offset(-1);
    response.record_errors = rejected.into_iter().flatten().map(record_error).collect();
    let error = match error {
        ProduceError::Replica(error) => error,
        ProduceError::Throttled(reason) => {
            let response = response.with_error_code(ResponseError::KafkaStorageError.code());
            return response.with_error_message(Some(reason.clone().into()));
        }
        ProduceError::Refused(error, reason) => {
            return response.with_error_code(error.code()).with_error_message(Some((*reason).into()));
        }
    };

    let replica = broker.replicas.find(topic.0, topic.1, index).ok();
    if let Some(replica) = replica.as_ref().filter(|_| reports_log_start(error.response_error())) {
        response.log_start_offset = replica.log().start_offset().0;
    }
    if error.is_of_directory() || replica.is_some_and(|replica| replica.is_impaired()) {
        // This replica cannot take writes, so its leadership is about to move. Delay the error briefly until it has,
        // so that the client finds the new leader when it retries. If the wait times out, send the error anyway.
        let _ = timeout_at(handover_by, broker.replicas.handed_over(topic.0, topic.1, index)).await;
    }
    refused(broker, topic, response, error)
}

/// Whether Kafka includes the log start offset in a partition response that has this error.
const fn reports_log_start(error: ResponseError) -> bool {
    !matches!(
        error,
        ResponseError::UnknownTopicOrPartition
            | ResponseError::UnknownTopicId
            | ResponseError::NotLeaderOrFollower
            | ResponseError::MessageTooLarge
            | ResponseError::RecordListTooLarge
            | ResponseError::CorruptMessage
            | ResponseError::KafkaStorageError
    )
}

/// Builds an error response with its message and the current leader, which saves the client a Metadata
/// request (KIP-951).
fn refused(
    broker: &Broker,
    topic: (&StrBytes, Uuid),
    response: PartitionProduceResponse,
    error: &ReplicaError,
) -> PartitionProduceResponse {
    let elsewhere = broker.replicas.leader_elsewhere(topic.0, topic.1, response.index);
    match elsewhere {
        Some((leader, epoch)) if matches!(error, ReplicaError::NotLeader) || error.is_of_directory() => {
            let leader =
                LeaderIdAndEpoch::default().with_leader_id(leader.0.into()).with_leader_epoch(epoch.0);
            response.with_error_code(ResponseError::NotLeaderOrFollower.code()).with_current_leader(leader)
        }
        _ => {
            let message = StrBytes::from_string(error.explain(broker.replicas.node_id()));
            response.with_error_code(error.response_error().code()).with_error_message(Some(message))
        }
    }
}

fn record_error(record: &RejectedRecord) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage::default()
        .with_batch_index(record.index)
        .with_batch_index_error_message(Some(record.reason.into()))
}

fn new_leaders(broker: &Broker, listener: &str, topics: &[TopicProduceResponse]) -> Vec<NodeEndpoint> {
    let partitions = topics.iter().flat_map(|topic| &topic.partition_responses);
    let leaders = partitions.map(|partition| partition.current_leader.leader_id.0);
    let mut leaders: Vec<i32> = leaders.filter(|leader| *leader >= 0).collect();
    leaders.sort_unstable();
    leaders.dedup();
    let endpoint = |leader: i32| {
        let (host, port) = broker.replicas.endpoint(BrokerId(leader), listener)?;
        let endpoint = NodeEndpoint::default().with_node_id(leader.into());
        Some(endpoint.with_host(StrBytes::from_string(host)).with_port(port.into()))
    };
    leaders.into_iter().filter_map(endpoint).collect()
}
