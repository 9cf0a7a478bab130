//! Secondary indexes over a streams group's members, which avoid scanning all members on each heartbeat.

use imbl::OrdSet;
use kafka_protocol::protocol::StrBytes;

use super::state::Member;
use super::tasks::{ROLES, Role, TaskId};
use crate::group::members::{Counts, Index, IndexedMembers};

pub(super) type Members = IndexedMembers<Member, MemberIndex>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct MemberIndex {
    /// Pairs of a `group.instance.id` and a member id.
    instances: OrdSet<(StrBytes, StrBytes)>,
    /// The ids of the members that have an endpoint for interactive queries.
    with_endpoint: OrdSet<StrBytes>,
    /// The active tasks that are assigned or being revoked.
    active_tasks: Counts<TaskId>,
    /// The tasks that each process holds, counted once for each member and role.
    process_tasks: Counts<(StrBytes, TaskId)>,
}

impl Members {
    /// The id of the member that has this `group.instance.id`.
    pub(super) fn by_instance(&self, instance_id: &StrBytes) -> Option<&StrBytes> {
        let (found, member_id) =
            self.index().instances.get_next(&(instance_id.clone(), StrBytes::default()))?;
        (found == instance_id).then_some(member_id)
    }

    pub(super) fn with_endpoint(&self) -> impl Iterator<Item = &Member> {
        self.index().with_endpoint.iter().filter_map(|member_id| Some(&**self.get(member_id)?))
    }

    /// Whether `member` can start the task in this role without conflicting with another member. A task can be active
    /// on only one member. A process can also hold a task only once, in any role, because its threads share the
    /// task's state directory.
    pub(super) fn is_released(&self, member: &Member, (role, task): &(Role, TaskId)) -> bool {
        let own = |role| {
            let held = (role, task.clone());
            usize::from(member.current.assigned.contains(&held) || member.current.revoking.contains(&held))
        };
        if *role == Role::Active && self.index().active_tasks.get(task) > own(Role::Active) {
            return false;
        }

        let in_process = self.index().process_tasks.get(&(member.metadata.process_id.clone(), task.clone()));
        in_process == ROLES.into_iter().map(own).sum::<usize>()
    }
}

impl Index<Member> for MemberIndex {
    fn update(&mut self, member_id: &StrBytes, before: &Member, after: &Member) {
        if before.metadata.instance_id != after.metadata.instance_id {
            if let Some(instance_id) = &before.metadata.instance_id {
                self.instances.remove(&(instance_id.clone(), member_id.clone()));
            }
            if let Some(instance_id) = &after.metadata.instance_id {
                self.instances.insert((instance_id.clone(), member_id.clone()));
            }
        }

        match (&before.metadata.user_endpoint, &after.metadata.user_endpoint) {
            (None, Some(_)) => self.with_endpoint.insert(member_id.clone()),
            (Some(_), None) => self.with_endpoint.remove(member_id),
            _ => None,
        };

        self.active_tasks.exchange(before.active_tasks(), after.active_tasks());
        self.process_tasks.exchange(before.process_tasks(), after.process_tasks());
    }
}

impl Member {
    fn held_tasks(&self) -> impl Iterator<Item = &(Role, TaskId)> + Clone {
        self.current.assigned.union(&self.current.revoking)
    }

    fn active_tasks(&self) -> impl Iterator<Item = &TaskId> + Clone {
        self.held_tasks().filter(|(role, _)| *role == Role::Active).map(|(_, task)| task)
    }

    fn process_tasks(&self) -> impl Iterator<Item = (StrBytes, TaskId)> + Clone {
        self.held_tasks().map(|(_, task)| (self.metadata.process_id.clone(), task.clone()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn id() -> impl Strategy<Value = StrBytes> {
        (0..4).prop_map(|number: i32| number.to_string().into())
    }

    fn task() -> impl Strategy<Value = (Role, TaskId)> {
        (prop::sample::select(ROLES.to_vec()), (Just(StrBytes::from("0")), 0..3))
    }

    prop_compose! {
        fn member()(
            process_id in id(),
            instance_id in prop::option::of(id()),
            has_endpoint in any::<bool>(),
            assigned in prop::collection::btree_set(task(), 0..3),
            revoking in prop::collection::btree_set(task(), 0..3),
        ) -> Member {
            let mut member = Member::default();
            member.metadata.process_id = process_id;
            member.metadata.instance_id = instance_id;
            member.metadata.user_endpoint = has_endpoint.then(Default::default);
            member.current.assigned = assigned;
            member.current.revoking = revoking;
            member
        }
    }

    fn blocks(other: &Member, member: &Member, wanted: &(Role, TaskId)) -> bool {
        let is_same_process = other.metadata.process_id == member.metadata.process_id;
        let mut held = other.held_tasks().filter(|(_, task)| *task == wanted.1);
        held.any(|(role, _)| is_same_process || (*role == Role::Active && wanted.0 == Role::Active))
    }

    proptest! {
        #[test]
        fn lookups_agree_with_a_scan(
            changes in prop::collection::vec((id(), prop::option::weighted(0.8, member())), 0..20),
            instance_id in id(),
            wanted in task(),
        ) {
            let mut members = Members::default();
            for (member_id, member) in changes {
                match member {
                    Some(member) => members.insert(member_id, member),
                    None => drop(members.remove(&member_id)),
                }
                assert_eq!(*members.index(), members.rebuilt_index());

                let holder = members.iter().find(|(_, it)| it.metadata.instance_id == Some(instance_id.clone()));
                assert_eq!(members.by_instance(&instance_id), holder.map(|(id, _)| id));
                let all = members.iter().map(|(_, member)| member);
                assert!(members.with_endpoint().eq(all.filter(|it| it.metadata.user_endpoint.is_some())));
                for (id, member) in members.iter() {
                    let mut others = members.iter().filter(|(other_id, _)| *other_id != id);
                    let is_blocked = others.any(|(_, other)| blocks(other, member, &wanted));
                    assert_eq!(members.is_released(member, &wanted), !is_blocked);
                }
            }
        }
    }
}
