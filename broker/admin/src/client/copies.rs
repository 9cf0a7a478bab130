//! The progress of the moves between brokers and between directories.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;

use wire::ids::{BrokerId, TopicPartition};

use super::{Admin, Error, LogDir, Reassignment, Results};
use crate::terminal::bytes;

/// The moves in progress.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Moves {
    /// The moves between brokers.
    pub reassignments: BTreeMap<TopicPartition, Reassignment>,
    /// The replicas that are being copied, sorted by partition.
    pub copies: Vec<NewReplica>,
    /// The brokers whose log directories could not be described, each with the error.
    pub gaps: Vec<(BrokerId, Error)>,
    /// The brokers that are not running. Their moves between directories are unknown, and resume when they start.
    pub down: Vec<BrokerId>,
}

/// A replica that is being copied.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NewReplica {
    /// The replica's partition.
    pub partition: TopicPartition,
    /// The broker that receives the replica.
    pub broker: BrokerId,
    /// The target log directory, once the broker has created the replica.
    pub directory: Option<String>,
    /// The source log directory, if the replica is moving between two directories of the same broker.
    pub source_directory: Option<String>,
    /// The bytes copied so far.
    pub copied_bytes: u64,
    /// The size of the partition's largest replica.
    pub total_bytes: u64,
    /// Whether a replica that is being copied from has reported its size. If not, `total_bytes` is only a minimum.
    pub is_total_known: bool,
}

/// The sum of several copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyProgress {
    /// The bytes copied so far.
    pub copied_bytes: u64,
    /// The bytes to copy in all.
    pub total_bytes: u64,
    /// If not, `total_bytes` is only a minimum.
    pub is_total_known: bool,
}

impl fmt::Display for CopyProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.is_total_known { "" } else { "at least " };
        write!(f, "{} of {bound}{}", bytes(self.copied_bytes), bytes(self.total_bytes))
    }
}

impl NewReplica {
    /// Finds the replicas that are being copied, sorted by partition, from the results of [`Admin::reassignments`] and
    /// [`Admin::log_dirs`].
    #[must_use]
    pub fn find(
        reassignments: &BTreeMap<TopicPartition, Reassignment>,
        directories: &Results<BrokerId, Vec<LogDir>>,
    ) -> Vec<Self> {
        let largest = LazyCell::new(|| LogDir::largest_replicas(directories.values().flatten().flatten()));
        let mut current = HashMap::new();
        let mut futures = Vec::new();
        for (broker, described) in directories {
            for directory in described.iter().flatten() {
                for replica in &directory.replicas {
                    let stored = (&directory.path, replica.size_bytes);
                    if replica.is_future {
                        futures.push((&replica.partition, *broker, stored));
                    } else {
                        current.insert((&replica.partition, *broker), stored);
                    }
                }
            }
        }

        let copy = |partition: &TopicPartition, broker, stored: Option<(&String, u64)>| Self {
            partition: partition.clone(),
            broker,
            directory: stored.map(|(path, _)| path.clone()),
            source_directory: None,
            copied_bytes: stored.map_or(0, |(_, size)| size),
            total_bytes: largest.get(partition).copied().unwrap_or_default(),
            is_total_known: true,
        };
        let mut copies = Vec::new();
        for (partition, reassignment) in reassignments {
            let mut sources = reassignment.replicas.iter().filter(|id| !reassignment.adding.contains(id));
            let is_total_known = sources.any(|id| current.contains_key(&(partition, *id)));
            for broker in &reassignment.adding {
                let stored = current.get(&(partition, *broker)).copied();
                copies.push(Self { is_total_known, ..copy(partition, *broker, stored) });
            }
        }
        for (partition, broker, stored) in futures {
            let source_directory = current.get(&(partition, broker)).map(|(path, _)| (*path).clone());
            copies.push(Self { source_directory, ..copy(partition, broker, Some(stored)) });
        }
        copies.sort_by(|a, b| a.partition.cmp(&b.partition));
        copies
    }
}

impl Moves {
    /// Whether a replica of the partition is moving.
    #[must_use]
    pub fn includes(&self, partition: &TopicPartition) -> bool {
        self.reassignments.contains_key(partition)
            || self.copies.iter().any(|copy| copy.partition == *partition)
    }

    /// Sums the copies of `partitions`. A new replica that is itself being moved to another directory of its broker is in
    /// `copies` twice, and only its future log counts.
    #[must_use]
    pub fn progress(&self, partitions: &BTreeSet<TopicPartition>) -> CopyProgress {
        let mut by_replica = HashMap::new();
        for copy in self.copies.iter().filter(|copy| partitions.contains(&copy.partition)) {
            let counted = by_replica.entry((&copy.partition, copy.broker)).or_insert(copy);
            if copy.source_directory.is_some() {
                *counted = copy;
            }
        }
        CopyProgress {
            copied_bytes: by_replica.values().map(|copy| copy.copied_bytes).fold(0, u64::saturating_add),
            total_bytes: by_replica.values().map(|copy| copy.total_bytes).fold(0, u64::saturating_add),
            is_total_known: by_replica.values().all(|copy| copy.is_total_known),
        }
    }
}

impl Admin {
    /// Lists the moves in progress.
    ///
    /// # Errors
    /// If no controller responds in time, or it refuses.
    pub async fn moves(&self) -> Result<Moves, Error> {
        let reassignments = self.reassignments().await?;
        let cluster = self.cluster().await?;
        let directories = self.log_dirs(cluster.running()).await;
        let copies = NewReplica::find(&reassignments, &directories);
        let gaps = directories.into_iter().filter_map(|(broker, it)| Some((broker, it.err()?))).collect();
        let down = cluster.brokers.iter().filter(|it| it.is_fenced).map(|it| it.id).collect();
        Ok(Moves { copies, reassignments, gaps, down })
    }

    /// Checks that each partition would still have an in-sync replica if its reassignment were cancelled. With
    /// unclean leader election enabled, the controller would accept an unsafe cancellation, and records would be
    /// lost.
    pub(crate) async fn check_cancellations<'a>(
        &self,
        reassignments: impl IntoIterator<Item = (&'a TopicPartition, &'a Reassignment)> + Clone,
    ) -> Results<TopicPartition, ()> {
        let topics =
            self.topics(reassignments.clone().into_iter().map(|(name, _)| name.topic.to_string())).await;
        let check = |name: &TopicPartition, reassignment: &Reassignment| {
            let topic =
                topics.get(name.topic.as_str()).ok_or(Error::Omitted)?.as_ref().map_err(Clone::clone)?;
            let isr = &topic.partition(name.partition).ok_or(Error::Omitted)?.isr;
            let keeps_one = isr.iter().any(|broker| !reassignment.adding.contains(broker));
            (keeps_one || reassignment.adding.is_empty()).then_some(()).ok_or(Error::NoOldReplicaInSync)
        };
        reassignments.into_iter().map(|(name, it)| (name.clone(), check(name, it))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_replica_with_a_future_log_counts_once() {
        let copies = [(0, 2, None, 1), (0, 2, Some("/a"), 2), (0, 3, None, 4), (1, 2, None, 8)];
        let copies =
            copies.map(|(partition, broker, source, copied_bytes): (_, _, Option<&str>, _)| NewReplica {
                partition: TopicPartition::new("t", partition),
                broker: BrokerId(broker),
                directory: None,
                source_directory: source.map(str::to_owned),
                copied_bytes,
                total_bytes: 10,
                is_total_known: partition == 0,
            });
        let moves = Moves { copies: copies.to_vec(), ..Moves::default() };
        let of = |count| moves.progress(&(0..count).map(|index| TopicPartition::new("t", index)).collect());
        assert_eq!(of(1), CopyProgress { copied_bytes: 6, total_bytes: 20, is_total_known: true });
        assert_eq!(of(2), CopyProgress { copied_bytes: 14, total_bytes: 30, is_total_known: false });
    }
}
