//! Reconciles a member with its target assignment. The member first revokes the partitions that it is losing, and
//! then receives its new partitions as their previous owners release them.

use std::collections::BTreeSet;

use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use super::assignor::Partitions;
use super::state::{GroupState, Member, MemberState};
use super::topics::Topics;

impl GroupState {
    /// Moves a member as far towards its target assignment as is currently possible. `owned` holds the partitions
    /// that the member's heartbeat reports as owned.
    pub(super) fn reconcile(
        &mut self,
        member_id: &StrBytes,
        owned: Option<&Partitions>,
        topics: &dyn Topics,
    ) {
        let Some(member) = self.members.get(member_id) else { return };
        // The target assignment is recomputed at most once per assignment interval, so it may still contain topics
        // that the member has unsubscribed from. Filter those out.
        let subscribed: BTreeSet<TopicId> =
            self.subscription(member).filter_map(|name| Some(topics.by_name(name)?.id)).collect();
        let is_subscribed = |(topic, _): &&(TopicId, i32)| subscribed.contains(topic);
        let is_settled = member.state == MemberState::Stable
            && member.epoch == self.target_epoch
            && member.assigned.iter().all(|partition| is_subscribed(&partition));
        if is_settled {
            return;
        }

        let has_revoked = owned.is_some_and(|owned| owned.is_disjoint(&member.revoking));
        if member.state == MemberState::Revoking && !has_revoked {
            return self.members.update(member_id, |member| member.revoke_unsubscribed(&subscribed));
        }

        let target = self.target.get(member_id).into_iter().flat_map(|target| target.iter());
        let target: Partitions = target.filter(is_subscribed).copied().collect();
        let released = self.released(member, &target);
        let epoch = self.target_epoch;
        self.members.update(member_id, |member| member.move_towards(&target, epoch, &released, owned));
    }
}

impl Member {
    fn move_towards(
        &mut self,
        target: &Partitions,
        epoch: i32,
        released: &Partitions,
        owned: Option<&Partitions>,
    ) {
        let kept: Partitions = self.assigned.intersection(target).copied().collect();
        let revoking: Partitions = self.assigned.difference(target).copied().collect();
        self.previous_epoch = self.epoch;

        // Wait for the member to revoke the partitions that it is losing, unless its heartbeat reports that it owns
        // none of them. That happens if the response that assigned them was lost.
        if !revoking.is_empty() && owned.is_none_or(|owned| !owned.is_disjoint(&revoking)) {
            self.assignment_epochs.retain(|partition, _| self.assigned.contains(partition));
            self.state = MemberState::Revoking;
            self.assigned = kept;
            self.revoking = revoking;
            return;
        }

        debug_assert!(kept.is_disjoint(released), "a kept partition keeps the epoch of its assignment");
        self.assignment_epochs.retain(|partition, _| kept.contains(partition));
        self.assignment_epochs.extend(released.iter().map(|partition| (*partition, epoch)));
        self.assigned = kept.union(released).copied().collect();
        self.state = if self.assigned == *target { MemberState::Stable } else { MemberState::Waiting };
        self.revoking.clear();
        self.epoch = epoch;
    }

    /// Moves the partitions of topics that the member no longer subscribes to from `assigned` to `revoking`.
    fn revoke_unsubscribed(&mut self, subscribed: &BTreeSet<TopicId>) {
        let (kept, dropped): (Partitions, Partitions) =
            self.assigned.iter().partition(|(topic, _)| subscribed.contains(topic));
        if !dropped.is_empty() {
            self.revoking.extend(dropped);
            self.assigned = kept;
            self.previous_epoch = self.epoch;
        }
    }
}
