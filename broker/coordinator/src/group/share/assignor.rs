//! Computes a share group's target assignment. This runs on every join, so it must be fast.
//!
//! The general algorithm, [`shared`], visits every member and partition. This module adds a fast path that computes
//! the same result while visiting only the partitions that move. It applies when all members subscribe to the same
//! topics and there are at least as many partitions as members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use crate::group::consumer::{Assignment, GroupSpec, Partitions, shared};
use crate::group::members::{ByMember, Difference, differences};

use super::members::{AssignableTopics, Members};

type Partition = (TopicId, i32);
type Target = ByMember<Partitions>;

/// An assignor that caches its last assignment and updates it incrementally. Each call checks the cache against the
/// group's current assignment, so a rollback does not need to invalidate it.
#[derive(Debug, Default)]
pub(super) struct Assignor {
    last: Option<Box<ExclusiveAssignment>>,
}

impl Assignor {
    pub(super) fn assign(
        &mut self,
        members: &Members,
        topics: &AssignableTopics,
        present: &Target,
    ) -> Target {
        let partition_count: usize =
            topics.partitions.values().map(|count| usize::try_from(*count).unwrap_or(0)).sum();
        let is_homogeneous = topics.ids.keys().all(|name| members.all_subscribe_to(name));
        let is_exclusive = is_homogeneous && (1..=partition_count).contains(&members.len());

        if let Some(last) = &mut self.last
            && is_exclusive
            && last.partitions == topics.partitions
            && last.update(members, present).is_some()
        {
            debug_assert_eq!(last.target, assign_all(members, topics, present));
            return last.target.clone();
        }

        let target = assign_all(members, topics, present);
        self.last = is_exclusive.then(|| Box::new(ExclusiveAssignment::new(members, topics, &target)));
        target
    }
}

fn assign_all(members: &Members, topics: &AssignableTopics, present: &Target) -> Target {
    let spec = GroupSpec {
        topics: topics.partitions.clone(),
        members: members.iter().map(|(id, member)| (id.clone(), topics.subscribed_by(member))).collect(),
        ..GroupSpec::default()
    };
    let present: Assignment =
        present.iter().map(|(id, partitions)| (id.clone(), Partitions::clone(partitions))).collect();
    shared(&spec, &present).into_iter().map(|(id, partitions)| (id, Arc::new(partitions))).collect()
}

/// An assignment in which each partition has exactly one owner, and all members subscribe to the same topics.
#[derive(Debug)]
struct ExclusiveAssignment {
    members: Members,
    partitions: BTreeMap<TopicId, i32>,
    target: Target,
    loads: Loads,
}

impl ExclusiveAssignment {
    fn new(members: &Members, topics: &AssignableTopics, target: &Target) -> Self {
        let mut loads = Loads::default();
        target.iter().for_each(|(member_id, partitions)| loads.insert(member_id, partitions));
        Self {
            members: members.clone(),
            partitions: topics.partitions.clone(),
            target: target.clone(),
            loads,
        }
    }

    /// Updates the cached assignment for the members that joined or left. `present` is the group's current target
    /// assignment. Returns `None` if it differs from the cached one by more than removed members, for example after a
    /// rollback. The caller must then discard the cache.
    fn update(&mut self, members: &Members, present: &Target) -> Option<()> {
        let former_members = std::mem::replace(&mut self.members, members.clone());
        let former_target = std::mem::replace(&mut self.target, present.clone());

        let mut unassigned = Partitions::new();
        for Difference { member_id, before, after } in differences(&former_target, present) {
            let (Some(partitions), None) = (before, after) else { return None };
            self.loads.remove(member_id, partitions);
            unassigned.extend(partitions);
            // A member that lost its target assignment but is still in the group has left and rejoined. Add it back
            // here, because the comparison of members below may see no change for it.
            if members.contains(member_id) {
                self.add_member(member_id);
            }
        }
        for difference in former_members.differences(members) {
            if difference.before.is_none() {
                self.add_member(difference.member_id);
            }
        }
        if self.target.len() != members.len() {
            return None;
        }

        for partition in unassigned {
            self.give_to_least_loaded(partition)?;
        }
        while let Some(owner) = self.loads.next_overloaded().cloned() {
            let partition = self.change(&owner, Partitions::pop_first)?;
            self.give_to_least_loaded(partition)?;
        }
        Some(())
    }

    fn add_member(&mut self, member_id: &StrBytes) {
        self.loads.insert(member_id, &Partitions::new());
        self.target.insert(member_id.clone(), Arc::default());
    }

    fn give_to_least_loaded(&mut self, partition: Partition) -> Option<()> {
        let (_, member_id) = self.loads.by_id.first()?.clone();
        self.change(&member_id, |partitions| partitions.insert(partition));
        Some(())
    }

    fn change<T>(&mut self, member_id: &StrBytes, change: impl FnOnce(&mut Partitions) -> T) -> T {
        let partitions = Arc::make_mut(self.target.entry(member_id.clone()).or_default());
        self.loads.remove(member_id, partitions);
        let result = change(partitions);
        self.loads.insert(member_id, partitions);
        result
    }
}

/// The members sorted by partition count. One index breaks ties by member id, the other by first partition.
#[derive(Debug, Default)]
struct Loads {
    by_id: BTreeSet<(usize, StrBytes)>,
    /// The members ordered by partition count and then by their lowest partition. Members without partitions are
    /// omitted.
    by_first_partition: BTreeMap<(usize, Option<Partition>), StrBytes>,
}

impl Loads {
    fn insert(&mut self, member_id: &StrBytes, partitions: &Partitions) {
        self.by_id.insert((partitions.len(), member_id.clone()));
        if let Some(first) = partitions.first() {
            self.by_first_partition.insert((partitions.len(), Some(*first)), member_id.clone());
        }
    }

    fn remove(&mut self, member_id: &StrBytes, partitions: &Partitions) {
        self.by_id.remove(&(partitions.len(), member_id.clone()));
        self.by_first_partition.remove(&(partitions.len(), partitions.first().copied()));
    }

    /// Returns the member that must give up a partition next. The candidates have at least two more partitions than
    /// the least loaded member. The candidate that owns the lowest partition is chosen, to match the order in which
    /// [`shared`] moves partitions.
    fn next_overloaded(&self) -> Option<&StrBytes> {
        let (least, _) = self.by_id.first()?;
        let first_from = |load: usize| self.by_first_partition.range((load, None)..).next();
        let first_of_each_load =
            std::iter::successors(first_from(least + 2), |((load, _), _)| first_from(load + 1));
        first_of_each_load.min_by_key(|((_, partition), _)| *partition).map(|(_, member_id)| member_id)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    const NAMES: [&str; 2] = ["a", "b"];

    fn topics(partitions: i32) -> AssignableTopics {
        let ids = [1, 2].map(|number| TopicId(Uuid::from_u128(number)));
        AssignableTopics {
            ids: NAMES.map(StrBytes::from).into_iter().zip(ids).collect(),
            partitions: ids.map(|id| (id, partitions)).into(),
        }
    }

    fn join(members: &mut Members, number: i32, names: &[&'static str]) {
        let topics = names.iter().copied().map(StrBytes::from).collect();
        members.upsert(number.to_string().into(), |member| member.topics = topics);
    }

    proptest! {
        #[test]
        fn the_result_is_that_of_a_full_assignment(
            mut partitions in 1..30,
            steps in prop::collection::vec((0..40, 0..12i32), 0..100),
        ) {
            let mut assignor = Assignor::default();
            let mut members = Members::default();
            let mut target = Target::new();
            let mut committed = (members.clone(), target.clone());
            for (action, number) in steps {
                match action {
                    0 => partitions += 1,
                    1 => join(&mut members, number, &["a"]),
                    2..4 => (members, target) = committed.clone(),
                    4..8 => committed = (members.clone(), target.clone()),
                    8..20 => join(&mut members, number, &NAMES),
                    20..28 => {
                        let member_id = StrBytes::from(number.to_string());
                        members.remove(&member_id);
                        target.remove(&member_id);
                    }
                    _ => {
                        let expected = assign_all(&members, &topics(partitions), &target);
                        target = assignor.assign(&members, &topics(partitions), &target);
                        assert_eq!(target, expected);
                    }
                }
            }
        }
    }

    #[test]
    fn a_join_rebuilds_only_the_targets_that_change() {
        let mut assignor = Assignor::default();
        let mut members = Members::default();
        (0..60).for_each(|number| join(&mut members, number, &NAMES));
        let before = assignor.assign(&members, &topics(50), &Target::new());

        join(&mut members, 60, &NAMES);
        let after = assignor.assign(&members, &topics(50), &before);
        let is_shared = |id: &&StrBytes| Arc::ptr_eq(&before[*id], &after[*id]);
        assert_eq!(before.keys().filter(is_shared).count(), 59);
    }
}
