//! The log directories of brokers, and the replicas in them.

use std::collections::HashMap;

use wire::ids::{BrokerId, TopicPartition};
use wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResult};

use super::{Admin, Error, Peer, Results, check};

/// A log directory.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LogDir {
    /// Its absolute path.
    pub path: String,
    /// The error, if the directory is offline.
    pub error: Option<Error>,
    /// The size of its filesystem, if the broker reports it.
    pub total_bytes: Option<u64>,
    /// The free bytes of its filesystem, if the broker reports them.
    pub usable_bytes: Option<u64>,
    /// Whether the directory is cordoned, and so accepts no new replicas.
    pub is_cordoned: bool,
    /// Its replicas.
    pub replicas: Vec<Replica>,
}

/// A replica in a log directory.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Replica {
    /// The replica's partition.
    pub partition: TopicPartition,
    /// The size of its local segments.
    pub size_bytes: u64,
    /// The number of offsets by which the replica trails the high watermark. For a future replica, this is the lag
    /// behind the replica that it will replace.
    pub offset_lag: i64,
    /// Whether this is a future replica, that is, the destination copy of a move between two log directories of the
    /// broker.
    pub is_future: bool,
}

impl LogDir {
    /// Whether these directories of one broker are all cordoned, so that no assignment may name it.
    #[must_use]
    pub fn are_all_cordoned<'a>(directories: impl IntoIterator<Item = &'a Self>) -> bool {
        let mut online = directories.into_iter().filter(|directory| directory.error.is_none()).peekable();
        online.peek().is_some() && online.all(|directory| directory.is_cordoned)
    }

    /// The size of each partition's largest replica in these directories, to which a new replica grows.
    #[must_use]
    pub fn largest_replicas<'a>(
        directories: impl IntoIterator<Item = &'a Self>,
    ) -> HashMap<TopicPartition, u64> {
        let mut sizes = HashMap::<TopicPartition, u64>::new();
        for replica in directories.into_iter().flat_map(|directory| &directory.replicas) {
            let largest = sizes.entry(replica.partition.clone()).or_default();
            *largest = replica.size_bytes.max(*largest);
        }
        sizes
    }
}

impl Admin {
    /// The log directories of each of `brokers`.
    pub async fn log_dirs(
        &self,
        brokers: impl IntoIterator<Item = BrokerId>,
    ) -> Results<BrokerId, Vec<LogDir>> {
        self.on_brokers(brokers, Peer::log_dirs).await
    }
}

impl Peer {
    /// The broker's log directories.
    ///
    /// # Errors
    /// If it does not respond, or refuses.
    pub async fn log_dirs(&self) -> Result<Vec<LogDir>, Error> {
        let response = self.call(DescribeLogDirsRequest::default()).await?;
        check(response.error_code, None)?;
        Ok(response.results.into_iter().map(log_dir).collect())
    }
}

fn log_dir(described: DescribeLogDirsResult) -> LogDir {
    let replicas = described.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|replica| Replica {
            partition: TopicPartition { topic: topic.name.clone(), partition: replica.partition_index },
            size_bytes: u64::try_from(replica.partition_size).unwrap_or_default(),
            offset_lag: replica.offset_lag,
            is_future: replica.is_future_key,
        })
    });
    LogDir {
        replicas: replicas.collect(),
        path: described.log_dir,
        error: check(described.error_code, None).err(),
        total_bytes: u64::try_from(described.total_bytes).ok(),
        usable_bytes: u64::try_from(described.usable_bytes).ok(),
        is_cordoned: described.is_cordoned,
    }
}
