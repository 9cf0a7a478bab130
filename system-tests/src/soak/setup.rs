//! Generates a random cluster configuration and workloads from a seed.

use std::collections::BTreeSet;

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::Feature;
use crate::clients::operator::NewTopic;
use crate::clients::workload::{GroupType, Load};
use crate::cluster::MIB;
use crate::plan::{ClusterShape, Consumer, Plan, Producer};
use crate::plan::{FLOOD, flooding};

/// The topic for idempotent producers and consumer groups.
pub(super) const ORDERS: &str = "orders";
/// The topic for transactional producers.
const LEDGER: &str = "ledger";
/// A compacted topic with tombstones.
pub(super) const ACCOUNTS: &str = "accounts";
/// A tiered topic whose local segments are deleted as soon as they are uploaded.
const ARCHIVE: &str = "archive";
/// A tiered topic that keeps its local segments.
pub(super) const MIRRORED: &str = "mirrored";
/// An empty topic, used only for offset commits.
pub(super) const IDLE: &str = "idle";

/// The `delete.retention.ms` of [`ACCOUNTS`] while every replica keeps up.
pub(super) const TOMBSTONE_RETENTION_MS: u32 = 3_000;

/// A short `segment.ms`, so that compaction, offloading and retention have closed segments within seconds.
const SEGMENT_MS: u32 = 2_500;
/// The transaction timeout. It exceeds any outage or clock jump, because a timeout would fence the producer
/// permanently.
const TRANSACTION_TIMEOUT_MS: &str = "86400000";

/// The broker properties for soak runs. The intervals are short enough for background tasks to run many times per
/// test, but long enough that five nodes do not overload a small machine.
const BROKER: [(&str, &str); 12] = [
    ("broker.heartbeat.interval.ms", "1000"),
    ("controlled.shutdown.wait.ms", "3000"),
    ("log.cleaner.backoff.ms", "1000"),
    ("log.dir.ballast.bytes", "4194304"),
    // Let a node start even if its disk is too full to create the ballast file, which reserves emergency space. The
    // log directory then starts as saturated (full).
    ("log.dir.ballast.startup.failure", "saturate"),
    ("log.dir.stall.timeout.ms", "6000"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.scrub.interval.ms", "20000"),
    ("remote.log.manager.task.interval.ms", "1000"),
    ("replica.fetch.wait.max.ms", "1000"),
    ("replica.lag.time.max.ms", "10000"),
    ("transaction.max.timeout.ms", TRANSACTION_TIMEOUT_MS),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Setup {
    pub(super) shape: ClusterShape,
    /// The replication factor of every topic, the internal ones included.
    pub(super) replicas: u8,
    /// The brokers' `min.insync.replicas`.
    pub(super) min_isr: u8,
    pub(super) features: BTreeSet<Feature>,
}

impl Setup {
    pub(super) fn draw(random: &mut StdRng) -> Self {
        use Feature as F;
        let (nodes, by_nodes) = match random.random_range(0..16) {
            0..=4 => (1, F::OneNode),
            5..=7 => (2, F::TwoNodes),
            8..=13 => (3, F::ThreeNodes),
            14 => (4, F::FourNodes),
            _ => (5, F::FiveNodes),
        };
        let (replicas, by_replicas) = match random.random_range(1..=5).min(nodes) {
            1 => (1, F::OneReplica),
            2 => (2, F::TwoReplicas),
            _ => (3, F::ThreeReplicas),
        };
        let mut features = BTreeSet::from([by_nodes, by_replicas]);
        let mut draw = |feature, probability| random.random_bool(probability) && features.insert(feature);

        let separate_controller = draw(F::SeparateController, 0.4);
        let has_two_directories = draw(F::TwoDirectories, 0.7);
        let shape = ClusterShape {
            nodes,
            directories: if has_two_directories { 2 } else { 1 },
            directory_bytes: 64 * MIB,
            separate_controller,
            shared_filesystem: has_two_directories && draw(F::SharedFilesystem, 0.4),
            remote_storage: draw(F::Tiering, 0.5),
            secure: draw(F::Security, 0.25),
            ..ClusterShape::default()
        };
        draw(F::Compaction, 0.5);
        draw(F::Transactions, 0.4);
        for group in [F::ClassicGroup, F::ConsumerGroup, F::ShareGroup, F::StreamsGroup] {
            draw(group, 0.25);
        }
        features.extend((!separate_controller).then_some(F::CombinedControllers));
        Self { shape, replicas, min_isr: replicas.min(2), features }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Whether the controller quorum keeps its majority when any one broker node is down.
    pub(super) const fn keeps_quorum(&self) -> bool {
        self.shape.separate_controller || self.shape.nodes >= 3
    }

    /// The topics whose records are checked.
    pub(super) fn checked_topics(&self) -> Vec<&'static str> {
        let optional = [
            (LEDGER, Feature::Transactions),
            (ACCOUNTS, Feature::Compaction),
            (ARCHIVE, Feature::Tiering),
            (MIRRORED, Feature::Tiering),
        ];
        let optional = optional.into_iter().filter(|(_, feature)| self.has(*feature));
        [ORDERS].into_iter().chain(optional.map(|(topic, _)| topic)).collect()
    }

    /// Builds a plan with this cluster and its workloads, but no steps yet.
    pub(super) fn plan(&self, name: &str) -> Plan {
        let mut plan = Plan::new(name, self.shape);
        for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic", "default"] {
            plan.broker.insert(format!("{topic}.replication.factor"), self.replicas.to_string());
        }
        for key in
            ["min.insync.replicas", "transaction.state.log.min.isr", "share.coordinator.state.topic.min.isr"]
        {
            plan.broker.insert(key.into(), self.min_isr.to_string());
        }

        for name in self.checked_topics() {
            let (topic, producer) = self.workload(name, plan.topics.len());
            plan.topics.push(topic);
            plan.producers.push(producer);
        }
        let mut plan = self.with_flood(plan);

        let groups = [
            (Feature::ClassicGroup, GroupType::Classic),
            (Feature::ConsumerGroup, GroupType::Consumer),
            (Feature::ShareGroup, GroupType::Share),
            (Feature::StreamsGroup, GroupType::Streams),
        ];
        for (feature, kind) in groups.into_iter().filter(|(feature, _)| self.has(*feature)) {
            plan.consumers.push(Consumer {
                group: feature.to_string(),
                topic: ORDERS.into(),
                members: 2,
                kind,
                autostart: true,
            });
        }
        plan
    }

    /// Adds what every soak needs: defaults for the brokers, a topic for offset commits, and a load that fills disks.
    pub(super) fn with_flood(&self, mut plan: Plan) -> Plan {
        for (key, value) in BROKER {
            plan.broker.entry(key.into()).or_insert(value.into());
        }
        plan.topics.push(self.topic(IDLE, 1, 0));
        plan.topics.push(self.topic(FLOOD, 2, 0).config("min.insync.replicas", 1));
        let load = Load { partitions: 2, records_per_second: Some(2), record_bytes: 128 << 10, ..flooding() };
        plan.producers.push(Producer { check: false, ..Producer::new(load) });
        plan
    }

    fn workload(&self, name: &str, first_node: usize) -> (NewTopic, Producer) {
        let partitions = if name == ORDERS { 2 } else { 1 };
        let mut topic = self.topic(name, partitions, first_node);
        let load =
            Load { records_per_second: Some(20), record_bytes: 1 << 10, ..Load::new(name, partitions) };
        // Use a long `linger.ms` to send fewer, larger requests. The cost of a soak run depends mostly on the number
        // of requests.
        let mut producer = Producer::new(load.client("linger.ms", "500"));
        if self.has(Feature::Transactions) && [LEDGER, ACCOUNTS].contains(&name) {
            producer.load.transaction_records = Some(20);
            producer.load = producer.load.client("transaction.timeout.ms", TRANSACTION_TIMEOUT_MS);
        }
        if name == ACCOUNTS {
            topic = topic
                .config("cleanup.policy", "compact")
                .config("min.cleanable.dirty.ratio", 0.1)
                .config("delete.retention.ms", TOMBSTONE_RETENTION_MS);
            producer.load.compacted = true;
            producer.tombstones = true;
        }
        match name {
            ARCHIVE => {
                (topic.config("remote.storage.enable", true).config("local.retention.bytes", 1), producer)
            }
            MIRRORED => (topic.config("remote.storage.enable", true), producer),
            _ => (topic, producer),
        }
    }

    /// A topic whose preferred leaders are assigned round-robin, starting at node index `first_node`.
    fn topic(&self, name: &str, partitions: i32, first_node: usize) -> NewTopic {
        let ids = (1..=i32::from(self.shape.nodes)).cycle().skip(first_node);
        let replicas = |index| ids.clone().skip(index).take(self.replicas.into()).collect();
        NewTopic::new(name, (0..).zip(0..partitions).map(|(index, _)| replicas(index)).collect())
            .config("segment.ms", SEGMENT_MS)
            // Accept timestamps that appear to be in the future when a broker's clock has been set back.
            .config("message.timestamp.after.max.ms", 86_400_000)
    }
}
