//! Log directories, and moves between them (KIP-113, KIP-827).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};

use super::topics::{name, text};
use super::{Operator, OperatorError, check_error_code};

/// One log directory as its broker describes it.
#[derive(Clone, Debug)]
pub struct LogDir {
    /// The log directory's path, as configured.
    pub path: PathBuf,
    /// The error that the broker reports for the directory, for example if it is offline. When there is an error, the
    /// broker omits the directory's sizes and replicas.
    pub error: Option<ResponseError>,
    /// The size of the directory's filesystem.
    pub total_bytes: Option<u64>,
    /// The free bytes.
    pub usable_bytes: Option<u64>,
    /// The size of each replica, by `topic-partition`.
    pub replicas: BTreeMap<String, u64>,
}

impl Operator {
    /// Starts moving replicas of the broker `node` into its log directory `path`.
    pub(crate) fn move_replicas(
        &self,
        node: i32,
        topic: &str,
        partitions: Vec<i32>,
        path: &Path,
    ) -> Result<(), OperatorError> {
        let moved = AlterReplicaLogDirTopic::default().with_name(name(topic)).with_partitions(partitions);
        let directory =
            AlterReplicaLogDir::default().with_path(text(&path.to_string_lossy())).with_topics(vec![moved]);
        let response =
            self.call_node(node, &AlterReplicaLogDirsRequest::default().with_dirs(vec![directory]), 2)?;
        response.results.iter().flat_map(|result| &result.partitions).try_for_each(|result| {
            check_error_code(|| format!("moving {topic}-{}", result.partition_index), result.error_code, None)
        })
    }

    /// The log directories of the broker `node`.
    ///
    /// # Errors
    /// When that broker does not respond.
    pub fn log_dirs(&self, node: i32) -> Result<Vec<LogDir>, OperatorError> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let response = self.call_node(node, &request, 4)?;

        let bytes = |bytes: i64| u64::try_from(bytes).ok();
        let described = response.results.into_iter().map(|dir| LogDir {
            path: dir.log_dir.as_str().into(),
            error: ResponseError::try_from_code(dir.error_code),
            total_bytes: bytes(dir.total_bytes),
            usable_bytes: bytes(dir.usable_bytes),
            replicas: dir
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
                .map(|(topic, partition)| {
                    (
                        format!("{}-{}", topic.name.as_str(), partition.partition_index),
                        bytes(partition.partition_size).unwrap_or(0),
                    )
                })
                .collect(),
        });
        Ok(described.collect())
    }
}
