//! Reconciles a member with its target assignment: it revokes partitions first, then gets those that others
//! have released.

use kafka_protocol::protocol::StrBytes;

use super::assignor::Partitions;
use super::state::{GroupState, MemberState};

impl GroupState {
    /// Takes a member as far towards its target as it can go now. `owned` is what it says that it has, if it
    /// does.
    pub(super) fn reconcile(&mut self, member_id: &StrBytes, owned: Option<&Partitions>) {
        let Some(member) = self.members.get(member_id) else { return };
        let settled = member.state == MemberState::Stable && member.epoch == self.target_epoch;
        let has_let_go = owned.is_some_and(|owned| owned.is_disjoint(&member.revoking));
        if settled || (member.state == MemberState::Revoking && !has_let_go) {
            return;
        }
        let target = self.target.get(member_id).cloned().unwrap_or_default();
        let kept: Partitions = member.assigned.intersection(&target).copied().collect();
        let revoking: Partitions = member.assigned.difference(&target).copied().collect();
        // The member may not have received its last assignment, and then has nothing to revoke.
        let must_revoke = !revoking.is_empty() && owned.is_none_or(|owned| !owned.is_disjoint(&revoking));
        let held = |partition: &(_, _)| self.holder(partition).is_some_and(|holder| holder != member_id);
        let (held, free): (Partitions, Partitions) = target.difference(&kept).copied().partition(held);
        let target_epoch = self.target_epoch;
        let Some(member) = self.members.get_mut(member_id) else { return };
        if must_revoke {
            member.state = MemberState::Revoking;
            member.assigned = kept;
            member.revoking = revoking;
            return;
        }
        member.state = if held.is_empty() { MemberState::Stable } else { MemberState::Waiting };
        member.assigned = kept.union(&free).copied().collect();
        member.revoking.clear();
        if member.epoch != target_epoch {
            member.former_epoch = member.epoch;
            member.epoch = target_epoch;
        }
    }
}
