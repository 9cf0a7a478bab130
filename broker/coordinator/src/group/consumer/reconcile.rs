//! Reconciles a member with its target assignment: it revokes partitions first, then gets those that others
//! have released.

use kafka_protocol::protocol::StrBytes;

use super::assignor::{GroupSpec, Partitions};
use super::state::{GroupState, MemberState};

impl GroupState {
    /// Takes a member as far towards its target as it can go now. `owned` is what it says that it has, if it
    /// does.
    pub(super) fn reconcile(&mut self, member_id: &StrBytes, owned: Option<&Partitions>, spec: &GroupSpec) {
        let Some(member) = self.members.get(member_id) else { return };
        // The target can be older than the subscription, while the assignment interval runs.
        let is_subscribed = |(topic, _): &&(_, _)| spec.wants(member_id, topic);
        let settled = member.state == MemberState::Stable
            && member.epoch == self.target_epoch
            && member.assigned.iter().all(|partition| is_subscribed(&partition));
        let has_let_go = owned.is_some_and(|owned| owned.is_disjoint(&member.revoking));
        if settled {
            return;
        }
        if member.state == MemberState::Revoking && !has_let_go {
            return self.revoke_unsubscribed(member_id, spec);
        }
        let target: Partitions =
            self.target.get(member_id).into_iter().flatten().filter(is_subscribed).copied().collect();
        let kept: Partitions = member.assigned.intersection(&target).copied().collect();
        let revoking: Partitions = member.assigned.difference(&target).copied().collect();
        // The member may not have received its last assignment, and then has nothing to revoke.
        let must_revoke = !revoking.is_empty() && owned.is_none_or(|owned| !owned.is_disjoint(&revoking));
        let free = self.released(member_id, target.difference(&kept).copied().collect());
        let target_epoch = self.target_epoch;
        let Some(member) = self.members.get_mut(member_id) else { return };
        member.former_epoch = member.epoch;
        if must_revoke {
            member.assignment_epochs.retain(|partition, _| member.assigned.contains(partition));
            (member.state, member.assigned, member.revoking) = (MemberState::Revoking, kept, revoking);
            return;
        }
        member.assignment_epochs.retain(|partition, _| kept.contains(partition));
        member.assignment_epochs.extend(free.iter().map(|partition| (*partition, target_epoch)));
        debug_assert!(kept.is_disjoint(&free), "a kept partition keeps the epoch of its assignment");
        member.assigned = kept.union(&free).copied().collect();
        member.state = if member.assigned == target { MemberState::Stable } else { MemberState::Waiting };
        member.revoking.clear();
        member.epoch = target_epoch;
    }

    /// Adds the partitions of topics that a member no longer subscribes to to those that it is revoking.
    fn revoke_unsubscribed(&mut self, member_id: &StrBytes, spec: &GroupSpec) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        let (kept, dropped): (Partitions, Partitions) =
            member.assigned.iter().partition(|(topic, _)| spec.wants(member_id, topic));
        if !dropped.is_empty() {
            member.revoking.extend(dropped);
            (member.assigned, member.former_epoch) = (kept, member.epoch);
        }
    }
}
