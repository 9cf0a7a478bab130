//! Generates the candidate soak test events for each fault kind. Only events that a correct cluster survives without
//! losing any checked record are generated.

use quotafs::fault::{Aftermath, Corruption, Effect, ErrorNumber, Operation, Rule};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rustix::io::Errno;

use super::Feature;
use super::setup::{ACCOUNTS, MIRRORED, ORDERS, Setup};
use crate::plan::FLOOD;
use crate::plan::action::{
    Action, DiskAction, Disks, NodeAction, Nodes, RISKS, SLOW_BYTES_PER_SECOND, SegmentAction, Settings,
    StoreAction, TopicAction,
};

/// The size of a clock jump: two hours, like a wrong time zone setting.
const CLOCK_STEP_S: i64 = 2 * 3600;
const BROKER_SETTINGS: [(&str, &str); 6] = [
    ("movements.held", "balancing"),
    ("movements.held", ""),
    ("num.replica.fetchers", "2"),
    ("log.cleaner.threads", "2"),
    ("log.dir.pressure.move.scope", "broker"),
    ("message.max.bytes", "2000000"),
];

/// The alternatives for one event, each a sequence of actions.
type Candidates = Vec<Vec<Action>>;

/// The randomly chosen targets and parameters of one event.
pub(super) struct Choices<'a> {
    setup: &'a Setup,
    node: i32,
    /// The only node that gets silent corruption in this run. Corruption can go undetected indefinitely, so with
    /// two such nodes the same record could be corrupt on both.
    damaged_node: i32,
    directory: usize,
    /// The disks to inject an I/O fault into.
    faulty_disks: Disks,
    /// One of the topics whose records are verified.
    topic: &'static str,
    replicas: Vec<i32>,
    clock_ahead_s: i64,
}

impl<'a> Choices<'a> {
    pub(super) fn draw(setup: &'a Setup, damaged_node: i32, random: &mut StdRng) -> Self {
        let directory = random.random_range(0..setup.shape.directories);
        let mut replicas: Vec<_> = (1..=i32::from(setup.shape.nodes)).collect();
        replicas.shuffle(random);
        replicas.truncate(setup.replicas.into());
        Self {
            setup,
            node: random.random_range(1..=i32::from(setup.shape.nodes)),
            damaged_node,
            directory,
            faulty_disks: if random.random_ratio(1, 4) { Disks::Metadata } else { Disks::Index(directory) },
            topic: setup.checked_topics().choose(random).copied().unwrap_or(ORDERS),
            replicas,
            clock_ahead_s: if random.random_bool(0.5) { CLOCK_STEP_S } else { -CLOCK_STEP_S },
        }
    }

    /// The candidate events for `feature`. Whether the result is empty depends only on the cluster setup, not on
    /// the random choices.
    pub(super) fn of(&self, feature: Feature) -> Candidates {
        let groups =
            [Self::space, Self::outages, Self::losses, Self::environment, Self::operator, Self::admin];
        groups.into_iter().flat_map(|group| group(self, feature)).collect()
    }

    fn space(&self, feature: Feature) -> Candidates {
        use DiskAction::{Fill, Free, LimitFiles, Resize, Shrink, Squeeze};
        let here = |action| self.on_disks(action, Disks::Index(self.directory));
        let everywhere = |action| Action::Disk(action, Nodes::All, Disks::Logs);
        each(match feature {
            Feature::ForeignFile => {
                vec![
                    here(Fill),
                    here(Fill),
                    self.on_disks(Fill, Disks::Logs),
                    self.on_disks(Free, Disks::Logs),
                ]
            }
            Feature::FullDisk => {
                vec![
                    here(Shrink),
                    here(Squeeze),
                    everywhere(Shrink),
                    here(Resize(self.setup.shape.directory_bytes)),
                ]
            }
            Feature::NoInodes => vec![here(LimitFiles(2)), everywhere(LimitFiles(2)), here(Free)],
            Feature::FullMetadata => vec![self.on_disks(Shrink, Disks::Metadata)],
            _ => Vec::new(),
        })
    }

    fn outages(&self, feature: Feature) -> Candidates {
        use NodeAction::{CloseControllerPort, Isolate, Kill, Pause, Restart, Stop, Upgrade};
        let shape = self.setup.shape;
        let on_disk = |action| self.on_disks(action, self.faulty_disks);
        each(match feature {
            Feature::SlowDisk => {
                [DiskAction::Slow(SLOW_BYTES_PER_SECOND), DiskAction::Hang].map(on_disk).into()
            }
            Feature::DiskErrors => {
                let rules = [
                    Rule::new("sync fails", Effect::FailedSync(Aftermath::Dirty)),
                    Rule::new("reads fail", Effect::Errno(ErrorNumber(Errno::IO))).on([Operation::Read]),
                    Rule::new("read-only", Effect::ReadOnly),
                    Rule::new("short writes", Effect::ShortBytes(4096)).on([Operation::Write]),
                ];
                let faults = rules.map(|rule| DiskAction::Fault(rule.into()));
                faults.into_iter().chain([DiskAction::Break]).map(on_disk).collect()
            }
            Feature::Crash => vec![self.on_node(Kill)],
            Feature::Restart => [Stop, Restart, Upgrade].map(|action| self.on_node(action)).into(),
            Feature::Pause => vec![self.on_node(Pause)],
            Feature::Partition if shape.nodes > 1 || shape.separate_controller => vec![self.on_node(Isolate)],
            Feature::Firewall if shape.nodes >= 3 && !shape.separate_controller => {
                vec![Action::Node(CloseControllerPort, Nodes::Controller)]
            }
            _ => Vec::new(),
        })
    }

    fn losses(&self, feature: Feature) -> Candidates {
        use DiskAction::{Corrupt, DeleteFiles, Fault, LoseWrites, Wipe};
        let is_replicated = self.setup.replicas > 1;
        let index = Disks::Index(self.directory);
        let lose = |action, disks| Action::Disk(action, self.losing_node().into(), disks);
        let damage = |action, disks| Action::Disk(action, self.damaged_node.into(), disks);
        each(match feature {
            // Power loss is allowed even with a replication factor of 1, because the cluster is then configured to
            // flush every record.
            Feature::PowerLoss => vec![Action::Node(NodeAction::PowerLoss, self.losing_node().into())],
            Feature::WipedDisk if is_replicated => {
                let all = if self.setup.keeps_quorum() { Disks::All } else { Disks::Logs };
                vec![lose(Wipe, index), lose(Wipe, all)]
            }
            Feature::DeletedFiles if is_replicated => {
                vec![
                    lose(DeleteFiles, index),
                    segment(SegmentAction::Delete, self.losing_node(), self.topic, false),
                ]
            }
            Feature::DeletedFiles => vec![segment(SegmentAction::Delete, self.node, FLOOD, false)],
            Feature::Corruption if is_replicated => {
                let corrupt = |topic| segment(SegmentAction::Corrupt, self.damaged_node, topic, false);
                vec![damage(Corrupt, Disks::Logs), corrupt(self.topic), corrupt(self.topic)]
            }
            Feature::Corruption => self.dispensable_segments(SegmentAction::Corrupt),
            Feature::LyingDisk if is_replicated => {
                let flips = Rule::new("flips bits", Effect::Corrupt(Corruption::Bit)).on([Operation::Write]);
                vec![damage(LoseWrites, index), damage(Fault(flips.at("**/*.log").into()), index)]
            }
            _ => Vec::new(),
        })
    }

    fn environment(&self, feature: Feature) -> Candidates {
        use NodeAction::{ChangeAddress, Restart, SetClock, StartCopy};
        let shape = self.setup.shape;
        match feature {
            Feature::ClockStep => {
                let [wrong, right] = [self.clock_ahead_s, 0].map(|ahead_s| self.on_node(SetClock(ahead_s)));
                // There are three candidate events: set the clock wrong, correct it, or restart the node with a wrong
                // clock and then correct it. The third simulates a machine that boots with the wrong time.
                vec![vec![wrong.clone()], vec![right.clone()], vec![wrong, self.on_node(Restart), right]]
            }
            Feature::ChangedAddress => {
                each(vec![self.on_node(ChangeAddress), Action::Node(ChangeAddress, Nodes::All)])
            }
            Feature::RestoredCopy if self.setup.replicas > 1 => {
                // Simulate a restore from an old backup by copying the node's disks and then putting the copy back.
                // Leave out the metadata disk if the node is a KRaft voter, because Raft is unsafe if a voter forgets
                // its votes.
                let disks = if shape.separate_controller { Disks::All } else { Disks::Logs };
                let actions = [DiskAction::Copy, DiskAction::RestoreCopy];
                vec![actions.map(|action| Action::Disk(action, self.losing_node().into(), disks)).into()]
            }
            Feature::RunningCopy => each(vec![self.on_node(StartCopy)]),
            Feature::UnmountedStore if shape.remote_storage => each(
                [StoreAction::Unmount, StoreAction::Unmount, StoreAction::Repair].map(Action::Store).into(),
            ),
            Feature::FailingStore if shape.remote_storage => {
                each([StoreAction::Fill, StoreAction::Break, StoreAction::Repair].map(Action::Store).into())
            }
            _ => Vec::new(),
        }
    }

    /// The candidate events that consist of a fault followed by an operator's remedy.
    fn operator(&self, feature: Feature) -> Candidates {
        let responses = |problems: Vec<Action>, response| {
            problems.into_iter().map(|problem| vec![problem, self.on_node(response)]).collect()
        };
        match feature {
            Feature::Advice => {
                let fill = self.on_disks(DiskAction::Shrink, Disks::Index(self.directory));
                RISKS.map(|risk| vec![fill.clone(), Action::FollowAdvice(self.node.into(), risk)]).into()
            }
            Feature::ConfirmRemoval => {
                responses(self.dispensable_segments(SegmentAction::Delete), NodeAction::ConfirmRemoval)
            }
            // `DropDamaged` is the operator's remedy for a corrupt segment that has no intact copy, so generate it
            // only with one replica. With more, the broker repairs the segment from another replica by itself.
            Feature::DropDamaged if self.setup.replicas == 1 => {
                responses(self.dispensable_segments(SegmentAction::Corrupt), NodeAction::DropDamaged)
            }
            _ => Vec::new(),
        }
    }

    fn admin(&self, feature: Feature) -> Candidates {
        use TopicAction::{
            AddPartitions, Configure, Delete, DeleteRecords, Evacuate, MoveReplicas, Reassign, Recreate,
        };
        let shape = self.setup.shape;
        let on = |topic: &str, action| Action::Topic(action, topic.into());
        let configure = |topic, key, value| on(topic, Configure(setting(key, value)));
        // Send `DeleteRecords` to `ORDERS` instead of the compacted topic `ACCOUNTS`, because brokers reject that
        // request for a topic with `cleanup.policy=compact`.
        let deletable = if self.topic == ACCOUNTS { ORDERS } else { self.topic };
        match feature {
            Feature::Reassignment if shape.nodes > 1 => each(vec![
                on(self.topic, Reassign(self.replicas.clone())),
                on(self.topic, Reassign(self.replicas.clone())),
                on(FLOOD, Reassign(self.replicas.clone())),
                // Moving replicas off a node can lower a topic's replication factor, so that a later fault loses
                // records. Do it only to `FLOOD`, the topic that fills the disks, whose records are not verified.
                on(FLOOD, Evacuate(self.node.into())),
            ]),
            Feature::DirectoryMove if shape.directories > 1 => {
                each(vec![on(self.topic, MoveReplicas(self.node.into(), self.directory))])
            }
            Feature::Retention => each(vec![
                on(deletable, DeleteRecords),
                on(FLOOD, DeleteRecords),
                configure(deletable, "retention.bytes", "65536"),
                configure(FLOOD, "retention.bytes", "1048576"),
                configure(FLOOD, "retention.ms", "2000"),
            ]),
            Feature::TopicChanges => {
                vec![vec![on(FLOOD, Delete), on(FLOOD, Recreate)], vec![on(FLOOD, AddPartitions(1))]]
            }
            Feature::Settings => {
                let brokers =
                    BROKER_SETTINGS.map(|(key, value)| Action::ConfigureBrokers(setting(key, value)));
                let topics = [("segment.ms", "1000"), ("flush.ms", "100"), ("compression.type", "lz4")];
                let topics = topics.map(|(key, value)| configure(self.topic, key, value));
                each(brokers.into_iter().chain(topics).chain([Action::ElectLeaders]).collect())
            }
            _ => Vec::new(),
        }
    }

    /// Applies `action` only to segments that are safe to lose: those of an unverified topic, or with a copy in
    /// remote storage.
    fn dispensable_segments(&self, action: SegmentAction) -> Vec<Action> {
        let offloaded = self.setup.shape.remote_storage.then(|| segment(action, self.node, MIRRORED, true));
        [segment(action, self.node, FLOOD, false)].into_iter().chain(offloaded).collect()
    }

    /// Chooses the node on which to inject data loss. With two replicas, this must be the same node that gets silent
    /// corruption. Otherwise one copy of a record could be lost while the other is corrupt.
    const fn losing_node(&self) -> i32 {
        if self.setup.replicas == 2 { self.damaged_node } else { self.node }
    }

    fn on_node(&self, action: NodeAction) -> Action {
        Action::Node(action, self.node.into())
    }

    fn on_disks(&self, action: DiskAction, disks: Disks) -> Action {
        Action::Disk(action, self.node.into(), disks)
    }
}

/// Makes each action an event of its own.
fn each(actions: Vec<Action>) -> Candidates {
    actions.into_iter().map(|action| vec![action]).collect()
}

fn segment(action: SegmentAction, node: i32, topic: &str, offloaded: bool) -> Action {
    Action::Topic(TopicAction::Segment { action, nodes: node.into(), offloaded }, topic.into())
}

pub(super) fn setting(key: &str, value: &str) -> Settings {
    Settings::from([(key.into(), value.into())])
}
