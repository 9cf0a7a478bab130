//! Sends proposed ISR changes to the controller in batched AlterPartition requests.

use std::collections::HashMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::AlterPartitionRequest;
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::alter_partition_response::PartitionData as PartitionResponse;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use uuid::Uuid;
use wire::ids::BrokerId;

use super::isr::IsrChange;
use super::partition::Partition;
use super::role::Event;
use crate::lifecycle::{BrokerStatus, ControllerError, Controllers};
use crate::network::Backoff;

const PARTITIONS_MAX: usize = 1000;

/// An ISR change on its way to the controller.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) partition: Arc<Partition>,
    pub(crate) change: IsrChange,
}

/// Sends proposed ISR changes to the controller in batches, until the `proposals` channel is closed.
pub(super) async fn run(
    me: BrokerId,
    controllers: Arc<Controllers>,
    broker_status: watch::Receiver<BrokerStatus>,
    mut proposals: mpsc::UnboundedReceiver<Proposal>,
) {
    let mut batch = Vec::new();
    let mut backoff = Backoff::default();
    while !batch.is_empty() || proposals.recv_many(&mut batch, PARTITIONS_MAX).await > 0 {
        let epoch = broker_status.borrow().epoch.map_or(-1, |epoch| epoch.0);
        match send(me, epoch, &controllers, &batch).await {
            Ok(mut responses) => {
                backoff.reset();
                // The batch may hold several proposals for one partition, but `responses` keeps only the response to
                // the newest. Iterate in reverse, so that the newest proposal receives it.
                for proposal in batch.drain(..).rev() {
                    let id = proposal.partition.id();
                    apply_response(
                        &proposal,
                        responses.remove(&(id.topic_id.0, id.topic_partition.partition)),
                    );
                }
            }
            // Retry the request, because the controller may have committed the change despite the error. The proposal
            // stays in flight meanwhile, so the high watermark keeps waiting for any replica that the proposal adds.
            Err(error) => {
                tracing::debug!(%error, partitions = batch.len(), "AlterPartition failed; retrying");
                backoff.wait().await;
            }
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error("the controller refused: {0}")]
    Refused(ResponseError),
}

type Responses = HashMap<(Uuid, i32), PartitionResponse>;

async fn send(
    me: BrokerId,
    epoch: i64,
    controllers: &Controllers,
    batch: &[Proposal],
) -> Result<Responses, RequestError> {
    let mut topics: HashMap<Uuid, Vec<PartitionData>> = HashMap::new();
    for Proposal { partition, change } in batch {
        let data = partition_data(partition.name().partition, change);
        topics.entry(partition.id().topic_id.0).or_default().push(data);
    }
    let topics = topics
        .into_iter()
        .map(|(id, partitions)| TopicData::default().with_topic_id(id).with_partitions(partitions));
    let request = AlterPartitionRequest::default()
        .with_broker_id(me.0.into())
        .with_broker_epoch(epoch)
        .with_topics(topics.collect());
    let response = controllers.call(request).await?;
    if let Some(error) = ResponseError::try_from_code(response.error_code) {
        return Err(RequestError::Refused(error));
    }
    let responses = response.topics.into_iter().flat_map(|topic| {
        let id = topic.topic_id;
        topic.partitions.into_iter().map(move |partition| ((id, partition.partition_index), partition))
    });
    Ok(responses.collect())
}

/// Converts a proposal to its AlterPartition entry.
pub(super) fn partition_data(index: i32, change: &IsrChange) -> PartitionData {
    let member = |(replica, epoch): &(BrokerId, wire::ids::BrokerEpoch)| {
        BrokerState::default().with_broker_id(replica.0.into()).with_broker_epoch(epoch.0)
    };
    PartitionData::default()
        .with_partition_index(index)
        .with_leader_epoch(change.leader_epoch.0)
        .with_partition_epoch(change.partition_epoch)
        .with_new_isr_with_epochs(change.isr.iter().map(member).collect())
}

fn apply_response(proposal: &Proposal, data: Option<PartitionResponse>) {
    let Proposal { partition, change } = proposal;
    let Some(event) = response_event(change, data.as_ref(), Instant::now()) else { return };
    if let Event::IsrChanged { isr, .. } = &event {
        tracing::info!(partition = %partition.name(), ?isr, "ISR updated");
    } else {
        let error = data.and_then(|data| ResponseError::try_from_code(data.error_code));
        tracing::debug!(partition = %partition.name(), ?error, "the controller rejected the ISR change");
    }
    partition.step(event);
}

/// Converts an AlterPartition response into an event for the replica; `None` if the change's outcome is unknown.
pub(super) fn response_event(
    change: &IsrChange,
    response: Option<&PartitionResponse>,
    now: Instant,
) -> Option<Event> {
    use ResponseError::{FencedLeaderEpoch, InvalidUpdateVersion, NewLeaderElected};
    match response.map(|response| (response, ResponseError::try_from_code(response.error_code))) {
        Some((response, None)) => {
            let isr = response.isr.iter().map(|replica| BrokerId(replica.0)).collect();
            Some(Event::IsrChanged { isr, partition_epoch: response.partition_epoch })
        }
        // The outcome is unknown: an earlier attempt may have succeeded and its response been lost. Wait for the
        // next metadata update.
        Some((_, Some(InvalidUpdateVersion | FencedLeaderEpoch | NewLeaderElected))) => None,
        _ => Some(Event::IsrRefused { partition_epoch: change.partition_epoch, now }),
    }
}
