//! Produce: batches into the logs of the partitions that this broker leads.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::StrBytes;
use storage::{AppendError, Incoming, Origin, PartitionError};
use tokio::time::{Instant, timeout_at};
use wire::ids::BrokerId;

use super::transaction;
use crate::api::broker::Broker;
use crate::coordinators::VerificationResults;
use crate::network::{Answer, RequestContext};
use crate::replica::{Acks, Appending, ReplicaError};

/// The time that an error response waits for another replica to take over from a full directory, which takes
/// milliseconds. A client that got the error sooner would find the old leader in the metadata and back off
/// for seconds.
const HANDOVER_MAX: Duration = Duration::from_millis(500);

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ProduceRequest,
) -> Answer<ProduceResponse> {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or_default());
    let began = Instant::now();
    let acks = match request.acks {
        0 | 1 => Ok(Acks::Leader),
        -1 => Ok(Acks::All(began + timeout)),
        _ => Err(ResponseError::InvalidRequiredAcks),
    };
    // Awaited before the connection's next request begins, so that the order of the batches stays.
    let mut verifications =
        transaction::verification::verifications(broker, context.api_version, &request).await;
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let request_bytes = partitions.filter_map(|partition| partition.records.as_ref()).map(Bytes::len).sum();
    let mut topics = Vec::with_capacity(request.topic_data.len());
    for topic in request.topic_data {
        let mut partitions = Vec::with_capacity(topic.partition_data.len());
        for PartitionProduceData { index, records, .. } in topic.partition_data {
            let appending = match acks {
                Ok(acks) => {
                    let batches = Incoming::in_request(records.unwrap_or_default(), request_bytes);
                    queue(broker, (&topic.name.0, topic.topic_id), index, batches, acks, &mut verifications)
                        .await
                }
                Err(error) => Err(ApiError::Code(error)),
            };
            partitions.push((index, appending));
        }
        topics.push((topic.name, topic.topic_id, partitions));
    }
    let (listener, broker) = (Arc::clone(&context.listener), Arc::clone(broker));
    let handover_by = began + HANDOVER_MAX.min(timeout);
    let response = async move {
        let mut responses = Vec::with_capacity(topics.len());
        for (name, id, partitions) in topics {
            let mut results = Vec::with_capacity(partitions.len());
            for (index, appending) in partitions {
                results.push(answer(&broker, (&name.0, id), index, appending, handover_by).await);
            }
            let response = TopicProduceResponse::default().with_name(name).with_topic_id(id);
            responses.push(response.with_partition_responses(results));
        }
        let mut response = ProduceResponse::default().with_responses(responses);
        response.node_endpoints = new_leaders(&broker, &listener, &response.responses);
        response
    };
    if request.acks != 0 {
        // The batches of the connection's next request come behind these.
        return Answer::Later(response.boxed());
    }
    let response = response.await;
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    // A client that wants no response learns only from a closed connection that it must ask for new metadata.
    match partitions.find_map(|partition| ResponseError::try_from_code(partition.error_code)) {
        None => Answer::None,
        Some(error) => Answer::Disconnect(format!("records sent with acks=0 were refused: {error}")),
    }
}

/// Why a partition takes no records.
enum ApiError {
    Code(ResponseError),
    Replica(ReplicaError),
}

/// Gives batches their place in the partition's log.
async fn queue(
    broker: &Broker,
    topic: (&StrBytes, uuid::Uuid),
    index: i32,
    batches: Incoming,
    acks: Acks,
    verifications: &mut VerificationResults,
) -> Result<Appending, ApiError> {
    let partition = broker.replicas.find(topic.0, topic.1, index).map_err(ApiError::Replica)?;
    // Held until the batches have their place, so that the end of their transaction comes behind them.
    let _pass = verifications.remove(partition.name()).transpose().map_err(ApiError::Code)?;
    partition.queue(batches, Origin::Client, acks).await.map_err(ApiError::Replica)
}

/// Waits for what becomes of the batches.
async fn answer(
    broker: &Broker,
    topic: (&StrBytes, uuid::Uuid),
    index: i32,
    appending: Result<Appending, ApiError>,
    handover_by: Instant,
) -> PartitionProduceResponse {
    let response = PartitionProduceResponse::default().with_index(index);
    let appended = match appending {
        Ok(appending) => appending.await,
        Err(ApiError::Replica(error)) => Err(error),
        Err(ApiError::Code(error)) => {
            return response.with_error_code(error.code()).with_base_offset(-1);
        }
    };
    match appended {
        Ok(appended) => response
            .with_base_offset(appended.first_offset.0)
            .with_log_append_time_ms(appended.append_time_ms)
            .with_log_start_offset(appended.log_start_offset.0),
        Err(error) => {
            let replica = broker.replicas.find(topic.0, topic.1, index);
            if error.is_of_directory() || replica.is_ok_and(|replica| replica.is_impaired()) {
                // Without a successor the client is told of the directory.
                let _ = timeout_at(handover_by, broker.replicas.handed_over(topic.0, topic.1, index)).await;
            }
            refused(broker, topic, response, &error)
        }
    }
}

/// Says why, and who leads if that is someone else: the client then needs no new metadata (KIP-951).
fn refused(
    broker: &Broker,
    topic: (&StrBytes, uuid::Uuid),
    response: PartitionProduceResponse,
    error: &ReplicaError,
) -> PartitionProduceResponse {
    let response = response.with_base_offset(-1).with_log_append_time_ms(-1).with_log_start_offset(-1);
    let elsewhere = broker.replicas.leader_elsewhere(topic.0, topic.1, response.index);
    match elsewhere {
        Some((leader, epoch)) if matches!(error, ReplicaError::NotLeader) || error.is_of_directory() => {
            let leader =
                LeaderIdAndEpoch::default().with_leader_id(leader.0.into()).with_leader_epoch(epoch.0);
            response.with_error_code(ResponseError::NotLeaderOrFollower.code()).with_current_leader(leader)
        }
        _ => {
            let message = StrBytes::from_string(error.explain(broker.replicas.node_id()));
            response
                .with_error_code(error.response_error().code())
                .with_error_message(Some(message))
                .with_record_errors(record_errors(error))
        }
    }
}

/// Which records are at fault, so that a client sends the others again (KIP-467).
fn record_errors(error: &ReplicaError) -> Vec<BatchIndexAndErrorMessage> {
    let ReplicaError::Log(PartitionError::Append(AppendError::Keyless(records))) = error else {
        return Vec::new();
    };
    records.iter().map(|index| BatchIndexAndErrorMessage::default().with_batch_index(*index)).collect()
}

fn new_leaders(broker: &Broker, listener: &str, topics: &[TopicProduceResponse]) -> Vec<NodeEndpoint> {
    let partitions = topics.iter().flat_map(|topic| &topic.partition_responses);
    let mut leaders: Vec<i32> = partitions.map(|partition| partition.current_leader.leader_id.0).collect();
    leaders.retain(|leader| *leader >= 0);
    leaders.sort_unstable();
    leaders.dedup();
    let endpoint = |leader: i32| {
        let (host, port) = broker.replicas.endpoint(BrokerId(leader), listener)?;
        let endpoint = NodeEndpoint::default().with_node_id(leader.into());
        Some(endpoint.with_host(StrBytes::from_string(host)).with_port(port.into()))
    };
    leaders.into_iter().filter_map(endpoint).collect()
}
