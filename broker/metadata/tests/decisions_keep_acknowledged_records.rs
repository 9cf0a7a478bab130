//! After any sequence of broker and directory failures, a partition's state is consistent, and its leader is
//! a live replica with every acknowledged record.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::alter_partition_request::{PartitionData, TopicData};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{
    AlterPartitionRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest, CreateTopicsRequest,
    ElectLeadersRequest, TopicName as KafkaTopicName,
};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::{self, ApiError, Draft, Rules, Sessions};
use metadata::image::ConfigResource;
use metadata::{MetadataImage, PartitionImage, SUPPORTED_FEATURES};
use proptest::prelude::*;
use uuid::Uuid;
use wire::ids::{BrokerId, Offset, TopicId};

const SESSION: Duration = Duration::from_secs(9);
const MIN_ISR: usize = 2;

struct Plain;

impl Rules for Plain {
    fn check(&self, _: &ConfigResource, _: &str, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn topic_config(&self, _: &MetadataImage, _: &str, key: &str) -> Option<String> {
        (key == "min.insync.replicas").then(|| MIN_ISR.to_string())
    }

    fn default(&self, _: &ConfigResource, _: &str) -> Option<String> {
        None
    }

    fn topic_size(&self) -> (i32, i16) {
        (2, 3)
    }
}

/// One event in a generated test scenario. Brokers and directories are identified by small integers.
#[derive(Clone, Debug)]
enum Step {
    /// A broker restarts after a clean or unclean shutdown.
    Start {
        broker: i32,
        clean: bool,
    },
    /// A second process starts on a copy of a broker's directories.
    StartCopy {
        broker: i32,
    },
    /// A running broker reports directories that have failed, or that are back.
    Heartbeat {
        broker: i32,
        offline: Vec<usize>,
        leave: bool,
    },
    /// A leader proposes an ISR.
    InSync {
        partition: usize,
        followers: Vec<bool>,
    },
    Create {
        replicas: i16,
    },
    Prefer,
    Silence {
        seconds: u64,
        heard: Vec<bool>,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let broker = 1..=4i32;
    prop_oneof![
        1 => broker.clone().prop_map(|broker| Step::StartCopy { broker }),
        3 => (broker.clone(), any::<bool>()).prop_map(|(broker, clean)| Step::Start { broker, clean }),
        4 => (broker, prop::collection::vec(0..2usize, 0..2), prop::bool::weighted(0.1))
            .prop_map(|(broker, offline, leave)| Step::Heartbeat { broker, offline, leave }),
        5 => (0..8usize, prop::collection::vec(any::<bool>(), 4))
            .prop_map(|(partition, followers)| Step::InSync { partition, followers }),
        1 => (1..=3i16).prop_map(|replicas| Step::Create { replicas }),
        1 => Just(Step::Prefer),
        2 => (1..12u64, prop::collection::vec(any::<bool>(), 4))
            .prop_map(|(seconds, heard)| Step::Silence { seconds, heard }),
    ]
}

/// The test model: the controller's state and, for each partition, the brokers that have every acknowledged record.
struct World {
    image: MetadataImage,
    end: Offset,
    sessions: Sessions,
    now: Duration,
    incarnations: BTreeMap<i32, u128>,
    holders: BTreeMap<(TopicId, i32), BTreeSet<BrokerId>>,
}

fn directory(broker: i32, index: usize) -> Uuid {
    Uuid::from_u128(1000 + broker.unsigned_abs() as u128 * 10 + index as u128)
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            image: MetadataImage::default(),
            end: Offset(0),
            sessions: Sessions::new(SESSION),
            now: Duration::ZERO,
            incarnations: BTreeMap::new(),
            holders: BTreeMap::new(),
        };
        world.decide(controller::bootstrap);
        (1..=4).for_each(|broker| world.start(broker, true));
        (1..=4).for_each(|broker| world.heartbeat(broker, &[], false));
        world.create(3);
        world
    }

    fn decide<A>(&mut self, decide: impl FnOnce(&mut Draft<'_>) -> A) -> A {
        let mut draft = Draft::new(self.image.clone(), self.end, &mut self.sessions, &Plain, self.now);
        let response = decide(&mut draft);
        let (image, end) = (draft.image().clone(), draft.next_offset());
        let mut replayed = self.image.clone();
        draft.records().iter().cloned().for_each(|record| replayed.apply(record));
        assert_eq!(image, replayed, "brokers come to the same image by the records");
        (self.image, self.end) = (image, end);
        response
    }

    fn start(&mut self, broker: i32, clean: bool) {
        if !clean {
            for holders in self.holders.values_mut() {
                holders.retain(|holder| holder.0 != broker);
            }
        }
        self.register(broker, clean, b"original").unwrap();
    }

    /// Starts a second process on a copy of the broker's directories, without the unsynced records. It can
    /// register only if the original has no session.
    fn start_copy(&mut self, broker: i32) {
        if self.image.broker(BrokerId(broker)).is_some_and(|broker| broker.is_active()) {
            assert!(self.register(broker, false, b"copy").is_err(), "a copy has replaced a live broker");
        } else {
            self.start(broker, false);
        }
    }

    fn register(&mut self, broker: i32, clean: bool, lock: &[u8]) -> Result<(), ApiError> {
        let incarnation = self.incarnations.get(&broker).copied().unwrap_or_default() + 1;
        self.incarnations.insert(broker, incarnation);
        let previous = self.image.broker(BrokerId(broker)).map_or(-1, |broker| broker.epoch.0);
        let features = SUPPORTED_FEATURES.iter().map(|(name, levels)| {
            kafka_protocol::messages::broker_registration_request::Feature::default()
                .with_name(StrBytes::from_static_str(name))
                .with_min_supported_version(*levels.start())
                .with_max_supported_version(*levels.end())
        });
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(broker.into())
            .with_incarnation_id(controller::incarnation_id(lock, incarnation as u64))
            .with_features(features.collect())
            .with_log_dirs(vec![directory(broker, 0), directory(broker, 1)])
            .with_previous_broker_epoch(if clean { previous } else { -1 });
        self.decide(|draft| controller::register(draft, request)).map(drop)
    }

    fn heartbeat(&mut self, broker: i32, offline: &[usize], leave: bool) {
        let Some(epoch) = self.image.broker(BrokerId(broker)).map(|broker| broker.epoch.0) else { return };
        let request = BrokerHeartbeatRequest::default()
            .with_broker_id(broker.into())
            .with_broker_epoch(epoch)
            .with_current_metadata_offset(self.end.0)
            .with_want_shut_down(leave)
            .with_offline_log_dirs(offline.iter().map(|index| directory(broker, *index)).collect());
        self.decide(|draft| controller::heartbeat(draft, &request)).unwrap();
    }

    fn create(&mut self, replicas: i16) {
        let name = format!("topic-{}", self.end);
        let topic = CreatableTopic::default()
            .with_name(KafkaTopicName(StrBytes::from_string(name)))
            .with_num_partitions(2)
            .with_replication_factor(replicas);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        self.decide(|draft| controller::create_topics(draft, request));
    }

    fn in_sync(&mut self, partition: usize, followers: &[bool]) {
        let partitions: Vec<_> = self.partitions().collect();
        let Some((topic, index, state)) = partitions.get(partition % partitions.len().max(1)).cloned() else {
            return;
        };
        let Some(leader) = state.leader else { return };
        let epoch = |broker: BrokerId| self.image.broker(broker).map_or(-1, |broker| broker.epoch.0);
        let joins = |broker: &BrokerId| *broker == leader || followers[broker.0 as usize - 1];
        let isr = state.replicas.iter().copied().filter(joins).map(|broker| {
            kafka_protocol::messages::alter_partition_request::BrokerState::default()
                .with_broker_id(broker.0.into())
                .with_broker_epoch(epoch(broker))
        });
        let proposed = PartitionData::default()
            .with_partition_index(index)
            .with_leader_epoch(state.leader_epoch.0)
            .with_partition_epoch(state.partition_epoch)
            .with_new_isr_with_epochs(isr.collect());
        let topic = TopicData::default().with_topic_id(topic.0).with_partitions(vec![proposed]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(leader.0.into())
            .with_broker_epoch(epoch(leader))
            .with_topics(vec![topic]);
        self.decide(|draft| controller::alter_partition(draft, request)).unwrap();
    }

    fn partitions(&self) -> impl Iterator<Item = (TopicId, i32, PartitionImage)> {
        self.image.topics().flat_map(|topic| {
            topic.partitions.iter().map(|(index, partition)| (topic.id, *index, partition.as_ref().clone()))
        })
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Start { broker, clean } => self.start(broker, clean),
            Step::StartCopy { broker } => self.start_copy(broker),
            Step::Heartbeat { broker, offline, leave } => self.heartbeat(broker, &offline, leave),
            Step::InSync { partition, followers } => self.in_sync(partition, &followers),
            Step::Create { replicas } => self.create(replicas),
            Step::Prefer => {
                self.decide(|draft| {
                    controller::elect_leaders(
                        draft,
                        ElectLeadersRequest::default().with_topic_partitions(None),
                    )
                });
            }
            Step::Silence { seconds, heard } => {
                for _ in 0..seconds {
                    self.now += Duration::from_secs(1);
                    for broker in (1..=4).filter(|broker| heard[*broker as usize - 1]) {
                        self.heartbeat(broker, &[], false);
                    }
                    self.decide(|draft| draft.fence_expired());
                }
            }
        }
    }

    fn check(&mut self, before: &MetadataImage) {
        for (topic, index, partition) in self.partitions().collect::<Vec<_>>() {
            let what = format!("{topic}-{index}: {partition:?}");
            assert_eq!(partition.directories.len(), partition.replicas.len(), "{what}");
            assert!(partition.isr.iter().all(|broker| partition.replicas.contains(broker)), "{what}");
            assert!(partition.eligible.iter().all(|broker| !partition.isr.contains(broker)), "{what}");
            if let Some(before) = before.partition(topic, index) {
                assert!(partition.leader_epoch >= before.leader_epoch, "{what}");
                assert!(partition.partition_epoch >= before.partition_epoch, "{what}");
                let same_epoch = partition.leader_epoch == before.leader_epoch;
                assert!(!same_epoch || partition.leader == before.leader, "two leaders in one epoch: {what}");
            }

            let holders =
                self.holders.entry((topic, index)).or_insert_with(|| partition.isr.iter().copied().collect());
            let had_holder = !holders.is_empty();
            // Stop counting replicas outside the ISR and the ELR as having every record, because they may have missed
            // records acknowledged since the last step.
            holders.retain(|broker| partition.isr.contains(broker) || partition.eligible.contains(broker));
            if holders.is_empty() {
                assert!(!had_holder, "nobody who has every record can be elected: {what}");
                // Every replica that had all records has shut down uncleanly, so expect the controller to fall back
                // to the last known leader. It cannot pick the longest log, because the simulated brokers do not
                // report their log end offsets.
                let before = before.partition(topic, index).unwrap();
                let last_leader = before.leader.or(before.last_eligible.first().copied());
                let next_leader = partition.leader.or(partition.last_eligible.first().copied());
                assert!(
                    next_leader.is_some() && next_leader == last_leader,
                    "the last leader is next: {what}"
                );
                holders.extend(partition.leader);
            }

            let Some(leader) = partition.leader else { continue };
            let broker = self.image.broker(leader).unwrap();
            assert!(
                broker.is_active() && broker.has_directory(partition.directory_of(leader).unwrap()),
                "{what}"
            );
            assert!(partition.isr.contains(&leader), "{what}");
            assert!(
                holders.contains(&leader),
                "the leader lacks records, only {holders:?} have them: {what}"
            );

            // Count all ISR members as having every acknowledged record. If the ISR is large enough to accept writes,
            // they are the only replicas that do.
            holders.extend(partition.isr.iter().copied());
            if partition.isr.len() >= MIN_ISR.min(partition.replicas.len()) {
                *holders = partition.isr.iter().copied().collect();
            }
        }
    }
}

fn run(steps: Vec<Step>) {
    let mut world = World::new();
    world.check(&MetadataImage::default());
    for step in steps {
        let before = world.image.clone();
        world.take(step);
        world.check(&before);
    }
    let mut copy = MetadataImage::default();
    world.image.to_records().for_each(|record| copy.apply(record));
    assert_eq!(copy, world.image, "a snapshot says the same");
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(step(), 1..60)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..Default::default() })]

    #[test]
    fn a_leader_has_every_acknowledged_record(steps in steps()) {
        run(steps);
    }
}
