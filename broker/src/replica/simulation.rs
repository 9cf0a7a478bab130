//! Brokers, their controller and the network between them, without I/O: messages are late, lost and out of order, brokers
//! are cut off and die, disks fill and lose what was not synced. What was acknowledged stays, whoever leads.
//!
//! A failing seed is run alone by `SEED=n cargo nextest run -p broker brokers_keep_what_they_acknowledge`.

mod controller;
mod log;
mod network;

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::Sessions;
use metadata::{MetadataImage, PartitionImage};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use storage::DirectoryUnavailable;
use tokio::time::Instant;
use wire::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicId};

use self::log::Log;
use self::network::Message;
use super::manager::assignment;
use super::role::{Event, Leadership, Outcome, Role};

const BROKERS: i32 = 3;
const MIN_ISR: usize = 2;
const STEPS: usize = 600;
const SEEDS: u64 = 1_000;
const SESSION: Duration = Duration::from_secs(9);
const LAG_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
struct Broker {
    is_alive: bool,
    is_full: bool,
    is_leaving: bool,
    incarnation: u128,
    epoch: BrokerEpoch,
    /// The version of the metadata that it has applied.
    version: usize,
    role: Role,
    log: Log,
}

struct World {
    random: StdRng,
    base: Instant,
    now: Duration,
    sessions: Sessions,
    /// Each version of the metadata, with the offset behind it.
    versions: Vec<(MetadataImage, Offset)>,
    topic: TopicId,
    brokers: BTreeMap<i32, Broker>,
    messages: Vec<Message>,
    /// Records that a producer waits for: on which broker, in which epoch, at which offset.
    produced: Vec<(i32, LeaderEpoch, usize, u64)>,
    acknowledged: BTreeMap<usize, u64>,
    next_record: u64,
    /// Who has taken records in each epoch.
    leaders: BTreeMap<LeaderEpoch, i32>,
    /// The broker that reaches no other, and no controller.
    cut_off: Option<i32>,
    /// The replica that has lost records in a power loss, until it is in sync again.
    robbed: Option<i32>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            random: StdRng::seed_from_u64(seed),
            base: Instant::now(),
            now: Duration::ZERO,
            sessions: Sessions::new(SESSION),
            versions: vec![(MetadataImage::default(), Offset(0))],
            topic: TopicId::default(),
            brokers: (1..=BROKERS).map(|id| (id, Broker::default())).collect(),
            messages: Vec::new(),
            produced: Vec::new(),
            acknowledged: BTreeMap::new(),
            next_record: 0,
            leaders: BTreeMap::new(),
            cut_off: None,
            robbed: None,
        };
        world.decide(metadata::controller::bootstrap);
        for id in 1..=BROKERS {
            world.start(id, true);
            world.heartbeat(id);
        }
        let topic = CreatableTopic::default()
            .with_name(TopicName(StrBytes::from_static_str("t")))
            .with_num_partitions(1)
            .with_replication_factor(3);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let created = world.decide(|draft| metadata::controller::create_topics(draft, request));
        world.topic = TopicId(created.topics[0].topic_id);
        world
    }

    fn partition(&self) -> PartitionImage {
        self.versions.last().unwrap().0.partition(self.topic, 0).unwrap().clone()
    }

    fn instant(&self) -> Instant {
        self.base + self.now
    }

    /// A process begins; the last one ended in order, or not.
    fn start(&mut self, id: i32, clean: bool) {
        let broker = self.brokers.get_mut(&id).unwrap();
        let previous = if clean { broker.epoch.0 } else { -1 };
        broker.incarnation += 1;
        (broker.is_alive, broker.is_full) = (true, false);
        self.register(id, previous);
    }

    fn step(&mut self, id: i32, event: Event) {
        let broker = self.brokers.get_mut(&id).unwrap();
        let Outcome { high_watermark, propose, .. } = broker.role.transition(event);
        if let Some(Offset(moved)) = high_watermark {
            broker.log.high_watermark = broker.log.high_watermark.max(moved as usize);
        }
        if let Some(change) = propose {
            let (incarnation, broker_epoch) = (broker.incarnation, broker.epoch);
            self.messages.push(Message::Alter { from: id, incarnation, broker_epoch, change });
        }
    }

    /// Applies newer metadata, as far as it has come.
    fn settle(&mut self, id: i32) {
        let (newest, now) = (self.versions.len() - 1, self.instant());
        let version = self.random.random_range(self.brokers[&id].version..=newest);
        let broker = self.brokers.get_mut(&id).unwrap();
        broker.version = version;
        let Some(partition) = self.versions[version].0.partition(self.topic, 0) else { return };
        if !broker.is_alive || broker.is_full {
            return;
        }
        let epoch = broker.role.leadership().map(Leadership::epoch);
        if partition.leader == Some(BrokerId(id)) && epoch.is_none_or(|epoch| epoch < partition.leader_epoch)
        {
            broker.log.begin_epoch(partition.leader_epoch, broker.log.records.len());
        }
        let (end, high_watermark) = (broker.log.end(), Offset(broker.log.high_watermark as i64));
        let assignment = assignment(partition, MIN_ISR);
        self.step(id, Event::Assigned { me: BrokerId(id), assignment, end, high_watermark, now });
    }

    fn produce(&mut self, id: i32) {
        let now = self.instant();
        let broker = self.brokers.get_mut(&id).unwrap();
        let Some(epoch) = broker.role.leadership().filter(|it| it.has_min_isr()).map(Leadership::epoch)
        else {
            return;
        };
        let first = *self.leaders.entry(epoch).or_insert(id);
        assert_eq!(first, id, "two brokers take records in epoch {epoch}");
        self.next_record += 1;
        self.produced.push((id, epoch, broker.log.records.len(), self.next_record));
        broker.log.append((epoch, self.next_record));
        let end = broker.log.end();
        self.step(id, Event::Appended { end, now });
    }

    fn fetch(&mut self, id: i32) {
        let broker = &self.brokers[&id];
        if let Role::Follower(following) = broker.role {
            let (end, last, broker_epoch) = (broker.log.records.len(), broker.log.latest(), broker.epoch);
            self.messages.push(Message::Fetch { from: id, broker_epoch, following, end, last });
        }
    }

    fn has_all(&self, id: i32) -> bool {
        let records = &self.brokers[&id].log.records;
        self.acknowledged.iter().all(|(at, record)| records.get(*at).is_some_and(|found| found.1 == *record))
    }

    /// Ends a process. A power loss takes what was not synced, but only where another replica has everything, and goes on
    /// until this one has it again: whoever ends without order is not trusted with its records, so that of two that do, the
    /// one which has lost some could be the last (KIP-966).
    fn end(&mut self, id: i32, power_loss: bool) {
        let partition = self.partition();
        let is_whole =
            |other: &&BrokerId| other.0 != id && self.brokers[&other.0].is_alive && self.has_all(other.0);
        let may_lose = partition.isr.iter().chain(&partition.eligible).any(|other| is_whole(&other));
        let broker = self.brokers.get_mut(&id).unwrap();
        (broker.is_alive, broker.is_leaving, broker.role) = (false, false, Role::default());
        broker.incarnation += 1;
        if power_loss && may_lose {
            let kept = self.random.random_range(broker.log.synced..=broker.log.records.len());
            broker.log.truncate(kept);
            self.robbed = Some(id);
        }
    }

    /// Whether a process may end now.
    fn may_end(&mut self, id: i32) -> bool {
        // A dead one may lack what is acknowledged yet: its leader still counts on what it had.
        let is_whole = |robbed: &i32| {
            self.brokers[robbed].is_alive
                && self.partition().isr.contains(&BrokerId(*robbed))
                && self.has_all(*robbed)
        };
        self.robbed = self.robbed.filter(|robbed| !is_whole(robbed));
        self.brokers[&id].is_alive && self.robbed.is_none_or(|robbed| robbed == id)
    }

    fn act(&mut self) {
        self.now += Duration::from_millis(self.random.random_range(0..400));
        let (id, now) = (self.random.random_range(1..=BROKERS), self.instant());
        let (is_alive, is_full) = (self.brokers[&id].is_alive, self.brokers[&id].is_full);
        let is_heard = is_alive && self.cut_off != Some(id);
        match self.random.random_range(0..100) {
            0 if self.may_end(id) => self.end(id, false),
            1 if self.may_end(id) => self.end(id, true),
            2 if self.may_end(id) && !is_full => {
                self.brokers.get_mut(&id).unwrap().is_leaving = true;
                self.heartbeat(id);
            }
            3 if is_alive && !is_full => {
                self.brokers.get_mut(&id).unwrap().is_full = true;
                let (path, state) = ("/d".into(), storage::State::Saturated);
                self.step(id, Event::Impaired(DirectoryUnavailable { path, state, reason: "full".into() }));
                self.heartbeat(id);
            }
            4..8 if is_full => {
                self.brokers.get_mut(&id).unwrap().is_full = false;
                self.register(id, -1);
            }
            4..8 if !is_alive => self.start(id, false),
            8..10 if is_alive => {
                let broker = self.brokers.get_mut(&id).unwrap();
                broker.log.synced = broker.log.records.len();
            }
            10..25 if is_heard => self.heartbeat(id),
            25..35 if is_heard => self.settle(id),
            35..50 if is_alive => self.produce(id),
            50..70 if is_alive => self.fetch(id),
            70 => self.decide(|draft| draft.fence_expired()),
            71 if is_alive => self.step(id, Event::Ticked { now, lag_max: LAG_MAX }),
            72 => self.cut_off = self.cut_off.xor(Some(id)),
            _ if !self.messages.is_empty() => {
                let index = self.random.random_range(0..self.messages.len());
                let message = self.messages.swap_remove(index);
                let may_be_lost = matches!(message, Message::Fetch { .. } | Message::Answer { .. });
                let is_cut = self.cut_off.is_some_and(|id| message.concerns(id));
                if is_cut && !may_be_lost {
                    self.messages.push(message);
                } else if !is_cut && (!may_be_lost || self.random.random_bool(0.9)) {
                    self.deliver(message);
                }
            }
            _ => {}
        }
    }

    /// Acknowledges what is committed, and looks whether whoever leads or is in sync has all that ever was.
    fn check(&mut self) {
        for (id, epoch, at, record) in std::mem::take(&mut self.produced) {
            let Some(leader) = self.brokers[&id].role.leadership().filter(|it| it.epoch() == epoch) else {
                continue;
            };
            if leader.high_watermark() > Offset(at as i64) {
                let other = self.acknowledged.insert(at, record);
                assert_eq!(other, None, "two records were acknowledged at offset {at}");
            } else {
                self.produced.push((id, epoch, at, record));
            }
        }
        let partition = self.partition();
        // The controller learns of a power loss when the broker is back.
        for BrokerId(id) in partition.isr.iter().filter(|id| self.brokers[&id.0].is_alive) {
            assert!(self.has_all(*id), "broker {id} is in the ISR, and lacks acknowledged records");
        }
        if let Some(leader) = partition.leader {
            let role = self.brokers[&leader.0].role.leadership().map(Leadership::epoch);
            let leads = role == Some(partition.leader_epoch);
            assert!(
                !leads || self.has_all(leader.0),
                "broker {leader} leads, and lacks acknowledged records"
            );
        }
    }

    /// With nothing wrong any more, all replicas come to the same log.
    fn heal(&mut self) {
        for id in 1..=BROKERS {
            if !self.brokers[&id].is_alive {
                self.start(id, false);
            } else if std::mem::take(&mut self.brokers.get_mut(&id).unwrap().is_full) {
                self.register(id, -1);
            }
        }
        for _ in 0..2_000 {
            self.now += Duration::from_millis(100);
            for id in 1..=BROKERS {
                self.heartbeat(id);
                self.settle(id);
                self.fetch(id);
            }
            std::mem::take(&mut self.messages).into_iter().for_each(|message| self.deliver(message));
            self.check();
            let partition = self.partition();
            let first = &self.brokers[&1].log.records;
            let same = self.brokers.values().all(|broker| broker.log.records == *first);
            if partition.leader.is_some() && partition.isr.len() == 3 && same {
                return;
            }
        }
        panic!("the replicas do not come together: {:?}\n{:#?}", self.partition(), self.brokers);
    }
}

fn run(seed: u64) {
    let mut world = World::new(seed);
    for _ in 0..STEPS {
        world.act();
        world.check();
    }
    world.heal();
    assert!((1..=BROKERS).all(|id| world.has_all(id)), "an acknowledged record is gone");
}

fn simulate(seeds: impl Iterator<Item = u64>) {
    for seed in seeds {
        let result = std::panic::catch_unwind(|| run(seed));
        assert!(result.is_ok(), "seed {seed} fails; run it alone with SEED={seed}");
    }
}

#[test]
fn brokers_keep_what_they_acknowledge() {
    match std::env::var("SEED") {
        Ok(seed) => simulate(std::iter::once(seed.parse().unwrap())),
        Err(_) => simulate(0..SEEDS),
    }
}

#[test]
fn soak_brokers_keep_what_they_acknowledge() {
    simulate(SEEDS..20_000);
}
