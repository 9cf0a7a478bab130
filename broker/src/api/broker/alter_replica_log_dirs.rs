//! AlterReplicaLogDirs: moves replicas between this broker's log directories, also out of a full one.

use std::path::Path;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use storage::RelocateError;
use wire::ids::{DirectoryId, TopicPartition};

use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let mut results = Vec::new();
    for asked in request.dirs {
        let directory = find_directory(broker, Path::new(asked.path.as_str()));
        for topic in asked.topics {
            let relocate = |index: i32| {
                let error = directory
                    .and_then(|to| relocate(broker, &TopicPartition::new(topic.name.0.as_str(), index), to));
                let result = AlterReplicaLogDirPartitionResult::default().with_partition_index(index);
                result.with_error_code(error.err().map_or(0, |error| error.code()))
            };
            let partitions = topic.partitions.iter().copied().map(relocate).collect();
            let result = AlterReplicaLogDirTopicResult::default().with_topic_name(topic.name.clone());
            results.push(result.with_partitions(partitions));
        }
    }
    AlterReplicaLogDirsResponse::default().with_results(results)
}

fn find_directory(broker: &Broker, path: &Path) -> Result<DirectoryId, ResponseError> {
    let found = broker.logs.directories().into_iter().find(|directory| directory.path == path);
    found.ok_or(ResponseError::LogDirNotFound)?.id.ok_or(ResponseError::KafkaStorageError)
}

fn relocate(broker: &Broker, partition: &TopicPartition, to: DirectoryId) -> Result<(), ResponseError> {
    broker.logs.relocate(partition, to).map_err(|error| match error {
        RelocateError::UnknownPartition(_) if !exists(broker, partition) => {
            ResponseError::UnknownTopicOrPartition
        }
        // Kafka's tool asks again until a replica that is new to this broker is there.
        RelocateError::UnknownPartition(_) => ResponseError::ReplicaNotAvailable,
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
