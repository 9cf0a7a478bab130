//! Computes a partition's next ISR, ELR and leader.

use wire::ids::{BrokerId, DirectoryId, TopicId};
use wire::records::metadata::{PartitionChangeRecord, PartitionRecord};

use super::draft::Draft;
use super::eligibility::{self, Loss};
use super::min_isr::{has_elr, min_isr};
use super::recovery::Recovery;
use crate::hold::Movement;
use crate::image::PartitionImage;

/// The type of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// Keeps the current leader if possible, or else elects the first in-sync replica.
    Needed,
    /// Elects the preferred (first) replica, if it is in sync.
    Preferred,
    /// Falls back to any live replica, which may lose records.
    Unclean,
}

impl Draft<'_> {
    /// Applies `edit` to a partition, then completes a finished reassignment, updates the ELR, and elects a
    /// leader if needed. Returns whether anything changed.
    pub(super) fn change_partition(
        &mut self,
        topic: TopicId,
        index: i32,
        election: Election,
        edit: impl FnOnce(&mut PartitionImage),
    ) -> bool {
        self.change_partition_with_loss(topic, index, election, None, edit)
    }

    /// Like [`Self::change_partition`], but also takes into account that the replica in `loss` may have lost records
    /// and so may no longer be eligible to lead.
    pub(super) fn change_partition_with_loss(
        &mut self,
        topic: TopicId,
        index: i32,
        election: Election,
        loss: Option<Loss>,
        edit: impl FnOnce(&mut PartitionImage),
    ) -> bool {
        let Some(before) = self.image().partition(topic, index).cloned() else { return false };
        let mut next = before.clone();
        edit(&mut next);
        if next.is_reassigning() && self.is_held(Movement::Reassignment) {
            self.sessions.has_held_reassignments = true;
        } else if self.is_reassignment_complete(&next) {
            finish_reassignment(&mut next);
        }
        let min_isr = min_isr(self.image(), self.topic_name(topic), &next.replicas);
        eligibility::track(&before, &mut next, has_elr(self.image()), loss);
        eligibility::prune(&mut next, min_isr);
        self.sessions.inherited_isrs.note_change((topic, index), &before, loss);
        self.elect((topic, index), &mut next, election);
        eligibility::prune(&mut next, min_isr);
        self.debug_check(&before, &next, min_isr);
        let Some(change) = difference(&before, &next) else { return false };
        let floor = self.sessions.epoch_floors.of(topic);
        if change.leader.0 >= 0 && before.leader_epoch < floor {
            // A change record can only increment the epoch.
            let mut raised = before;
            raised.apply(change);
            self.push(PartitionRecord { leader_epoch: floor, ..raised.to_record(topic, index) });
        } else {
            self.push(PartitionChangeRecord { partition_id: index, topic_id: topic, ..change });
        }
        true
    }

    /// Asserts the invariants of the changed partition `next`. An ISR member that is not a replica is tolerated if
    /// `before` already had one, because `before` may come from metadata that another controller implementation
    /// wrote.
    fn debug_check(&self, before: &PartitionImage, next: &PartitionImage, min_isr: usize) {
        let has_isr_of_replicas =
            |it: &PartitionImage| it.isr.iter().all(|broker| it.replicas.contains(broker));
        debug_assert!(
            has_isr_of_replicas(next) || !has_isr_of_replicas(before),
            "only replicas are in the ISR: {next:?}"
        );
        debug_assert_eq!(next.directories.len(), next.replicas.len(), "each replica has a directory");
        debug_assert!(
            next.leader.is_none_or(|leader| next.isr.contains(&leader) && self.can_lead(next, leader)),
            "the leader is in the ISR, on an active broker and in a usable directory: {next:?}"
        );
        debug_assert!(
            next.eligible.iter().all(|broker| !next.isr.contains(broker)),
            "the ISR and the ELR are disjoint: {next:?}"
        );
        debug_assert!(
            next.isr.len() < min_isr || next.eligible.is_empty(),
            "no replica stays eligible while records are committed without it: {next:?}"
        );
    }

    /// Completes the reassignments that `movements.held` delayed, once the pause has ended.
    pub(super) fn finish_held_reassignments(&mut self) {
        if self.sessions.has_held_reassignments && !self.is_held(Movement::Reassignment) {
            self.sessions.has_held_reassignments = false;
            for (topic, index) in self.partitions_where(PartitionImage::is_reassigning) {
                self.change_partition(topic, index, Election::Needed, |_| {});
            }
        }
    }

    pub(super) fn topic_name(&self, topic: TopicId) -> &str {
        self.image().topic_by_id(topic).map_or("", |topic| topic.name.as_str())
    }

    pub(super) fn allows_unclean_election(&self, topic: TopicId) -> bool {
        let value =
            self.rules.topic_config(self.image(), self.topic_name(topic), "unclean.leader.election.enable");
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// Whether a replica is on an active broker and in an online directory.
    pub(super) fn can_lead(&self, partition: &PartitionImage, broker: BrokerId) -> bool {
        let directory = partition.directory_of(broker).unwrap_or(DirectoryId::LOST);
        self.image()
            .broker(broker)
            .is_some_and(|broker| broker.is_active() && broker.has_directory(directory))
    }

    fn elect(&self, id: (TopicId, i32), partition: &mut PartitionImage, election: Election) {
        let can_lead = |broker: &BrokerId| self.can_lead(partition, *broker);
        let in_sync = |broker: &BrokerId| partition.isr.contains(broker) && can_lead(broker);
        // Choose a saturated replica (one on a full disk) last, because it rejects produce requests. A current leader
        // that is saturated need not be replaced here, because it gives up leadership itself.
        let is_saturated =
            |broker: &BrokerId| partition.directory_of(*broker).is_some_and(DirectoryId::is_reserve);
        let any = partition.replicas.iter().copied().filter(in_sync).min_by_key(is_saturated);
        let preferred = any.filter(|any| partition.replicas.first() == Some(any));
        let present = partition.leader.filter(in_sync);
        let leader = match election {
            Election::Preferred => preferred.or(present).or(any),
            Election::Needed | Election::Unclean => present.or(any),
        };
        // Fall back to the ELR, whose members have every record below the high watermark.
        let eligible = partition.eligible.iter().copied().filter(can_lead).min_by_key(is_saturated);
        partition.leader = leader.or(eligible).or_else(|| self.recover(id, partition, election));
        if let (None, Some(elected)) = (leader, partition.leader) {
            partition.isr = vec![elected];
            partition.recovering |= eligible.is_none();
        }
    }

    /// Elects a replica from outside the ISR and the ELR.
    fn recover(
        &self,
        id: (TopicId, i32),
        partition: &mut PartitionImage,
        election: Election,
    ) -> Option<BrokerId> {
        let topic = self.topic_name(id.0);
        let index = id.1;
        let recovery = Recovery { draft: self, id, partition };
        if let Some(leader) = recovery.winner() {
            if partition.replicas.len() > 1 {
                tracing::info!(topic, partition = index, %leader, "elected a leader by unclean recovery");
            }
            eligibility::demote(partition, |_| true);
            return Some(leader);
        }
        let leader = recovery.best_available().filter(|_| match election {
            Election::Unclean => true,
            Election::Needed => self.allows_unclean_election(id.0),
            Election::Preferred => false,
        })?;
        tracing::warn!(topic, partition = index, %leader, "unclean leader election: records may be lost");
        partition.eligible.clear();
        partition.last_eligible.clear();
        Some(leader)
    }

    /// Whether a reassignment can complete: all adding replicas are in sync, and so are all target replicas if the
    /// replication factor decreases.
    fn is_reassignment_complete(&self, partition: &PartitionImage) -> bool {
        let in_sync = |broker: &BrokerId| partition.isr.contains(broker) && self.can_lead(partition, *broker);
        let target = || partition.replicas.iter().filter(|broker| !partition.removing.contains(broker));
        partition.is_reassigning()
            && partition.adding.iter().all(in_sync)
            && target().any(in_sync)
            && (partition.adding.len() >= partition.removing.len() || target().all(in_sync))
    }
}

fn finish_reassignment(partition: &mut PartitionImage) {
    let removing = std::mem::take(&mut partition.removing);
    partition.adding.clear();
    partition.isr.retain(|broker| !removing.contains(broker));
    let replicas = partition.replicas.iter().copied().filter(|broker| !removing.contains(broker)).collect();
    partition.set_replicas(replicas);
}

/// The record that turns `before` into `next`; `None` if they are equal.
fn difference(before: &PartitionImage, next: &PartitionImage) -> Option<PartitionChangeRecord> {
    let changed = |old: &Vec<BrokerId>, new: &Vec<BrokerId>| (old != new).then(|| new.clone());
    // Bump the leader epoch when a replica is removed, so that the removed replica cannot keep fetching as a
    // follower.
    let is_shrunk = before.replicas.iter().any(|broker| !next.replicas.contains(broker));
    let leader = match next.leader == before.leader && !is_shrunk {
        true => PartitionChangeRecord::SAME_LEADER,
        false => next.leader.unwrap_or(BrokerId::NONE),
    };
    let has_moved = before.directories != next.directories || before.replicas != next.replicas;
    let change = PartitionChangeRecord {
        isr: changed(&before.isr, &next.isr),
        leader,
        replicas: changed(&before.replicas, &next.replicas),
        removing_replicas: changed(&before.removing, &next.removing),
        adding_replicas: changed(&before.adding, &next.adding),
        leader_recovery_state: if before.recovering == next.recovering { -1 } else { next.recovering.into() },
        eligible_leader_replicas: changed(&before.eligible, &next.eligible),
        last_known_elr: changed(&before.last_eligible, &next.last_eligible),
        directories: has_moved.then(|| next.directories.clone()),
        ..PartitionChangeRecord::default()
    };
    (change != PartitionChangeRecord::default()).then_some(change)
}
