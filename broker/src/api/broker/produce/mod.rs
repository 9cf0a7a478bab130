//! Produce: appends batches to the partitions that this broker leads.

mod framing;
mod response;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TransactionalId};
use tokio::time::Instant;
use wire::ids::TopicPartition;

use super::transaction::verification;
use crate::api::broker::Broker;
use crate::network::{Answer, RequestContext};
use crate::replica::Acks;
pub(super) use write::has_transactional_batch;
use write::{ProduceError, Topic, Write};

/// The longest time to delay an error response while leadership moves off a full log directory, which usually
/// takes milliseconds. A client that got the error sooner would find the old leader in the metadata and back off
/// for seconds.
const HANDOVER_MAX: Duration = Duration::from_millis(500);

/// The handler and some of its steps have their own boxes, because glibc's per-thread cache serves only allocations
/// of up to 1 KiB.
pub(super) fn handle<'a>(
    broker: &'a Arc<Broker>,
    context: &'a RequestContext,
    request: ProduceRequest,
) -> BoxFuture<'a, Answer<ProduceResponse>> {
    produce(broker, context, request).boxed()
}

async fn produce(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ProduceRequest,
) -> Answer<ProduceResponse> {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or_default());
    let began = Instant::now();
    let acks = match request.acks {
        0 | 1 => Some(Acks::Leader),
        -1 => Some(Acks::All(began + timeout)),
        _ => None,
    };
    let mut topics = write::resolve(broker, context, &request, acks);
    // Await this before the connection's next request is handled, to keep the batches in order.
    let throttle_time_ms = throttle(broker, &request, &mut topics).await;
    if let Some(transactional_id) = &request.transactional_id {
        // Box the future: it is large, and only transactional requests need it.
        Box::pin(verify(broker, context.api_version, transactional_id, &mut topics)).await;
    }
    let mut topics = write::queue(topics).await;

    let errors = &broker.request_errors;
    let listener = Arc::clone(&context.listener);
    let broker = Arc::clone(broker);
    let handover_by = began + HANDOVER_MAX.min(timeout);
    let response = async move {
        response::await_all(&broker, &listener, &mut topics, handover_by)
            .await
            .with_throttle_time_ms(throttle_time_ms)
    }
    .boxed();
    if request.acks != 0 {
        // The batches are queued, so the connection's next request can be handled.
        return Answer::Later(response);
    }
    let response = response.await;
    errors.record(context, &response);
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    // Close the connection if an `acks=0` write failed. The client gets no response, so this is the only way to make
    // it refresh its metadata.
    match partitions.find_map(|partition| ResponseError::try_from_code(partition.error_code)) {
        None => Answer::None,
        Some(error) => Answer::Disconnect(format!("records sent with acks=0 were refused: {error}")),
    }
}

/// Delays writes to nearly full directories, and refuses those that would wait too long. Returns the delay.
async fn throttle(broker: &Broker, request: &ProduceRequest, topics: &mut [Topic<Write>]) -> i32 {
    let throttled = broker.pressure.throttle(request).await;
    for topic in topics {
        for (index, entry) in topic.partitions.iter_mut().filter(|(_, entry)| entry.is_ok()) {
            if throttled.refuses(&topic.name, topic.id, *index) {
                *entry = Err(ProduceError::Throttled(throttled.reason()));
            }
        }
    }
    throttled.time_ms()
}

/// Verifies each transactional write with the transaction coordinator. A write gets either a verification guard or
/// the coordinator's error.
async fn verify(
    broker: &Broker,
    version: i16,
    transactional_id: &TransactionalId,
    topics: &mut [Topic<Write>],
) {
    let writes =
        topics.iter().flat_map(|topic| &topic.partitions).filter_map(|(_, write)| write.as_ref().ok());
    let batches: Vec<_> = writes.filter_map(Write::transactional).collect();
    let mut verified = verification::verify(broker, version, transactional_id, &batches).await;
    if let Ok(results) = &mut verified {
        report_fencing(topics, results).await;
    }
    for (_, entry) in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        let Ok(write) = entry else { continue };
        match &verified {
            Err(error) => {
                *entry =
                    Err(ProduceError::Refused(*error, "the transactional batches have several producers"))
            }
            Ok(verified) => match write.transactional().and_then(|(partition, _)| verified.get(partition)) {
                None => {}
                Some(Ok(verified)) => write.verified = Some(verified.clone()),
                Some(Err(error)) => {
                    *entry = Err(ProduceError::Refused(*error, verification::explain(*error)))
                }
            },
        }
    }
}

/// Reports the producer as fenced if the partition's log has a newer producer epoch. As in Kafka, this applies
/// even if the transactional id has expired.
async fn report_fencing<T>(
    topics: &[Topic<Write>],
    results: &mut BTreeMap<TopicPartition, Result<T, ResponseError>>,
) {
    let mut checked = BTreeSet::new();
    for (_, write) in topics.iter().flat_map(|topic| &topic.partitions) {
        if let Ok(write) = write
            && let Some((partition, _)) = write.transactional()
            && let Some(Err(error @ ResponseError::InvalidProducerIdMapping)) = results.get_mut(partition)
            && checked.insert(partition)
            && write.is_fenced().await
        {
            *error = ResponseError::InvalidProducerEpoch;
        }
    }
}
