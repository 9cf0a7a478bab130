//! Predicts an unattended run, for `--dry-run`. No I/O.

use std::collections::{HashMap, HashSet};

use wire::ids::TopicPartition;

use super::choice::{Choice, UnderWay};
use super::disks::{Disk, Place};
use super::planner::Planner;
use super::policy::{Policy, is_deletion};
use crate::pressure::advice::usage::Freed;
use crate::pressure::advice::{Action, Risk, WorkKind};

/// What a run would do if each option freed what it promises. A later trim may turn out smaller, because it is planned
/// again.
pub(super) struct Rehearsal<'a> {
    pub(super) steps: Vec<Choice>,
    /// The directories that would still need space.
    pub(super) short: Vec<Disk>,
    work: &'a [UnderWay],
    /// What the steps free in each directory. The deletions from one topic free the same files, so they share an entry.
    freed: HashMap<(Place, String), Freed>,
}

impl<'a> Rehearsal<'a> {
    pub(super) fn new(
        risk_max: Risk,
        mut planner: Planner,
        mut options: Vec<Choice>,
        work: &'a [UnderWay],
        disks: &[Disk],
    ) -> Self {
        let mut policy = Policy::new(risk_max, disks);
        let mut rehearsal = Self { steps: Vec::new(), short: disks.to_vec(), work, freed: HashMap::new() };
        let mut awaits_room = false;
        for UnderWay { gain, kind, .. } in policy.take_work(work, disks) {
            if kind == WorkKind::RoomElsewhere {
                awaits_room = true;
            } else {
                rehearsal.reduce_need(&gain.place, gain.freed());
            }
        }
        if awaits_room {
            planner.assume_deleted_logs_gone();
            options = planner.plan(&rehearsal.short, &policy.allowances);
        }
        while let Some(choice) = policy.pick(&options, &rehearsal.short).cloned() {
            policy.note_taken(&choice, &rehearsal.short);
            rehearsal.count(&choice);
            // A move changes where other replicas can go, and what a deletion frees.
            if matches!(choice.suggestion.action, Action::Move { .. }) {
                planner.assume_moved(&choice);
                options = planner.plan(&rehearsal.short, &policy.allowances);
            }
            rehearsal.steps.push(choice);
        }
        rehearsal.short.retain(|disk| policy.must_get_space(disk));
        rehearsal
    }

    fn count(&mut self, choice: &Choice) {
        let suggestion = &choice.suggestion;
        let subject = if is_deletion(suggestion.risk) { &suggestion.topic } else { &suggestion.description };
        for gain in &choice.directories {
            let earlier = self.freed.entry((gain.place.clone(), subject.clone())).or_default();
            let more = gain.freed().without(*earlier);
            *earlier = *earlier + more;
            self.reduce_need(&gain.place, more);
        }
    }

    fn reduce_need(&mut self, place: &Place, freed: Freed) {
        if let Some(disk) = self.short.iter_mut().find(|disk| disk.place == *place) {
            disk.reduce_need(freed);
        }
    }

    /// The number of topics from which the steps free a directory.
    pub(super) fn topic_count(&self, place: &Place) -> usize {
        let steps = self.steps.iter().filter(|step| step.directories.iter().any(|gain| gain.place == *place));
        steps.map(|step| &step.suggestion.topic).collect::<HashSet<_>>().len()
    }

    /// The most that a directory could take once the run has ended, and it is online.
    pub(super) fn room_bytes(&self, disk: &Disk) -> u64 {
        let by_steps = self.freed.iter().filter(|((place, _), _)| *place == disk.place);
        let by_work = self.work.iter().filter(|work| {
            work.gain.place == disk.place
                && !matches!(work.kind, WorkKind::Deletion | WorkKind::RoomElsewhere)
        });
        let freed_bytes: u64 =
            by_steps.map(|(_, freed)| freed.bytes).chain(by_work.map(|work| work.gain.freed_bytes)).sum();
        let ballast_bytes = if disk.is_full() { disk.return_ballast_bytes } else { 0 };
        (disk.usable_bytes + disk.deleted_bytes + freed_bytes).saturating_sub(ballast_bytes)
    }

    /// The offset before which the run would trim a partition; `None` if the partition may shrink in another way.
    pub(super) fn trimmed_end(&self, name: &TopicPartition) -> Option<i64> {
        if self.work.iter().any(|work| work.topic == name.topic.as_str()) {
            return None;
        }
        let mut end = 0;
        for step in self.steps.iter().filter(|step| step.suggestion.topic == name.topic.as_str()) {
            match &step.suggestion.action {
                Action::Trim(trim) => end = trim.offsets.get(&name.partition).map_or(end, |it| end.max(*it)),
                Action::Move { partition, .. } | Action::CancelMove { partition }
                    if *partition != name.partition => {}
                _ => return None,
            }
        }
        Some(end)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::rngs::SmallRng;
    use rand::seq::IteratorRandom as _;
    use rand::{RngExt as _, SeedableRng as _};
    use wire::ids::BrokerId;

    use super::*;
    use crate::cli::free::allowance::Allowances;
    use crate::cli::free::planner::BrokerFacts;
    use crate::pressure::advice::usage::{ReplicaUsage, SegmentUsage};
    use crate::pressure::advice::{Snapshot, Target, Targets};

    const MIB: u64 = 1 << 20;

    /// Brokers 0 to 2 are saturated, and 3 and 4 have room.
    struct Cluster {
        /// The size and the brokers of each partition.
        partitions: BTreeMap<TopicPartition, (u64, Vec<BrokerId>)>,
        needs: [u64; 3],
        rooms: BTreeMap<BrokerId, u64>,
        named_topics: Vec<String>,
    }

    impl Cluster {
        fn draw(random: &mut SmallRng) -> Self {
            let partitions = (0..random.random_range(1..30)).map(|index| {
                let name = TopicPartition::new(["a", "b", "c"][random.random_range(0..3)], index);
                let count = random.random_range(1..=3);
                (name, (random.random_range(2..20) * MIB, (0..4).map(BrokerId).sample(random, count)))
            });
            Self {
                partitions: partitions.collect(),
                needs: [(); 3].map(|()| random.random_range(1..100) * MIB),
                rooms: [3, 4].map(|id| (BrokerId(id), random.random_range(0..200) * MIB)).into(),
                named_topics: if random.random_bool(0.3) { vec!["a".to_owned()] } else { Vec::new() },
            }
        }

        fn snapshot(&self, source: BrokerId) -> Snapshot {
            let here = self.partitions.iter().filter(|(_, (_, brokers))| brokers.contains(&source));
            let replicas = here.map(|(name, &(size_bytes, _))| ReplicaUsage {
                broker: source.0,
                topic: name.topic.to_string(),
                partition: name.partition,
                deletes: true,
                segments: vec![SegmentUsage {
                    next_offset: 9,
                    size_bytes,
                    disk_bytes: size_bytes,
                    ..SegmentUsage::default()
                }],
                ..ReplicaUsage::default()
            });
            let targets = self.rooms.iter().map(|(&broker, &room_bytes)| Target {
                broker,
                room_bytes,
                ..Target::default()
            });
            Snapshot {
                replicas: replicas.collect(),
                named_topics: self.named_topics.clone(),
                assignments: self
                    .partitions
                    .iter()
                    .map(|(name, (_, ids))| (name.clone(), ids.clone()))
                    .collect(),
                targets: Targets { source, directories: targets.collect(), ..Targets::default() },
                ..Snapshot::default()
            }
        }

        fn rehearse(&self) -> Vec<Choice> {
            let mut planner = Planner::default();
            self.partitions.keys().for_each(|name| planner.inventory.insert(name.clone(), 0..9, &[]));
            let mut disks = Vec::new();
            for (broker, needed_bytes) in (0..).zip(self.needs) {
                let snapshot = self.snapshot(BrokerId(broker));
                planner.brokers.insert(broker, BrokerFacts { snapshot, connection: Vec::new() });
                let place = Place { broker, ..Place::default() };
                disks.push(Disk { place, state: "saturated".to_owned(), needed_bytes, ..Disk::default() });
            }
            let options = planner.plan(&disks, &Allowances::default());
            Rehearsal::new(Risk::AllRecords, planner, options, &[], &disks).steps
        }

        fn may_change(&self, topic: &str) -> bool {
            self.named_topics.iter().all(|named| named == topic)
        }

        /// Checks that a step is possible, and carries it out if it is a move.
        fn apply(&mut self, Choice { suggestion, directories }: &Choice) {
            assert!(self.may_change(&suggestion.topic));
            let source = BrokerId(directories[0].place.broker);
            let name = |partition: &i32| TopicPartition::new(&suggestion.topic, *partition);
            let Action::Move { partition, target, replicas, .. } = &suggestion.action else {
                let mut trimmed = suggestion.trim().unwrap().offsets.keys();
                return assert!(trimmed.all(|it| self.partitions[&name(it)].1.contains(&source)));
            };
            let (size_bytes, brokers) = self.partitions.get_mut(&name(partition)).unwrap();
            assert!(!brokers.contains(&target.broker));
            *brokers.iter_mut().find(|id| **id == source).unwrap() = target.broker;
            assert_eq!(brokers, replicas);
            let room = self.rooms.get_mut(&target.broker).unwrap();
            *room = room.checked_sub(*size_bytes).unwrap();
            self.needs[source.0 as usize] = self.needs[source.0 as usize].saturating_sub(*size_bytes);
        }
    }

    #[test]
    fn the_steps_are_possible_together_and_leave_no_useful_move() {
        for seed in 0..500 {
            println!("seed {seed}");
            let mut cluster = Cluster::draw(&mut SmallRng::seed_from_u64(seed));
            cluster.rehearse().iter().for_each(|step| cluster.apply(step));
            for (name, (size_bytes, brokers)) in &cluster.partitions {
                let helps = brokers.iter().any(|id| cluster.needs.get(id.0 as usize) > Some(&0));
                let fits = cluster.rooms.iter().any(|(id, room)| !brokers.contains(id) && room >= size_bytes);
                assert!(!(helps && fits && cluster.may_change(name.topic.as_str())), "{name} could move");
            }
        }
    }
}
