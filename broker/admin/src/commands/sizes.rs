//! The space that partitions take.

use std::collections::{BTreeSet, HashMap};

use wire::ids::TopicPartition;

use crate::client::{Admin, Selection, Topic};
use crate::terminal::Failures;

/// The sizes of the replicas on the brokers that responded.
#[derive(Default)]
pub(super) struct Sizes(HashMap<TopicPartition, Size>);

#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    /// The size of the partition's largest replica.
    pub(super) replica_bytes: u64,
    /// The size of all replicas.
    pub(super) total_bytes: u64,
}

impl Sizes {
    /// Requests the sizes from every broker that has a replica of `topics`.
    pub(super) async fn gather(admin: &Admin, topics: &[Topic], failures: &mut Failures) -> Self {
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let brokers: BTreeSet<_> = partitions.flat_map(|partition| &partition.replicas).copied().collect();

        let mut sizes = Self::default();
        for directory in
            failures.keep("sizes on broker", admin.log_dirs(brokers).await).into_values().flatten()
        {
            if let Some(error) = directory.error {
                failures.add(format_args!("sizes in {}", directory.path), error);
            }
            for replica in directory.replicas {
                let size = sizes.0.entry(replica.partition).or_default();
                size.replica_bytes = size.replica_bytes.max(replica.size_bytes);
                size.total_bytes += replica.size_bytes;
            }
        }
        sizes
    }

    pub(super) fn partition(&self, name: &TopicPartition) -> Option<Size> {
        self.0.get(name).copied()
    }

    /// Sums the sizes of the topic's partitions. Returns `None` if no replica's size is known.
    pub(super) fn topic(&self, topic: &Topic) -> Option<Size> {
        topic.partitions.iter().filter_map(|partition| self.partition(&partition.name)).reduce(|a, b| Size {
            replica_bytes: a.replica_bytes + b.replica_bytes,
            total_bytes: a.total_bytes + b.total_bytes,
        })
    }
}

/// The size of each partition's segments in remote storage. A partition whose size is unknown is absent.
pub(super) struct RemoteSizes(HashMap<TopicPartition, u64>);

impl RemoteSizes {
    pub(super) async fn gather(admin: &Admin, topics: &[Topic]) -> Self {
        let mut reporting = BTreeSet::new();
        let mut tiered = HashMap::<TopicPartition, Option<u64>>::new();
        for (broker, replicas) in admin.replica_details(topics, Selection::Tiered).await {
            let Ok(Some(replicas)) = replicas else { continue };
            reporting.insert(broker);
            for replica in replicas {
                let size = tiered.entry(replica.partition).or_default();
                *size = replica.remote_bytes.max(*size);
            }
        }

        let sizes = topics.iter().flat_map(|topic| &topic.partitions).filter_map(|partition| {
            // A leader that reports its tiered replicas and omits this one has no remote segments.
            let untiered = partition.leader.is_some_and(|leader| reporting.contains(&leader)).then_some(0);
            Some((partition.name.clone(), tiered.get(&partition.name).copied().unwrap_or(untiered)?))
        });
        Self(sizes.collect())
    }

    pub(super) fn partition(&self, name: &TopicPartition) -> Option<u64> {
        self.0.get(name).copied()
    }

    /// Sums the sizes of the topic's partitions. Returns `None` if any is unknown.
    pub(super) fn topic(&self, topic: &Topic) -> Option<u64> {
        topic.partitions.iter().map(|partition| self.partition(&partition.name)).sum()
    }
}
