//! Tells the controller which log directory each replica is in (AssignReplicasToDirs, KIP-858): it must know
//! whom a full or lost directory takes with it.

use std::collections::HashMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::AssignReplicasToDirsRequest;
use kafka_protocol::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use tokio::sync::{mpsc, watch};
use wire::ids::{BrokerId, DirectoryId, TopicId};

use crate::lifecycle::{BrokerStatus, Controllers};
use crate::network::Backoff;

/// As many as the controller takes at once.
const REPLICAS_MAX: usize = 2000;

/// A replica and its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Placed {
    pub(super) topic_id: TopicId,
    pub(super) partition: i32,
    pub(super) directory: DirectoryId,
}

/// Runs until the replica manager is dropped.
pub(super) async fn tell(
    me: BrokerId,
    controllers: Arc<Controllers>,
    broker_status: watch::Receiver<BrokerStatus>,
    mut placed: mpsc::UnboundedReceiver<Placed>,
) {
    let mut batch = Vec::new();
    let mut backoff = Backoff::default();
    while !batch.is_empty() || placed.recv_many(&mut batch, REPLICAS_MAX).await > 0 {
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(me.0.into())
            .with_broker_epoch(broker_status.borrow().epoch.map_or(-1, |epoch| epoch.0))
            .with_directories(by_directory(&batch));
        let refused = match controllers.call(request).await {
            Ok(response) => ResponseError::try_from_code(response.error_code).map(|error| error.to_string()),
            Err(error) => Some(error.to_string()),
        };
        match refused {
            None => {
                batch.clear();
                backoff.reset();
            }
            Some(error) => {
                tracing::debug!(error, replicas = batch.len(), "AssignReplicasToDirs failed; retrying");
                backoff.wait().await;
            }
        }
    }
}

fn by_directory(placed: &[Placed]) -> Vec<DirectoryData> {
    let mut directories: HashMap<DirectoryId, HashMap<TopicId, Vec<PartitionData>>> = HashMap::new();
    for Placed { topic_id, partition, directory } in placed {
        let partitions = directories.entry(*directory).or_default().entry(*topic_id).or_default();
        partitions.push(PartitionData::default().with_partition_index(*partition));
    }
    let topic =
        |(id, partitions): (TopicId, _)| TopicData::default().with_topic_id(id.0).with_partitions(partitions);
    let directory = |(id, topics): (DirectoryId, HashMap<_, _>)| {
        DirectoryData::default().with_id(id.0).with_topics(topics.into_iter().map(topic).collect())
    };
    directories.into_iter().map(directory).collect()
}
