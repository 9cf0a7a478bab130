//! Helpers that run a command suggested by `plimsoll log-dirs --advise`, and that send the requests to move replicas.

use std::path::Path;
use std::process::Stdio;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest};
use kafka_protocol::protocol::StrBytes;
use tokio::process::Command;

use super::support::{PLIMSOLL, stdout};
use crate::cluster::Cluster;

/// Runs a suggested command verbatim, without a terminal or access to other programs.
pub(crate) async fn execute(command: &str) {
    let mut shell = Command::new("/bin/sh");
    shell.env("PATH", Path::new(PLIMSOLL).parent().unwrap()).args(["-c", command]).stdin(Stdio::null());
    stdout(shell.output().await.unwrap());
}

/// Reassigns a topic's only partition to `brokers`, or cancels its reassignment if that is `None`.
pub(crate) async fn alter_reassignment(cluster: &Cluster, topic: &str, brokers: Option<&[i32]>) {
    assert_eq!(try_reassignment(cluster, topic, brokers).await, 0);
}

/// Like [`alter_reassignment`], but returns the error code.
pub(crate) async fn try_reassignment(cluster: &Cluster, topic: &str, brokers: Option<&[i32]>) -> i16 {
    let replicas = brokers.map(|brokers| brokers.iter().map(|id| (*id).into()).collect());
    let topic = ReassignableTopic::default()
        .with_name(StrBytes::from_string(topic.to_owned()).into())
        .with_partitions(vec![ReassignablePartition::default().with_replicas(replicas)]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    cluster.client(1).await.call(request).await.unwrap().responses[0].partitions[0].error_code
}

/// Sends AlterReplicaLogDirs to move a topic's only partition to `path`, and returns the error code.
pub(crate) async fn alter_log_dir(cluster: &Cluster, broker: i32, topic: &str, path: &str) -> i16 {
    let topic = AlterReplicaLogDirTopic::default().with_name(StrBytes::from_string(topic.to_owned()).into());
    let directory = AlterReplicaLogDir::default().with_path(path.to_owned().into());
    let request = AlterReplicaLogDirsRequest::default()
        .with_dirs(vec![directory.with_topics(vec![topic.with_partitions(vec![0])])]);
    cluster.client(broker).await.call(request).await.unwrap().results[0].partitions[0].error_code
}
