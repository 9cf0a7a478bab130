//! The ISRs that a controller found when it became active, and whose leaders it has not heard from since.
//!
//! After a crash or a restore of the whole cluster, their members leave one after another, and only the last
//! `min.insync.replicas` stay eligible. But no leader commits a record in between, unless it dies before its first
//! heartbeat, so by the metadata every member has all committed records. Unclean recovery needs them after a restore,
//! when the eligible replica's snapshot can precede its return to the ISR.
//!
//! They exist only in the active controller's memory. Its predecessor may have removed some or all of the members, so an
//! inherited ISR can be incomplete, and is empty for a partition that had no leader.

use std::collections::{BTreeMap, BTreeSet};

use wire::ids::{BrokerId, LeaderEpoch, TopicId};

use super::eligibility::Loss;
use crate::image::{MetadataImage, PartitionImage};

#[derive(Clone, Debug, Default)]
pub(super) struct InheritedIsrs {
    /// The brokers whose processes were running by the metadata, and have sent no heartbeat and no ISR change since.
    silent: BTreeSet<BrokerId>,
    /// Whether any of those processes has been heard from.
    has_survivor: bool,
    partitions: BTreeMap<(TopicId, i32), InheritedIsr>,
}

/// A partition's state before its first change by this controller.
#[derive(Clone, Debug, Default)]
pub(super) struct InheritedIsr {
    pub(super) members: Vec<BrokerId>,
    pub(super) leader: Option<(BrokerId, LeaderEpoch)>,
}

impl InheritedIsrs {
    pub(super) fn new(brokers: impl Iterator<Item = BrokerId>) -> Self {
        Self { silent: brokers.collect(), ..Self::default() }
    }

    pub(super) fn note_leaderless(&mut self, image: &MetadataImage) {
        for topic in image.topics() {
            for (index, partition) in &topic.partitions {
                if partition.leader.is_none() {
                    self.partitions.insert((topic.id, *index), InheritedIsr::default());
                }
            }
        }
    }

    pub(super) fn note_contact(&mut self, broker: BrokerId) {
        self.has_survivor |= self.silent.remove(&broker);
    }

    /// Must follow the changes that remove the broker's former process from its partitions.
    pub(super) fn note_new_process(&mut self, broker: BrokerId) {
        self.silent.remove(&broker);
    }

    /// Whether the broker is an inherited one, and none of those has been heard from.
    pub(super) fn is_silent_with_all(&self, broker: BrokerId) -> bool {
        !self.has_survivor && self.silent.contains(&broker)
    }

    /// Must precede the election in every change of a partition.
    pub(super) fn note_change(&mut self, id: (TopicId, i32), before: &PartitionImage, loss: Option<Loss>) {
        if let Some(leader) = before.leader {
            if self.silent.contains(&leader) {
                self.partitions.entry(id).or_insert_with(|| InheritedIsr {
                    members: before.isr.clone(),
                    leader: Some((leader, before.leader_epoch)),
                });
            } else {
                // It may have committed records without the members that have left.
                self.partitions.remove(&id);
            }
        }
        if let Some(InheritedIsr { members, .. }) = self.partitions.get_mut(&id) {
            members
                .retain(|member| loss != Some(Loss::Everything(*member)) && before.replicas.contains(member));
        }
    }

    /// Returns `None` if this controller has heard from a leader of the partition, so that its logs were not restored.
    pub(super) fn get(&self, id: (TopicId, i32)) -> Option<&InheritedIsr> {
        self.partitions.get(&id)
    }
}
