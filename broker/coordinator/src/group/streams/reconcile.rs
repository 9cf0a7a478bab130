//! Reconciles a member with its target assignment. The member first revokes the tasks that it is losing, and then
//! receives its new tasks as their previous owners release them.

use kafka_protocol::protocol::StrBytes;

use super::state::StreamsState;
use super::tasks::{Role, TaskId, Tasks};
use crate::group::consumer::MemberState;

impl StreamsState {
    /// Moves a member as far towards its target assignment as is currently possible. `owned` holds the tasks that the
    /// member's heartbeat reports as owned.
    pub(super) fn reconcile(&mut self, member_id: &StrBytes, owned: Option<&Tasks>) {
        let Some(member) = self.members.get(member_id) else { return };
        let current = &member.current;
        let still_owns =
            |tasks: &Tasks| !tasks.is_empty() && owned.is_none_or(|owned| !owned.is_disjoint(tasks));
        if self.is_reconciled(member) || still_owns(&current.revoking) {
            return;
        }

        let target = self.target.get(member_id).map(|target| Tasks::clone(target)).unwrap_or_default();
        // Exclude the tasks that the member has just revoked, even if they are in its target again. As in Kafka, it
        // gets them back on its next heartbeat.
        let wanted = &(&target - &current.assigned) - &current.revoking;
        let free: Tasks = wanted.into_iter().filter(|task| self.members.is_released(member, task)).collect();
        let as_active = |task: &TaskId| (Role::Active, task.clone());

        // Promotions (standby to active) and demotions (active to standby) change a task's role in place, so that
        // the member does not close the task.
        let (promoted, revoking): (Tasks, Tasks) = (&current.assigned - &target)
            .into_iter()
            .partition(|(_, task)| target.contains(&as_active(task)));
        let demoted = free.iter().filter(|(_, task)| current.assigned.contains(&as_active(task)));
        let mut assigned: Tasks = current.assigned.intersection(&target).chain(demoted).cloned().collect();

        let must_revoke = still_owns(&revoking);
        if !must_revoke {
            assigned.extend(free);
        }
        let waiting: Vec<_> =
            promoted.into_iter().filter(|(_, task)| !assigned.contains(&as_active(task))).collect();
        assigned.extend(waiting);

        let target_epoch = self.target_epoch;
        let mut current = current.clone();
        current.previous_epoch = current.epoch;
        if must_revoke {
            // If this revocation directly follows another one, bump the member epoch so that the member gets a fresh
            // rebalance timeout.
            current.epoch +=
                i32::from(current.state == MemberState::Revoking && current.epoch < target_epoch);
            (current.state, current.revoking) = (MemberState::Revoking, revoking);
        } else {
            current.state = if assigned == target { MemberState::Stable } else { MemberState::Waiting };
            (current.epoch, current.revoking) = (target_epoch, Tasks::new());
        }

        let since = |task: &TaskId| {
            let kept =
                current.assignment_epochs.get(task).filter(|_| current.assigned.contains(&as_active(task)));
            kept.copied().unwrap_or(target_epoch)
        };
        let active = assigned.iter().chain(&current.revoking).filter(|(role, _)| *role == Role::Active);
        current.assignment_epochs = active.map(|(_, task)| (task.clone(), since(task))).collect();
        current.assigned = assigned;
        self.members.update(member_id, |member| member.current = current);
    }
}
