//! A randomized simulation of replication. It runs the production controller logic and replica state machine against
//! simulated logs and a simulated network.
//!
//! The simulation delays, drops and reorders messages, and crashes or isolates brokers. Disks fill, stall, lose
//! unsynced records and are wiped. An operator reassigns the partition and changes configs. No acknowledged record
//! may be lost, and all of them must stay readable even when every disk is full.
//!
//! To rerun one failing seed with a trace, use `SEED=n cargo nextest run -p broker --lib brokers_keep_what`.

mod broker;
mod controller;
mod faults;
mod full_cluster;
mod invariants;
mod log;
mod network;
mod operator;

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::controller::Sessions;
use metadata::{MetadataImage, PartitionImage};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::Instant;
use wire::ids::{LeaderEpoch, Offset, TopicId};

use self::broker::Broker;
use self::controller::StaticMinIsr;
use self::network::Message;
use super::role::Event;

const BROKERS: i32 = 4;
const TOPIC: &str = "t";
const MIN_ISR: &str = "min.insync.replicas";
const STEPS: usize = 600;
const SESSION: Duration = Duration::from_secs(9);
const LAG_MAX: Duration = Duration::from_secs(3);

struct World {
    random: StdRng,
    is_traced: bool,
    base: Instant,
    now: Duration,
    rules: StaticMinIsr,
    sessions: Sessions,
    /// Each version of the metadata, with its end offset.
    versions: Vec<(MetadataImage, Offset)>,
    topic: TopicId,
    /// Whether the simulated topic is treated as an internal topic, like `__consumer_offsets`.
    is_internal: bool,
    brokers: BTreeMap<i32, Broker>,
    messages: Vec<Message>,
    /// Unacknowledged records: the broker, leader epoch, offset and value of each.
    produced: Vec<(i32, LeaderEpoch, usize, u64)>,
    acknowledged: BTreeMap<usize, u64>,
    next_record: u64,
    /// The broker that accepted appends in each epoch.
    leaders: BTreeMap<LeaderEpoch, i32>,
    /// The broker that is partitioned from all other brokers and from the controller.
    cut_off: Option<i32>,
    /// The replica that has lost records in a power loss, until it is in sync again.
    lost_power: Option<i32>,
}

impl World {
    fn new(seed: u64, is_traced: bool) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = Self {
            rules: StaticMinIsr(random.random_range(1..=3)),
            brokers: (1..=BROKERS).map(|id| (id, Broker::new(&mut random))).collect(),
            is_internal: random.random_bool(0.3),
            random,
            is_traced,
            base: Instant::now(),
            now: Duration::ZERO,
            sessions: Sessions::new(SESSION),
            versions: vec![(MetadataImage::default(), Offset(0))],
            topic: TopicId::default(),
            messages: Vec::new(),
            produced: Vec::new(),
            acknowledged: BTreeMap::new(),
            next_record: 0,
            leaders: BTreeMap::new(),
            cut_off: None,
            lost_power: None,
        };
        if world.random.random_bool(0.2) {
            world.bootstrap_as_release_0_1_0();
        }
        world.activate_controller();
        (1..=BROKERS).for_each(|id| world.start(id));
        world.round();
        world.create_topic();
        world
    }

    fn partition(&self) -> &PartitionImage {
        self.versions.last().unwrap().0.partition(self.topic, 0).unwrap()
    }

    fn broker(&mut self, id: i32) -> &mut Broker {
        self.brokers.get_mut(&id).unwrap()
    }

    fn instant(&self) -> Instant {
        self.base + self.now
    }

    fn trace(&self, event: std::fmt::Arguments<'_>) {
        if self.is_traced {
            println!("{:?} {event}", self.now);
        }
    }

    fn is_reachable(&self, id: i32) -> bool {
        self.brokers[&id].is_alive && self.cut_off != Some(id)
    }

    fn act(&mut self) {
        self.now += Duration::from_millis(self.random.random_range(0..400));
        let id = self.random.random_range(1..=BROKERS);
        let now = self.instant();
        let is_reachable = self.is_reachable(id);
        match self.random.random_range(0..100) {
            0..5 => self.inject_fault(id),
            5..13 => self.repair(id),
            13..17 => self.operate(id),
            17..22 => self.round(),
            22..30 if is_reachable => self.heartbeat(id),
            30..38 if is_reachable => {
                let version = self.random.random_range(self.brokers[&id].version..self.versions.len());
                self.apply_metadata(id, version);
            }
            38..42 if is_reachable => self.report_logs(id),
            42..57 => {
                let is_coordinator = self.random.random_bool(0.3);
                (1..=BROKERS).for_each(|id| self.produce(id, is_coordinator));
            }
            57..70 => self.fetch(id),
            70..73 => self.decide(|draft| draft.fence_expired()),
            73..79 => self.step(id, Event::Ticked { now, lag_max: LAG_MAX }),
            79 if is_reachable => self.broker(id).log.sync(),
            _ if !self.messages.is_empty() => {
                let index = self.random.random_range(0..self.messages.len());
                let message = self.messages.swap_remove(index);
                self.transmit(message);
            }
            _ => {}
        }
    }

    /// Lets every reachable broker do its periodic work once, so that the cluster makes progress between
    /// faults.
    fn round(&mut self) {
        for id in 1..=BROKERS {
            if self.is_reachable(id) {
                self.apply_metadata(id, self.versions.len() - 1);
                self.report_logs(id);
                self.fetch(id);
                self.heartbeat(id);
            }
        }
        for _request_and_response in 0..2 {
            std::mem::take(&mut self.messages).into_iter().for_each(|message| self.transmit(message));
        }
    }

    /// Ends all faults, and runs until the reassignment completes and the logs are equal.
    fn heal(&mut self) {
        for _ in 0..500 {
            self.now += Duration::from_millis(500);
            (1..=BROKERS).for_each(|id| self.repair(id));
            self.round();
            self.check();
            if self.has_converged() {
                return;
            }
        }
        panic!("the replicas do not converge: {:?}\n{:?}", self.partition(), self.brokers);
    }
}

/// Runs the simulation for one seed, and returns the number of acknowledged records.
fn run(seed: u64, is_traced: bool) -> usize {
    let mut world = World::new(seed, is_traced);
    for _ in 0..STEPS {
        world.act();
        world.check();
    }
    if world.random.random_bool(0.5) {
        world.serve_while_full();
    }
    world.heal();
    world.acknowledged.len()
}

fn simulate(seeds: std::ops::Range<u64>) {
    let mut failed = Vec::new();
    let mut acknowledged = 0;
    for seed in seeds.clone() {
        match std::panic::catch_unwind(|| run(seed, false)) {
            Ok(records) => acknowledged += records,
            Err(_) => failed.push(seed),
        }
    }
    assert!(failed.is_empty(), "{} seeds fail; run one alone with SEED=n: {failed:?}", failed.len());
    assert!(
        acknowledged > 5 * seeds.count(),
        "{acknowledged} acknowledged records are too few to prove anything"
    );
}

#[test]
fn brokers_keep_what_they_acknowledge() {
    match std::env::var("SEED") {
        Ok(seed) => println!("{} records acknowledged", run(seed.parse().unwrap(), true)),
        Err(_) => simulate(0..100),
    }
}

#[test]
#[ignore = "long"]
fn long_brokers_keep_what_they_acknowledge_1() {
    simulate(100..400);
}

#[test]
#[ignore = "long"]
fn long_brokers_keep_what_they_acknowledge_2() {
    simulate(400..700);
}

#[test]
#[ignore = "long"]
fn long_brokers_keep_what_they_acknowledge_3() {
    simulate(700..1_000);
}

#[test]
#[ignore = "long"]
fn soak_brokers_keep_what_they_acknowledge() {
    simulate(1_000..20_000);
}
