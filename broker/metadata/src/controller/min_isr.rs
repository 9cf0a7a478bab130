//! Determines the `min.insync.replicas` value that the controller uses to maintain the ELR.
//!
//! The ELR is safe only while the controller's `min.insync.replicas` is no higher than the partition leader's. The
//! controller therefore reads the value only from the cluster metadata, which the leader also sees, and never from a
//! properties file.

use kafka_protocol::ResponseError;
use wire::ids::{BrokerId, TopicId, TopicName};
use wire::records::metadata::{ConfigRecord, PartitionChangeRecord};

use super::draft::{ApiError, Draft};
use super::eligibility::demote;
use super::partition::Election;
use crate::features::ELR_FEATURE;
use crate::image::{ConfigResource, MetadataImage, PartitionImage, TopicImage};

pub(super) const MIN_ISR: &str = "min.insync.replicas";
const CLUSTER: ConfigResource = ConfigResource::Broker(None);

pub(super) fn has_elr(image: &MetadataImage) -> bool {
    image.feature(ELR_FEATURE) > 0
}

/// Returns the effective `min.insync.replicas` for maintaining a partition's ELR. Any of `replicas` could become the
/// leader, so this is the lowest value that applies on any of their brokers, capped at the replica count.
pub(super) fn min_isr(image: &MetadataImage, topic: &str, replicas: &[BrokerId]) -> usize {
    if !has_elr(image) {
        return 1;
    }
    let value = |resource| image.config(&resource, MIN_ISR);
    let own = value(ConfigResource::Topic(topic.into()));
    let cluster = value(CLUSTER);
    let of_broker = |broker: &BrokerId| {
        let value = own.or_else(|| value(ConfigResource::Broker(Some(*broker)))).or(cluster);
        value.and_then(|value| value.parse().ok()).unwrap_or(1)
    };
    replicas.iter().map(of_broker).fold(replicas.len(), usize::min).max(1)
}

impl Draft<'_> {
    /// Refuses config changes that would let brokers disagree on `min.insync.replicas`.
    pub(super) fn check_min_isr(&self, resource: &ConfigResource, is_removal: bool) -> Result<(), ApiError> {
        let message = match resource {
            _ if !has_elr(self.image()) => return Ok(()),
            // Allow removing an existing per-broker value, because older releases allowed setting one.
            ConfigResource::Broker(Some(_)) if is_removal && self.has_min_isr(resource) => return Ok(()),
            ConfigResource::Broker(Some(_)) => {
                "min.insync.replicas cannot be altered for one broker while ELR is enabled: set it for a topic or as \
                 the default of all brokers"
            }
            ConfigResource::Broker(None) if is_removal => {
                "the cluster-wide min.insync.replicas cannot be removed while ELR is enabled: give it a value"
            }
            _ => return Ok(()),
        };
        Err(ApiError::new(ResponseError::InvalidConfig, message))
    }

    /// Sets the cluster-wide `min.insync.replicas`, if unset, to this controller's static value. Removes
    /// per-broker values.
    pub(super) fn unify_min_isr(&mut self) {
        let record = |resource: &ConfigResource, value| ConfigRecord {
            resource_type: resource.kind(),
            resource_name: resource.name(),
            name: MIN_ISR.to_owned(),
            value,
        };
        if !self.has_min_isr(&CLUSTER) {
            let inherited = self.rules.topic_config(self.image(), "", MIN_ISR);
            self.push(record(&CLUSTER, Some(inherited.as_deref().unwrap_or("1").trim().to_owned())));
        }
        for broker in self.brokers_with_min_isr() {
            self.push(record(&broker, None));
        }
    }

    /// Updates the partitions whose `min.insync.replicas` has changed since `before`. `only` limits this to one
    /// topic.
    pub(super) fn min_isr_changed(&mut self, before: &MetadataImage, only: Option<&TopicName>) {
        let changed = self.topic_partitions_where(|topic, partition| {
            let value = |image| (has_elr(image), min_isr(image, topic.name.as_str(), &partition.replicas));
            only.is_none_or(|name| *name == topic.name) && value(before) != value(self.image())
        });
        for (topic_id, partition_id) in changed {
            // With a lower `min.insync.replicas`, the leader could commit records that the ELR members lack, so they
            // are no longer safe to elect. Move them to the last known ELR. A leaderless partition keeps its ELR,
            // because it cannot commit anything.
            let is_changed = self.change_partition(topic_id, partition_id, Election::Needed, |partition| {
                let has_leader = partition.leader.is_some();
                demote(partition, |_| has_leader);
            });
            // Bump the partition epoch even if nothing else changed, so that the leader's ISR changes are rejected
            // until it has seen the new `min.insync.replicas`. Otherwise a replica could enter the ELR under the new
            // value while the leader keeps committing without it under the old one.
            if !is_changed {
                self.push(PartitionChangeRecord { topic_id, partition_id, ..Default::default() });
            }
        }
    }

    /// Moves ELR members that may be unsafe to elect to the last known ELR. Older releases allowed a leader to use a
    /// lower `min.insync.replicas` than the controller, so it may have committed records that these members lack.
    /// Also warns the operator to set a cluster-wide value. The controller does not set one itself, because that
    /// could override a higher value in the brokers' properties files.
    pub(super) fn review_inherited_min_isr(&mut self) {
        if !has_elr(self.image()) || (self.has_min_isr(&CLUSTER) && self.brokers_with_min_isr().is_empty()) {
            return;
        }
        tracing::warn!(
            "min.insync.replicas may differ between brokers, so fewer replicas stay eligible to lead; set the value that \
             the brokers use as the cluster-wide default, then remove any dynamic per-broker values"
        );
        let doubtful = self.topic_partitions_where(|topic, partition| {
            !partition.eligible.is_empty()
                && partition.isr.len() + partition.eligible.len() > 1
                && !self.has_min_isr(&ConfigResource::Topic(topic.name.clone()))
        });
        for (topic, index) in doubtful {
            self.change_partition(topic, index, Election::Needed, |partition| demote(partition, |_| true));
        }
    }

    fn has_min_isr(&self, resource: &ConfigResource) -> bool {
        self.image().config(resource, MIN_ISR).is_some()
    }

    fn brokers_with_min_isr(&self) -> Vec<ConfigResource> {
        let brokers = self.image().configured().filter(|it| matches!(it, ConfigResource::Broker(Some(_))));
        brokers.filter(|broker| self.has_min_isr(broker)).cloned().collect()
    }

    fn topic_partitions_where(
        &self,
        which: impl Fn(&TopicImage, &PartitionImage) -> bool,
    ) -> Vec<(TopicId, i32)> {
        let mut found = Vec::new();
        for topic in self.image().topics() {
            let partitions = topic.partitions.iter().filter(|(_, partition)| which(topic, partition));
            found.extend(partitions.map(|(index, _)| (topic.id, *index)));
        }
        found
    }
}
