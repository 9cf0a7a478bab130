use std::collections::{BTreeSet, HashSet};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::balance::layout::{Directory, Partition};

const GIB: u64 = 1 << 30;
const EVEN: Goal = Goal::Even { tolerance: 0.1, moves_replicas: true };

/// Builds a layout with one 1,000 GiB log directory for each element of `brokers`.
fn cluster(brokers: &[i32]) -> Layout {
    let directory = |(index, broker): (usize, &i32)| Directory {
        broker: BrokerId(*broker),
        path: format!("/disk{index}"),
        total_bytes: 1_000 * GIB,
        room_bytes: 800 * GIB,
        ..Directory::default()
    };
    Layout { directories: brokers.iter().enumerate().map(directory).collect(), ..Layout::default() }
}

fn add(layout: &mut Layout, bytes: u64, directories: &[usize]) {
    let replica =
        |index: &usize| Replica { broker: layout.directories[*index].broker, directory: Some(*index) };
    let replicas: Vec<_> = directories.iter().map(replica).collect();
    let name = TopicPartition::new("t", layout.partitions.len() as i32);
    let leader = Some(replicas[0].broker);
    layout.partitions.push(Partition { name, bytes, replicas, leader, is_in_sync: true, is_moving: false });
}

fn drain(broker: i32, directory: Option<&str>, keeps_racks: bool) -> Goal {
    Goal::Drain { brokers: [BrokerId(broker)].into(), directory: directory.map(str::to_owned), keeps_racks }
}

fn moved_bytes(plan: &Plan) -> u64 {
    plan.changes().map(|change| change.bytes * change.copies().count() as u64).sum()
}

fn obstacles(layout: &Layout, goal: &Goal) -> Vec<Obstacle> {
    Plan::new(layout.clone(), goal).obstacles.into_iter().map(|(_, obstacle)| obstacle).collect()
}

fn check_rules(plan: &Plan) {
    let mut incoming = vec![0; plan.before.directories.len()];
    let racks = |replicas: &[Replica]| {
        replicas.iter().map(|replica| plan.before.racks.get(&replica.broker)).collect::<HashSet<_>>().len()
    };
    for change in plan.changes() {
        assert_eq!(BTreeSet::from_iter(brokers(change.after)).len(), change.before.len(), "{change:?}");
        assert!(racks(change.after) >= racks(change.before), "{change:?}");
        for target in change.copies().map(|replica| replica.directory.unwrap()) {
            assert!(plan.after.directories[target].is_open(), "{change:?}");
            incoming[target] += change.bytes;
        }
    }
    for (directory, incoming) in plan.before.directories.iter().zip(incoming) {
        assert!(incoming <= directory.room_bytes, "{directory:?} gets {incoming}");
    }
}

#[test]
fn a_new_broker_gets_its_share_of_bytes_replicas_and_leaders() {
    let mut layout = cluster(&[1, 2, 3, 4]);
    for index in 0..90 {
        let bytes = if index < 40 { (1 + index as u64 % 7) * GIB } else { 0 };
        add(&mut layout, bytes, &[index % 3, (index + 1) % 3, (index + 2) % 3]);
    }
    let plan = Plan::new(layout, &EVEN);
    check_rules(&plan);

    let usage = plan.after.usage();
    assert!(plan.after.spread(&usage) <= 0.05, "{usage:?}");
    assert_eq!(moved_bytes(&plan), usage[3].bytes, "bytes move only to the new broker");
    assert!(
        usage.iter().all(|it| (64..=71).contains(&it.replicas) && (21..=24).contains(&it.leaders)),
        "{usage:?}"
    );
    assert_eq!(Plan::new(plan.after, &EVEN).changes().count(), 0);
}

#[test]
fn directories_are_filled_in_proportion_to_their_size() {
    let mut layout = cluster(&[1, 1]);
    layout.directories[1].total_bytes *= 3;
    (0..100).for_each(|_| add(&mut layout, GIB, &[0]));
    assert_eq!(Plan::new(layout, &EVEN).after.usage()[1].bytes, 75 * GIB);
}

#[test]
fn a_rebalance_leaves_alone_what_is_cordoned_held_or_out_of_sync() {
    let mut layout = cluster(&[1, 2, 3]);
    (0..10).for_each(|_| add(&mut layout, GIB, &[0, 1]));
    layout.directories[2].is_closed = true;
    layout.are_leaders_held = true;
    assert_eq!(Plan::new(layout.clone(), &EVEN).changes().count(), 0);

    layout.directories[2].is_closed = false;
    layout.partitions.iter_mut().skip(1).for_each(|partition| partition.is_in_sync = false);
    assert_eq!(Plan::new(layout, &EVEN).changes().map(|it| it.name.partition).collect::<Vec<_>>(), [0]);
}

#[test]
fn a_rebalance_that_cannot_move_has_its_reason() {
    let hindrance = |layout: &Layout| Plan::new(layout.clone(), &EVEN).hindrance(&EVEN);
    let mut layout = cluster(&[1, 2]);
    add(&mut layout, GIB, &[0]);
    assert_eq!(hindrance(&layout), None, "one partition cannot be divided");

    add(&mut layout, GIB, &[0]);
    layout.directories[1].room_bytes = 0;
    assert!(hindrance(&layout).unwrap().contains("low watermark"));
    layout.partitions.iter_mut().for_each(|partition| partition.is_in_sync = false);
    assert!(hindrance(&layout).unwrap().contains("not in sync"));
}

#[test]
fn a_drained_directory_fills_its_brokers_others_first() {
    let mut layout = cluster(&[1, 1, 2]);
    layout.directories[1].room_bytes = 2 * GIB;
    (0..3).for_each(|_| add(&mut layout, GIB, &[0]));
    let usage = Plan::new(layout, &drain(1, Some("/disk0/"), true)).after.usage();
    assert_eq!(usage.iter().map(|it| it.replicas).collect::<Vec<_>>(), [0, 2, 1]);
}

#[test]
fn the_replicas_of_an_offline_directory_go_to_other_brokers() {
    let mut layout = cluster(&[1, 1, 2, 3]);
    add(&mut layout, GIB, &[2, 0]);
    layout.directories[0].is_offline = true;
    layout.partitions[0].replicas[1].directory = None;
    let plan = Plan::new(layout, &drain(1, Some("/disk0"), true));
    assert_eq!(brokers(&plan.after.partitions[0].replicas), [BrokerId(2), BrokerId(3)]);
}

#[test]
fn a_log_that_is_not_open_leaves_a_drained_directory_or_is_named() {
    let mut layout = cluster(&[1, 1, 2, 3]);
    add(&mut layout, GIB, &[2, 0]);
    layout.partitions[0].replicas[1].directory = None;
    let goal = drain(1, Some("/disk0"), true);
    let plan = Plan::new(layout.clone(), &goal);
    assert_eq!(brokers(&plan.after.partitions[0].replicas), [BrokerId(2), BrokerId(3)]);

    layout.directories[1].is_offline = true;
    assert_eq!(obstacles(&layout, &goal), [Obstacle::NotOpen]);
    layout.directories[1].is_offline = false;
    layout.partitions[0].leader = None;
    assert_eq!(obstacles(&layout, &goal), [Obstacle::NotOpen]);
}

#[test]
fn a_broker_that_stops_during_the_drain_of_a_directory_keeps_its_replicas() {
    // Broker 1 is down, so it lists no directory.
    let mut layout = cluster(&[2, 3]);
    add(&mut layout, GIB, &[0]);
    layout.partitions[0].replicas.push(Replica { broker: BrokerId(1), directory: None });
    assert_eq!(obstacles(&layout, &drain(1, Some("/disk0"), true)), [Obstacle::NotOpen]);
}

#[test]
fn a_replica_that_cannot_be_drained_has_its_reason() {
    let mut layout = cluster(&[1, 2, 3]);
    add(&mut layout, GIB, &[0, 1, 2]);
    assert_eq!(obstacles(&layout, &drain(1, None, true)), [Obstacle::NoBroker]);

    layout.partitions[0].replicas.pop();
    layout.racks = [(1, "a"), (2, "b"), (3, "b")].map(|(id, rack)| (BrokerId(id), rack.to_owned())).into();
    assert_eq!(obstacles(&layout, &drain(1, None, true)), [Obstacle::Racks]);
    assert_eq!(obstacles(&layout, &drain(1, None, false)), []);

    layout.directories[2].room_bytes = GIB - 1;
    assert_eq!(obstacles(&layout, &drain(1, None, false)), [Obstacle::NoRoom]);
    layout.partitions[0].leader = None;
    assert_eq!(obstacles(&layout, &drain(1, None, false)), [Obstacle::NoLeader]);
}

/// Brokers in three racks, with one or two directories. The last `empty` brokers have no replica.
fn random_cluster(random: &mut StdRng, brokers: i32, empty: i32, partitions: usize) -> Layout {
    let ids: Vec<_> = (0..brokers).flat_map(|id| vec![id; random.random_range(1..=2)]).collect();
    let mut layout = cluster(&ids);
    layout.racks = (0..brokers).map(|id| (BrokerId(id), (id % 3).to_string())).collect();
    let used: Vec<_> = (0..brokers - empty).collect();
    for _ in 0..partitions {
        let hosts = used.sample(random, 3).copied().collect::<Vec<_>>();
        let directories: Vec<_> =
            hosts.iter().map(|id| ids.iter().position(|it| it == id).unwrap()).collect();
        add(&mut layout, random.random_range(0..100u64).pow(3) * 10, &directories);
    }
    layout
}

#[test]
fn random_plans_keep_the_rules() {
    for seed in 0..200 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut layout = random_cluster(&mut random, 7, seed as i32 % 3, 60);
        for directory in &mut layout.directories {
            directory.room_bytes = *[0, 10 << 20, GIB, GIB].choose(&mut random).unwrap();
        }

        let plan = Plan::new(layout.clone(), &EVEN);
        check_rules(&plan);
        let fullest = |layout: &Layout| layout.usage().iter().map(|usage| usage.bytes).max().unwrap();
        assert!(fullest(&plan.after) <= fullest(&layout) + (1 << 20), "seed {seed}");

        // Some logs are not open, so no directory lists them.
        for partition in &mut layout.partitions {
            if random.random_bool(0.2) {
                partition.replicas[random.random_range(0..3)].directory = None;
            }
        }
        for path in [None, Some("/disk0")] {
            let plan = Plan::new(layout.clone(), &drain(0, path, true));
            check_rules(&plan);
            let may_be_there = |it: &Replica| {
                it.broker == BrokerId(0) && (path.is_none() || it.directory.is_none_or(|index| index == 0))
            };
            let left = plan.after.partitions.iter().filter(|it| it.replicas.iter().any(may_be_there));
            assert_eq!(left.count(), plan.obstacles.len(), "seed {seed}");
        }
    }
}

#[test]
fn a_hundred_thousand_partitions_are_planned() {
    let layout = random_cluster(&mut StdRng::seed_from_u64(1), 12, 3, 100_000);
    let plan = Plan::new(layout, &EVEN);
    assert!(plan.after.spread(&plan.after.usage()) <= 0.05);
    assert_eq!(Plan::new(plan.after, &drain(0, None, true)).obstacles, []);
}
