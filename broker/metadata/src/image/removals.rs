//! The history of deleted topics and removed replicas. A broker deletes a log only if this history lists it.
//!
//! A snapshot stores the history as ordinary records, so that Apache Kafka's brokers and earlier releases can load
//! it. A deleted topic is a `TopicRecord` followed by its `RemoveTopicRecord`. Removed replicas are listed in an
//! extra `PartitionRecord` before the partition's current one.

use imbl::{OrdMap, Vector};
use wire::ids::{BrokerId, DirectoryId, LeaderEpoch, TopicId, TopicName};
use wire::records::metadata::{MetadataRecord, PartitionRecord, RemoveTopicRecord, TopicRecord};

use super::PartitionImage;

/// The most topic deletions to remember. A broker that missed an older deletion keeps the log as a stray
/// partition.
const DELETED_TOPICS_MAX: usize = 100_000;

/// The topics that were deleted, and the replicas that reassignments removed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Removals {
    topics: OrdMap<TopicId, TopicName>,
    /// The keys of `topics`, oldest first.
    order: Vector<TopicId>,
    replicas: OrdMap<TopicId, OrdMap<i32, RemovedReplicas>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct RemovedReplicas {
    brokers: Vec<BrokerId>,
    /// The last leader epoch in which any of `brokers` was a replica.
    leader_epoch: LeaderEpoch,
}

impl Removals {
    /// The name of the topic with this id, if it was deleted.
    #[must_use]
    pub fn deleted_topic(&self, id: TopicId) -> Option<&TopicName> {
        self.topics.get(&id)
    }

    /// Whether a deleted topic had this name.
    #[must_use]
    pub fn was_deleted(&self, name: &TopicName) -> bool {
        self.topics.values().any(|deleted| deleted == name)
    }

    /// Returns the highest leader epoch that the broker's log can contain, if a reassignment removed its replica.
    /// Returns `None` otherwise.
    #[must_use]
    pub fn removed_replica(&self, topic: TopicId, partition: i32, broker: BrokerId) -> Option<LeaderEpoch> {
        let removed = self.replicas.get(&topic)?.get(&partition)?;
        removed.brokers.contains(&broker).then_some(removed.leader_epoch)
    }

    pub(super) fn delete_topic(&mut self, id: TopicId, name: TopicName) {
        self.replicas.remove(&id);
        if self.topics.insert(id, name).is_none() {
            self.order.push_back(id);
        }
        if self.order.len() > DELETED_TOPICS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.topics.remove(&oldest);
        }
    }

    pub(super) fn change_replicas(
        &mut self,
        topic: TopicId,
        index: i32,
        before: &PartitionImage,
        replicas: &[BrokerId],
    ) {
        let mut partitions = self.replicas.remove(&topic).unwrap_or_default();
        let mut removed = partitions.remove(&index).unwrap_or_default();
        removed.brokers.retain(|broker| !replicas.contains(broker));
        for broker in before.replicas.iter().filter(|broker| !replicas.contains(broker)) {
            removed.brokers.push(*broker);
            removed.leader_epoch = before.leader_epoch;
        }
        if !removed.brokers.is_empty() {
            partitions.insert(index, removed);
        }
        if !partitions.is_empty() {
            self.replicas.insert(topic, partitions);
        }
    }

    /// The snapshot records for deleted topics. They must precede the existing topics, which may reuse the names.
    pub(super) fn topic_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let deleted = self.order.iter().filter_map(|id| Some((*id, self.topics.get(id)?.clone())));
        deleted.flat_map(|(topic_id, name)| {
            [TopicRecord { name, topic_id }.into(), RemoveTopicRecord { topic_id }.into()]
        })
    }

    /// The snapshot records for a topic's removed replicas. They must precede the topic's current partition
    /// records.
    pub(super) fn replica_records(&self, topic_id: TopicId) -> impl Iterator<Item = MetadataRecord> {
        self.replicas.get(&topic_id).into_iter().flatten().map(move |(index, removed)| {
            MetadataRecord::from(PartitionRecord {
                partition_id: *index,
                topic_id,
                replicas: removed.brokers.clone(),
                directories: vec![DirectoryId::UNASSIGNED; removed.brokers.len()],
                leader_epoch: removed.leader_epoch,
                ..PartitionRecord::default()
            })
        })
    }
}
