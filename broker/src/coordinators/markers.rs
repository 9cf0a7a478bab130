//! Sends transaction markers to the partitions of a transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use coordinator::transaction::{Decision, Ending, Transactions};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode as _;
use metadata::PartitionImage;
use tokio::sync::watch;
use wire::ids::{BrokerId, LeaderEpoch, TopicName, TopicPartition};
use wire::messages::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::peers::{Peers, until};
use super::shards::Led;
use crate::join::join_all;
use crate::lifecycle::Metadata;
use crate::network::Backoff;
use crate::replica::ReplicaManager;

/// The maximum backoff before markers are sent again.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// A WriteTxnMarkers attempt that took this long probably waited for followers. It is retried on a separate
/// connection, so that it does not delay other requests.
const SLOW_ATTEMPT: Duration = Duration::from_secs(1);

/// Writes the markers of the transactions that a coordinator is committing or aborting. Runs while this broker leads
/// the coordinator's partition.
pub(super) async fn end_transactions(
    Led { shard, replica, epoch }: Led<Transactions>,
    replicas: Arc<ReplicaManager>,
    peers: Arc<Peers>,
    metadata: watch::Receiver<Metadata>,
) {
    // After a restore, a log can have markers of an epoch that the metadata has not reached. The controller ignores
    // the report of a coordinator that was merely replaced.
    let on_fenced = || {
        replicas.report_epoch(replica.id(), LeaderEpoch(epoch.0.saturating_add(1)));
    };
    let mut endings = FuturesUnordered::new();
    loop {
        for ending in shard.with(|transactions, _| transactions.take_endings()) {
            let peers = &peers;
            let metadata = &metadata;
            endings.push(async move {
                let is_superseded = write_markers(&ending, epoch, peers, metadata, on_fenced).await;
                (ending, is_superseded)
            });
        }
        tokio::select! {
            () = shard.background_work.notified() => {}
            Some((ending, is_superseded)) = endings.next() => shard.step(|transactions, now| {
                if is_superseded {
                    transactions.superseded(&ending, now);
                } else {
                    transactions.marked(&ending, now);
                }
            }),
        }
    }
}

/// Sends WriteTxnMarkers for a transaction, and retries until every partition has its marker, has been deleted, or has a
/// later epoch of the producer. Returns whether one has that. Calls `on_fenced` if one has a later coordinator epoch.
async fn write_markers(
    ending: &Ending,
    epoch: LeaderEpoch,
    peers: &Peers,
    metadata: &watch::Receiver<Metadata>,
    on_fenced: impl Fn(),
) -> bool {
    let mut missing = ending.partitions.clone();
    let mut is_superseded = false;
    let mut backoff = Backoff::up_to(BACKOFF_MAX);
    let mut slow_leaders = BTreeSet::new();
    loop {
        let leaders = by_leader(&mut missing, &metadata.borrow());
        let began = Instant::now();
        let requests = leaders.into_iter().map(async |(leader, partitions)| {
            let request = WriteTxnMarkersRequest { markers: vec![marker(ending, epoch, &partitions)] };
            let call = async {
                if slow_leaders.contains(&leader) {
                    peers.retry(leader, request).await
                } else {
                    peers.write_to(leader, partitions.clone(), request).await
                }
            };
            // Do not give up on a broker that still leads one of them. A retry could overtake this request, whose marker
            // would then end the producer's next transaction.
            let has_moved = |metadata: &Metadata| {
                partitions.iter().all(|it| {
                    partition_in(metadata, it).is_none_or(|partition| partition.leader != Some(leader))
                })
            };
            let results = tokio::select! {
                biased;
                response = call => match response {
                    Ok(response) => results(&response),
                    Err(error) => {
                        tracing::debug!(%leader, %error, "cannot send transaction markers to a broker");
                        Vec::new()
                    }
                },
                () = until(metadata, has_moved) => Vec::new(),
            };
            (leader, results, began.elapsed())
        });
        let attempts = join_all(requests).await;

        slow_leaders.clear();
        for (leader, results, elapsed) in attempts {
            for (partition, error) in results {
                match error {
                    None | Some(ResponseError::InvalidProducerEpoch) => {
                        is_superseded |= error.is_some();
                        missing.remove(&partition);
                    }
                    Some(ResponseError::TransactionCoordinatorFenced) => on_fenced(),
                    Some(_) => {}
                }
            }
            if elapsed >= SLOW_ATTEMPT {
                slow_leaders.insert(leader);
            }
        }
        if missing.is_empty() {
            return is_superseded;
        }
        backoff.wait().await;
    }
}

fn partition_in<'a>(metadata: &'a Metadata, name: &TopicPartition) -> Option<&'a PartitionImage> {
    metadata.image.topic(name.topic.as_str())?.partitions.get(&name.partition).map(Arc::as_ref)
}

/// Groups the partitions by their current leader, and removes deleted ones, which need no marker.
fn by_leader(
    partitions: &mut BTreeSet<TopicPartition>,
    metadata: &Metadata,
) -> BTreeMap<BrokerId, Vec<TopicPartition>> {
    let mut leaders = BTreeMap::<_, Vec<_>>::new();
    partitions.retain(|name| {
        let partition = partition_in(metadata, name);
        if let Some(leader) = partition.and_then(|partition| partition.leader) {
            leaders.entry(leader).or_default().push(name.clone());
        }
        partition.is_some()
    });
    leaders
}

fn marker(ending: &Ending, epoch: LeaderEpoch, partitions: &[TopicPartition]) -> WritableTxnMarker {
    let mut topics = BTreeMap::<&TopicName, Vec<i32>>::new();
    for name in partitions {
        topics.entry(&name.topic).or_default().push(name.partition);
    }
    let topic = |(name, partition_indexes): (&TopicName, _)| WritableTxnMarkerTopic {
        name: name.clone(),
        partition_indexes,
    };
    WritableTxnMarker {
        producer_id: ending.producer.id,
        producer_epoch: ending.producer.epoch,
        transaction_result: ending.decision == Decision::Commit,
        topics: topics.into_iter().map(topic).collect(),
        coordinator_epoch: epoch,
        transaction_version: if ending.is_of_next_epoch { 2 } else { 0 },
    }
}

/// Each partition of the response, with its error.
fn results(response: &WriteTxnMarkersResponse) -> Vec<(TopicPartition, Option<ResponseError>)> {
    let mut results = Vec::new();
    for topic in response.markers.iter().flat_map(|marker| &marker.topics) {
        for partition in &topic.partitions {
            let name = TopicPartition::new(topic.name.as_str(), partition.partition_index);
            results.push((name, partition.error_code.err()));
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use coordinator::journal::Producer;
    use futures::FutureExt as _;
    use wire::ids::{ProducerEpoch, ProducerId, TopicId};
    use wire::records::metadata::{MetadataRecord, PartitionChangeRecord, PartitionRecord, TopicRecord};

    use super::super::peers::tests::SilentBrokers;
    use super::*;

    #[tokio::test]
    async fn markers_that_wait_for_a_silent_broker_are_sent_again_once_it_leads_none_of_their_partitions() {
        let brokers = SilentBrokers::start();
        let topic_id = TopicId::random();
        brokers.apply(MetadataRecord::Topic(TopicRecord { name: "t".into(), topic_id }));
        for partition_id in 0..2 {
            let partition =
                PartitionRecord { partition_id, topic_id, leader: BrokerId(1), ..Default::default() };
            brokers.apply(MetadataRecord::Partition(partition));
        }
        let ending = Ending {
            transactional_id: "a".into(),
            producer: Producer { id: ProducerId(1), epoch: ProducerEpoch(0) },
            is_of_next_epoch: false,
            decision: Decision::Commit,
            partitions: [0, 1].map(|partition| TopicPartition::new("t", partition)).into(),
        };
        let metadata = brokers.metadata.subscribe();
        let start = |_| {
            let mut write =
                Box::pin(write_markers(&ending, LeaderEpoch(0), &brokers.peers, &metadata, || ()));
            assert!(tokio::task::unconstrained(&mut write).now_or_never().is_none());
            write
        };
        let mut writing = Box::pin(join_all((0..100).map(start)));

        // Both waits are shorter than the timeout of a connection.
        for (partition_id, wait_ms, is_sent) in [(0, 500, false), (1, 8000, true)] {
            let change =
                PartitionChangeRecord { partition_id, topic_id, leader: BrokerId(2), ..Default::default() };
            brokers.apply(MetadataRecord::PartitionChange(change));
            let is_dialled = tokio::select! {
                _ = &mut writing => unreachable!("no broker responds"),
                () = brokers.until_dialled(2) => true,
                () = tokio::time::sleep(Duration::from_millis(wait_ms)) => false,
            };
            assert_eq!(is_dialled, is_sent, "after partition {partition_id} has moved");
        }
    }
}
