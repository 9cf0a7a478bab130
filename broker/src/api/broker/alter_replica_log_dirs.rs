//! AlterReplicaLogDirs: moves replicas between this broker's log directories. A move works even if the source
//! directory is full.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use storage::{Pace, PartitionLog, RelocateError};
use tokio::time::Instant;
use wire::ids::{DirectoryId, TopicPartition};

use crate::api::broker::Broker;
use crate::network::RequestContext;

/// The time for which a request waits for a cancelled move to end, or for a future log to be created.
const TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let mut results = Vec::new();
    let mut moving = HashSet::new();
    for requested in request.dirs {
        let directory = find_directory(broker, Path::new(requested.path.as_str()));
        for topic in requested.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for index in topic.partitions {
                let name = TopicPartition::new(topic.name.0.as_str(), index);
                let error = async { relocate(broker, &name, directory?).await }.await.err();
                if error.is_none() {
                    moving.insert(name);
                }
                let result = AlterReplicaLogDirPartitionResult::default().with_partition_index(index);
                partitions.push(result.with_error_code(error.map_or(0, |error| error.code())));
            }
            let result = AlterReplicaLogDirTopicResult::default().with_topic_name(topic.name.clone());
            results.push(result.with_partitions(partitions));
        }
    }
    broker.logs.retain_requested_directories(|partition| exists(broker, partition));
    wait_for_futures(broker, &moving).await;
    AlterReplicaLogDirsResponse::default().with_results(results)
}

/// Waits for the future logs to be created. `kafka-reassign-partitions` reports a move as failed if
/// DescribeLogDirs shows neither a future log nor the new directory.
async fn wait_for_futures(broker: &Broker, moving: &HashSet<TopicPartition>) {
    let deadline = Instant::now() + TIMEOUT;
    while broker.logs.relocations_without_future().iter().any(|partition| moving.contains(partition))
        && Instant::now() < deadline
    {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn find_directory(broker: &Broker, path: &Path) -> Result<DirectoryId, ResponseError> {
    let found = broker.logs.directories().into_iter().find(|directory| directory.path == path);
    found.ok_or(ResponseError::LogDirNotFound)?.id.ok_or(ResponseError::KafkaStorageError)
}

/// Moves a replica to the directory `to`, and cancels any running move to another directory. Passing the replica's
/// current directory only cancels, which is how `kafka-reassign-partitions` cancels a move.
async fn relocate(broker: &Broker, partition: &TopicPartition, to: DirectoryId) -> Result<(), ResponseError> {
    let is_copy = |log: &PartitionLog| log.topic_partition() == partition && log.directory() == to;
    if broker.logs.futures().iter().any(is_copy) {
        return Ok(());
    }
    let deadline = Instant::now() + TIMEOUT;
    while broker.logs.pace_relocation(partition, Pace::Cancelled) {
        if Instant::now() >= deadline {
            return Err(ResponseError::ReassignmentInProgress);
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    broker.logs.relocate(partition, to).map_err(|error| match error {
        RelocateError::UnknownPartition(_) if !exists(broker, partition) => {
            ResponseError::UnknownTopicOrPartition
        }
        // As in Kafka, the replica is created in that directory once it is assigned. `kafka-reassign-partitions`
        // retries on REPLICA_NOT_AVAILABLE until then.
        RelocateError::UnknownPartition(_) => {
            broker.logs.request_directory(partition, to);
            ResponseError::ReplicaNotAvailable
        }
        RelocateError::UnknownDirectory(_) => ResponseError::LogDirNotFound,
        RelocateError::Unavailable(_) | RelocateError::Stopped => ResponseError::KafkaStorageError,
        RelocateError::Cordoned(_) => ResponseError::InvalidReplicaAssignment,
        RelocateError::InProgress(_) => ResponseError::ReassignmentInProgress,
        RelocateError::Thread(_) => ResponseError::UnknownServerError,
    })
}

fn exists(broker: &Broker, name: &TopicPartition) -> bool {
    broker
        .image()
        .topic(name.topic.as_str())
        .is_some_and(|topic| topic.partitions.contains_key(&name.partition))
}
