//! The topics of a run, and their partitions.

use std::collections::BTreeSet;

use coordinator::group::{Topic, Topics};
use wire::ids::{TopicId, TopicPartition};

use super::plan::TopicSet;

pub(super) const NAMES: [&str; 3] = ["t0", "t1", "t2"];

/// A topic id and a partition index. Using the id keeps a recreated topic's partitions distinct from the deleted
/// topic's.
pub(super) type Partition = (TopicId, i32);
pub(super) type Partitions = BTreeSet<Partition>;

pub(super) fn names(set: TopicSet) -> impl Iterator<Item = &'static str> {
    NAMES.into_iter().enumerate().filter(move |(at, _)| set & (1 << at) != 0).map(|(_, name)| name)
}

/// The partitions of those topics in `set` that exist.
pub(super) fn partitions(set: TopicSet, cluster: &dyn Topics) -> Partitions {
    let of_topic = |topic: Topic| (0..topic.partitions).map(move |index| (topic.id, index));
    names(set).filter_map(|name| cluster.by_name(name)).flat_map(of_topic).collect()
}

/// Resolves a topic name and partition indexes to partitions, skipping any that do not exist.
pub(super) fn resolve(name: &str, indexes: &[i32], cluster: &dyn Topics) -> Vec<Partition> {
    let Some(topic) = cluster.by_name(name) else { return Vec::new() };
    indexes.iter().filter(|index| **index < topic.partitions).map(|index| (topic.id, *index)).collect()
}

/// Converts a partition's topic id to the topic name. Returns `None` if the topic was deleted.
pub(super) fn named((topic_id, index): Partition, cluster: &dyn Topics) -> Option<TopicPartition> {
    cluster.by_id(topic_id).map(|topic| TopicPartition { topic: topic.name, partition: index })
}
