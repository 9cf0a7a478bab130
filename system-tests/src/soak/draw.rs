//! Draws faults and admin actions at random. [`super::schedule`] makes any sequence of them tolerable.

use quotafs::fault::{Aftermath, Corruption, Effect, ErrorNumber, Operation, Rule};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rustix::io::Errno;

use super::STEPS;
use super::schedule::{END_OUTAGE, SHAPE};
use crate::action::{Action, DiskAction, Disks, NodeAction, SLOW_BYTES_PER_SECOND, Settings, TopicAction};
use crate::step::FLOOD;

const HOUR_S: i64 = 3600;
const BROKER_SETTINGS: [(&str, &str); 5] = [
    ("movements.held", "balancing"),
    ("movements.held", ""),
    ("num.replica.fetchers", "2"),
    ("log.cleaner.threads", "2"),
    ("message.max.bytes", "2000000"),
];
const TOPIC_SETTINGS: [(&str, &str, &str); 4] = [
    (FLOOD, "retention.bytes", "4194304"),
    (FLOOD, "retention.ms", "2000"),
    ("orders", "segment.bytes", "4194304"),
    ("orders", "flush.messages", "100"),
];

/// The draws of `seed`. Clock changes are left out unless `clocks`; the other draws are the same either way.
pub(crate) fn draw(seed: u64, clocks: bool) -> Vec<Action> {
    let mut random = StdRng::seed_from_u64(seed);
    // Damage can stay unnoticed for any time, so two nodes could otherwise have it in the same record.
    let damaged = random.random_range(1..=i32::from(SHAPE.nodes));
    let draws = (0..STEPS).filter_map(|_| {
        let node = random.random_range(1..=i32::from(SHAPE.nodes));
        let directory = random.random_range(0..SHAPE.directories);
        let candidates = match random.random_range(0..20) {
            0..=5 => space(node, directory),
            6..=10 => outages(node, directory, &mut random),
            11..=12 => losses(node, damaged, directory),
            13..=14 => vec![END_OUTAGE],
            _ => admin(node, directory, &mut random),
        };
        candidates.choose(&mut random).cloned()
    });
    draws.filter(|action| clocks || !matches!(action, Action::Node(NodeAction::SetClock(_), _))).collect()
}

fn space(node: i32, directory: usize) -> Vec<Action> {
    use DiskAction::{Fill, Free, LimitFiles, Resize, Shrink, Squeeze};
    let log = [Fill, Fill, Fill, Free, Free, Shrink, Squeeze, LimitFiles(2), Resize(SHAPE.directory_bytes)];
    let log = log.map(|action| Action::Disk(action, node.into(), Disks::Index(directory)));
    let others = [(Fill, Disks::Logs), (Shrink, Disks::Metadata)];
    log.into_iter().chain(others.map(|(action, disks)| Action::Disk(action, node.into(), disks))).collect()
}

fn outages(node: i32, directory: usize, random: &mut StdRng) -> Vec<Action> {
    use NodeAction::{Isolate, Kill, Pause, Restart, SetClock, Stop, Upgrade};
    let disks = if random.random_ratio(1, 4) { Disks::Metadata } else { Disks::Index(directory) };
    let rules = [
        Rule::new("sync fails", Effect::FailedSync(Aftermath::Dirty)),
        Rule::new("reads fail", Effect::Errno(ErrorNumber(Errno::IO))).on([Operation::Read]),
        Rule::new("read-only", Effect::ReadOnly),
        Rule::new("short writes", Effect::ShortBytes(4096)).on([Operation::Write]),
    ];
    let rule = rules.choose(random).map(|rule| DiskAction::Fault(rule.clone().into()));
    let on_disk = [DiskAction::Slow(SLOW_BYTES_PER_SECOND), DiskAction::Hang, DiskAction::Break]
        .into_iter()
        .chain(rule);
    let clock = SetClock(random.random_range(-1..=1) * HOUR_S);
    let on_node = [Kill, Kill, Stop, Restart, Upgrade, Pause, Isolate, clock];
    let on_disk = on_disk.map(|action| Action::Disk(action, node.into(), disks));
    on_disk.chain(on_node.map(|action| Action::Node(action, node.into()))).collect()
}

fn losses(node: i32, damaged: i32, directory: usize) -> Vec<Action> {
    let index = Disks::Index(directory);
    let flips =
        Rule::new("flips bits", Effect::Corrupt(Corruption::Bit)).on([Operation::Write]).at("*/*.log");
    vec![
        Action::Node(NodeAction::PowerLoss, node.into()),
        Action::Node(NodeAction::PowerLoss, node.into()),
        Action::Disk(DiskAction::Wipe, node.into(), index),
        Action::Disk(DiskAction::Wipe, node.into(), Disks::All),
        Action::Disk(DiskAction::DeleteFiles, node.into(), index),
        Action::Disk(DiskAction::Corrupt, damaged.into(), Disks::Logs),
        Action::Disk(DiskAction::LoseWrites, damaged.into(), index),
        Action::Disk(DiskAction::Fault(flips.into()), damaged.into(), index),
    ]
}

fn admin(node: i32, directory: usize, random: &mut StdRng) -> Vec<Action> {
    let setting = |key: &str, value: &str| Settings::from([(key.into(), value.into())]);
    let topic = if random.random_bool(0.5) { FLOOD } else { "orders" };
    let mut replicas: Vec<_> = (1..=i32::from(SHAPE.nodes)).collect();
    replicas.shuffle(random);
    let mut actions = vec![
        Action::Topic(TopicAction::Recreate, FLOOD.into()),
        Action::Topic(TopicAction::DeleteRecords, topic.into()),
        Action::Topic(TopicAction::AddPartitions(1), FLOOD.into()),
        Action::Topic(TopicAction::Reassign(replicas), topic.into()),
        // The checked topics keep all their replicas.
        Action::Topic(TopicAction::Evacuate(node.into()), FLOOD.into()),
        Action::Topic(TopicAction::MoveReplicas(node.into(), directory), "orders".into()),
        Action::ElectLeaders,
    ];
    let configured = TOPIC_SETTINGS.choose(random);
    actions.extend(configured.map(|(topic, key, value)| {
        Action::Topic(TopicAction::Configure(setting(key, value)), (*topic).into())
    }));
    actions.extend(
        BROKER_SETTINGS.choose(random).map(|(key, value)| Action::ConfigureBrokers(setting(key, value))),
    );
    actions
}
