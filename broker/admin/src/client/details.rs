//! Details of replicas that Kafka's public APIs do not report.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use wire::ids::{BrokerId, TopicPartition};

use super::{Admin, Error, Peer, Results, Topic};

/// Reads the details of replicas through an API of the broker's own.
pub trait Inspect: Send + Sync {
    /// Describes the broker's replicas of `topics`; `None` if the broker has no such API.
    fn replicas<'a>(
        &'a self,
        peer: &'a Peer,
        topics: &'a [String],
        selection: Selection,
    ) -> BoxFuture<'a, Result<Option<Vec<ReplicaDetails>>, Error>>;
}

/// The replicas to describe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Selection {
    /// Every replica.
    All,
    /// The replicas that use tiered storage.
    Tiered,
}

/// The segments of one replica.
#[derive(Clone, Debug)]
pub struct ReplicaDetails {
    pub(crate) partition: TopicPartition,
    /// The end offset and the size of each local segment.
    pub(crate) segments: Vec<(i64, u64)>,
    pub(crate) remote_bytes: Option<u64>,
}

impl ReplicaDetails {
    /// `segments` has the end offset and the size of each local segment, the oldest first. `remote_bytes` is the size
    /// of the partition's remote segments, if the replica knows it.
    #[must_use]
    pub const fn new(
        partition: TopicPartition,
        segments: Vec<(i64, u64)>,
        remote_bytes: Option<u64>,
    ) -> Self {
        Self { partition, segments, remote_bytes }
    }
}

impl Admin {
    /// Lets commands show remote sizes, and bound the effect of `retention.bytes` by whole segments.
    #[must_use]
    pub fn with_inspector(self, inspector: impl Inspect + 'static) -> Self {
        Self { inspector: Some(Box::new(inspector)), ..self }
    }

    /// Describes the replicas of `topics` on each broker that has one. A broker without the API has `None`.
    pub(crate) async fn replica_details(
        &self,
        topics: &[Topic],
        selection: Selection,
    ) -> Results<BrokerId, Option<Vec<ReplicaDetails>>> {
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let brokers: BTreeSet<_> = partitions.flat_map(|partition| &partition.replicas).copied().collect();
        let names: Vec<_> = topics.iter().map(|topic| topic.name.to_string()).collect();
        let inspect = async |peer: &Peer| match &self.inspector {
            Some(inspector) => inspector.replicas(peer, &names, selection).await,
            None => Ok(None),
        };
        self.on_brokers(brokers, inspect).await
    }
}
