//! Server-side partition assignors.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

/// A set of partitions, each identified by its topic id and partition index.
pub(crate) type Partitions = BTreeSet<(TopicId, i32)>;

/// The partitions of each member.
pub(crate) type Assignment = BTreeMap<StrBytes, Partitions>;

/// A server-side assignor, chosen by the members (`group.remote.assignor`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Assignor {
    /// Balances the members' partition counts, and keeps existing assignments where possible.
    #[default]
    Uniform,
    /// Gives each member a range of each topic, so that co-partitioned topics with the same subscribers can
    /// be joined.
    Range,
}

/// The input of an assignor: the members and their subscribed partitions.
#[derive(Debug, Default)]
pub(crate) struct GroupSpec {
    /// The number of partitions of each topic.
    pub(crate) topics: BTreeMap<TopicId, i32>,
    /// The topics that each member reads.
    pub(crate) members: BTreeMap<StrBytes, BTreeSet<TopicId>>,
    /// The `group.instance.id` of each static member.
    pub(crate) instances: BTreeMap<StrBytes, StrBytes>,
}

impl Assignor {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    pub(crate) fn assign(self, spec: &GroupSpec, present: &Assignment) -> Assignment {
        let assignment = match self {
            Self::Uniform => uniform(spec, present),
            Self::Range => range(spec),
        };
        debug_assert!(
            spec.is_served_by(&assignment),
            "{self:?} gives each partition to at most one subscriber"
        );
        assignment
    }
}

impl GroupSpec {
    fn partitions(&self) -> impl Iterator<Item = (TopicId, i32)> {
        self.topics.iter().flat_map(|(topic, count)| (0..*count).map(|partition| (*topic, partition)))
    }

    /// Checks that `assignment` is valid: each partition is assigned at most once, and only to a member that
    /// subscribes to its topic.
    fn is_served_by(&self, assignment: &Assignment) -> bool {
        let mut seen = BTreeSet::new();
        assignment.iter().all(|(member, partitions)| {
            partitions.iter().all(|partition| self.wants(member, &partition.0) && seen.insert(partition))
        })
    }

    fn wants(&self, member: &StrBytes, topic: &TopicId) -> bool {
        self.members.get(member).is_some_and(|topics| topics.contains(topic))
    }
}

fn range(spec: &GroupSpec) -> Assignment {
    let mut assignment: Assignment =
        spec.members.keys().map(|member| (member.clone(), Partitions::new())).collect();
    // Static members come first, by instance id, so that a restart with a new member id moves no partition.
    let mut members = Vec::from_iter(spec.members.keys());
    members.sort_by_key(|member| (!spec.instances.contains_key(*member), spec.instances.get(*member)));
    for (topic, count) in &spec.topics {
        let readers: Vec<_> = members.iter().copied().filter(|member| spec.wants(member, topic)).collect();
        let readers_count = i32::try_from(readers.len()).unwrap_or(i32::MAX);
        let mut next = 0;
        for (at, reader) in (0..).zip(readers) {
            let share = count / readers_count + i32::from(at < count % readers_count);
            let partitions = assignment.entry(reader.clone()).or_default();
            partitions.extend((next..next + share).map(|partition| (*topic, partition)));
            next += share;
        }
    }
    assignment
}

fn uniform(spec: &GroupSpec, present: &Assignment) -> Assignment {
    let mut builder = AssignmentBuilder::new(spec);
    for (member, partitions) in present.iter().filter(|(member, _)| spec.members.contains_key(*member)) {
        for (topic, partition) in partitions {
            let exists = spec.topics.get(topic).is_some_and(|count| partition < count);
            if exists && spec.wants(member, topic) {
                builder.give((*topic, *partition), member);
            }
        }
    }
    for partition in spec.partitions() {
        if !builder.owners.contains_key(&partition)
            && let Some((_, member)) = builder.least_loaded(&partition.0)
        {
            builder.give(partition, &member);
        }
    }
    while builder.balance() {}
    builder.into_assignment()
}

/// The share group assignor. Members may share a partition, so that none of them is idle.
pub(crate) fn shared(spec: &GroupSpec, present: &Assignment) -> Assignment {
    let mut assignment = uniform(spec, present);
    let mut readers: BTreeMap<(TopicId, i32), usize> =
        assignment.values().flatten().map(|partition| (*partition, 1)).collect();
    let idle = assignment.iter_mut().filter(|(_, partitions)| partitions.is_empty());
    for (member, partitions) in idle {
        let had = present.get(member);
        let rank = |(partition, count): &(&(TopicId, i32), &mut usize)| {
            (**count, !had.is_some_and(|had| had.contains(*partition)))
        };
        let wanted = readers.iter_mut().filter(|(partition, _)| spec.wants(member, &partition.0));
        if let Some((partition, count)) = wanted.min_by_key(rank) {
            *count += 1;
            partitions.insert(*partition);
        }
    }
    assignment
}

/// The assignment under construction.
struct AssignmentBuilder<'a> {
    spec: &'a GroupSpec,
    owners: BTreeMap<(TopicId, i32), StrBytes>,
    loads: BTreeMap<StrBytes, usize>,
    /// The members by their load, the least loaded first.
    by_load: BTreeSet<(usize, StrBytes)>,
}

impl<'a> AssignmentBuilder<'a> {
    fn new(spec: &'a GroupSpec) -> Self {
        let loads: BTreeMap<_, _> = spec.members.keys().map(|member| (member.clone(), 0)).collect();
        let by_load = loads.iter().map(|(member, load)| (*load, member.clone())).collect();
        Self { spec, owners: BTreeMap::new(), loads, by_load }
    }

    fn give(&mut self, partition: (TopicId, i32), member: &StrBytes) {
        if let Some(former) = self.owners.insert(partition, member.clone()) {
            self.change_load(&former, |load| load.saturating_sub(1));
        }
        self.change_load(member, |load| load + 1);
    }

    fn change_load(&mut self, member: &StrBytes, change: impl FnOnce(usize) -> usize) {
        if let Some(load) = self.loads.get_mut(member) {
            self.by_load.remove(&(*load, member.clone()));
            *load = change(*load);
            self.by_load.insert((*load, member.clone()));
        }
        debug_assert_eq!(self.by_load.len(), self.loads.len(), "a member has exactly one load");
    }

    fn least_loaded(&self, topic: &TopicId) -> Option<(usize, StrBytes)> {
        self.by_load.iter().find(|(_, member)| self.spec.wants(member, topic)).cloned()
    }

    /// Moves a partition to another member wherever that member has at least two partitions fewer than the current
    /// owner. Returns whether any partition moved. Calling this in a loop terminates, because each move lowers the
    /// sum of the squared partition counts.
    fn balance(&mut self) -> bool {
        let mut moved = false;
        for partition in self.spec.partitions() {
            let Some(owner) = self.owners.get(&partition) else { continue };
            let load = self.loads.get(owner).copied().unwrap_or(0);
            if let Some((least, member)) = self.least_loaded(&partition.0)
                && least + 1 < load
            {
                self.give(partition, &member);
                moved = true;
            }
        }
        moved
    }

    fn into_assignment(self) -> Assignment {
        let mut assignment: Assignment =
            self.loads.into_keys().map(|member| (member, Partitions::new())).collect();
        for (partition, member) in self.owners {
            assignment.entry(member).or_default().insert(partition);
        }
        assignment
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn topic(number: u128) -> TopicId {
        TopicId(Uuid::from_u128(number))
    }

    fn member(number: usize) -> StrBytes {
        format!("member-{number:03}").into()
    }

    prop_compose! {
        fn spec()(
            topics in prop::collection::vec(0..9i32, 1..5),
            members in prop::collection::vec(prop::collection::btree_set(0..5u128, 0..5), 0..7),
        ) -> GroupSpec {
            let count = topics.len() as u128;
            let wanted = |topics: std::collections::BTreeSet<u128>| {
                topics.into_iter().filter(|number| *number < count).map(topic).collect()
            };
            GroupSpec {
                topics: (0..).map(topic).zip(topics).collect(),
                members: (0..).map(member).zip(members.into_iter().map(wanted)).collect(),
                ..GroupSpec::default()
            }
        }
    }

    /// Checks that each subscribed partition is assigned to exactly one subscriber.
    fn check(spec: &GroupSpec, assignment: &Assignment) {
        assert!(assignment.keys().eq(spec.members.keys()));
        let mut readers = BTreeMap::new();
        for (member, partitions) in assignment {
            for partition in partitions {
                assert!(spec.wants(member, &partition.0));
                assert_eq!(readers.insert(*partition, member), None, "{partition:?} has two readers");
            }
        }
        for partition in spec.partitions() {
            let wanted = spec.members.keys().any(|member| spec.wants(member, &partition.0));
            assert_eq!(readers.contains_key(&partition), wanted, "{partition:?}");
        }
    }

    proptest! {
        #[test]
        fn uniform_is_complete_balanced_and_settled(before in spec(), after in spec()) {
            let present = Assignor::Uniform.assign(&before, &Assignment::new());
            let assignment = Assignor::Uniform.assign(&after, &present);
            check(&after, &assignment);
            for (rich, partitions) in &assignment {
                for (poor, fewer) in assignment.iter().filter(|(_, fewer)| fewer.len() + 1 < partitions.len()) {
                    let movable = partitions.iter().any(|(topic, _)| after.wants(poor, topic));
                    assert!(!movable, "{rich:?} has {}, {poor:?} {}", partitions.len(), fewer.len());
                }
            }
            assert_eq!(Assignor::Uniform.assign(&after, &assignment), assignment);
        }

        #[test]
        fn range_does_not_depend_on_the_member_ids_of_static_members(mut spec in spec()) {
            spec.instances = spec.members.keys().map(|id| (id.clone(), id.clone())).collect();
            let renamed: BTreeMap<_, _> = spec.members.keys().rev().zip(spec.members.keys()).collect();
            let restarted = GroupSpec {
                topics: spec.topics.clone(),
                members: spec.members.iter().map(|(id, topics)| (renamed[id].clone(), topics.clone())).collect(),
                instances: renamed.iter().map(|(old, new)| ((*new).clone(), (*old).clone())).collect(),
            };
            let after = range(&restarted);
            for (id, partitions) in range(&spec) {
                assert_eq!(after[renamed[&id]], partitions);
            }
        }

        #[test]
        fn range_is_complete(spec in spec()) {
            check(&spec, &Assignor::Range.assign(&spec, &Assignment::new()));
        }
    }

    #[test]
    fn the_share_assignor_covers_every_member_and_partition() {
        let wanted: BTreeSet<_> = [topic(1)].into();
        let spec = |members: usize| GroupSpec {
            topics: [(topic(1), 3)].into(),
            members: (0..members).map(|number| (member(number), wanted.clone())).collect(),
            ..GroupSpec::default()
        };
        for members in 1..8 {
            let assignment = shared(&spec(members), &Assignment::new());
            assert!(assignment.values().all(|partitions| !partitions.is_empty()));
            let read: BTreeSet<_> = assignment.values().flatten().collect();
            assert_eq!(read.len(), 3);
            let total: usize = assignment.values().map(BTreeSet::len).sum();
            assert_eq!(total, members.max(3));
            assert_eq!(shared(&spec(members), &assignment), assignment, "it is settled");
        }
    }

    #[test]
    fn uniform_moves_no_more_than_it_must() {
        let wanted: BTreeSet<_> = [topic(1)].into();
        let two = GroupSpec {
            topics: [(topic(1), 9)].into(),
            members: [(member(1), wanted.clone()), (member(2), wanted.clone())].into(),
            ..GroupSpec::default()
        };
        let before = Assignor::Uniform.assign(&two, &Assignment::new());
        let three =
            GroupSpec { members: (1..4).map(|number| (member(number), wanted.clone())).collect(), ..two };
        let after = Assignor::Uniform.assign(&three, &before);
        let kept: usize = before.iter().map(|(id, had)| had.intersection(&after[id]).count()).sum();
        assert_eq!(kept, 6);
    }

    #[test]
    fn range_keeps_partitions_of_the_same_number_together() {
        let wanted: BTreeSet<_> = [topic(1), topic(2)].into();
        let spec = GroupSpec {
            topics: [(topic(1), 5), (topic(2), 5)].into(),
            members: (1..4).map(|number| (member(number), wanted.clone())).collect(),
            ..GroupSpec::default()
        };
        for partitions in Assignor::Range.assign(&spec, &Assignment::new()).values() {
            let numbers =
                |wanted| partitions.iter().filter(move |(id, _)| *id == wanted).map(|(_, number)| *number);
            assert!(numbers(topic(1)).eq(numbers(topic(2))));
        }
    }
}
