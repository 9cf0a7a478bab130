//! WriteTxnMarkers: writes commit and abort markers to the partitions that this broker leads.

use std::sync::Arc;
use std::time::Duration;

use coordinator::group::Groups;
use coordinator::journal::Producer;
use kafka_protocol::ResponseError;
use storage::Origin;
use tokio::time::Instant;
use uuid::Uuid;
use wire::batch::{BatchBuilder, Marker};
use wire::ids::TopicPartition;
use wire::messages::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use crate::api::broker::Broker;
use crate::coordinators::internal_topics::OFFSETS_TOPIC;
use crate::join::join_all;
use crate::network::RequestContext;
use crate::replica::{Acks, Partition};

/// The time to wait for a marker to be committed. The coordinator retries after a timeout.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The first transaction version whose markers carry the producer's next epoch (KIP-890).
const EPOCH_PER_TRANSACTION: i8 = 2;

/// A commit or abort marker to write, and the producer whose transaction it ends.
#[derive(Clone, Copy)]
struct End {
    producer: Producer,
    marker: Marker,
    is_of_next_epoch: bool,
}

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let markers = join_all(request.markers.into_iter().map(|marker| write(broker, marker))).await;
    WriteTxnMarkersResponse { markers }
}

async fn write(broker: &Broker, requested: WritableTxnMarker) -> WritableTxnMarkerResult {
    let end = End {
        producer: Producer { id: requested.producer_id, epoch: requested.producer_epoch },
        marker: Marker {
            committed: requested.transaction_result,
            coordinator_epoch: requested.coordinator_epoch.0,
        },
        is_of_next_epoch: requested.transaction_version >= EPOCH_PER_TRANSACTION,
    };
    let topics = requested.topics.into_iter().map(async |topic| {
        let partitions = topic.partition_indexes.iter().map(async |partition| {
            let written = write_to(broker, TopicPartition::new(topic.name.as_str(), *partition), end).await;
            WritableTxnMarkerPartitionResult {
                partition_index: *partition,
                error_code: written.map_or_else(|error| error.code(), |()| 0),
            }
        });
        let partitions = join_all(partitions).await;
        WritableTxnMarkerTopicResult { name: topic.name.clone(), partitions }
    });
    WritableTxnMarkerResult { producer_id: requested.producer_id, topics: join_all(topics).await }
}

async fn write_to(broker: &Broker, to: TopicPartition, end: End) -> Result<(), ResponseError> {
    let End { producer, marker, is_of_next_epoch } = end;
    // Stop accepting this transaction's writes first: a write after the marker would leave a hanging transaction.
    broker.coordinators.end_admission(&to, producer.id).await;
    let replica = broker.replicas.find(to.topic.as_str(), Uuid::nil(), to.partition);
    let replica = replica.map_err(|error| error.response_error())?;
    if to.topic.as_str() == OFFSETS_TOPIC {
        let written = tokio::time::timeout(TIMEOUT, write_to_groups(broker, &replica, end));
        return written.await.map_err(|_| ResponseError::RequestTimedOut)?;
    }
    let batch = BatchBuilder::marker(producer.id, producer.epoch, marker, storage::now_ms());
    let acks = Acks::All(Instant::now() + TIMEOUT);
    replica
        .append(batch, Origin::of_marker(is_of_next_epoch), acks)
        .await
        .map_err(|error| error.response_error())?;
    Ok(())
}

/// Writes through the group coordinator, which must see offset commits and markers in log order.
async fn write_to_groups(broker: &Broker, replica: &Partition, end: End) -> Result<(), ResponseError> {
    use ResponseError::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    let step = |groups: &mut Groups, reply, _| {
        groups.write_end(end.producer, end.marker, end.is_of_next_epoch, reply)
    };
    match broker.coordinators.ask_groups_of(replica.name().partition, step).await.flatten() {
        Err(NotCoordinator) if has_later_coordinator(replica, end).await => {
            Err(ResponseError::TransactionCoordinatorFenced)
        }
        // After one of these errors, Kafka's transaction coordinator would never send the marker again.
        Err(NotCoordinator | CoordinatorLoadInProgress | CoordinatorNotAvailable) => {
            Err(ResponseError::NotLeaderOrFollower)
        }
        written => written,
    }
}

/// Whether this replica leads, and has a marker for the producer from a later coordinator epoch.
async fn has_later_coordinator(replica: &Partition, end: End) -> bool {
    if replica.leading(|_| ()).is_none() {
        return false;
    }
    let Ok(producers) = replica.log().active_producers().await else { return false };
    producers
        .iter()
        .any(|(id, it)| *id == end.producer.id && it.coordinator_epoch > end.marker.coordinator_epoch)
}
