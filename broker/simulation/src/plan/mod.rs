//! What one run does, as data: its cluster, topics, clients and steps.

mod clients;
mod cluster;
mod settings;
mod shrink;
mod steps;

use std::collections::BTreeMap;

use kafka_protocol::messages::ApiKey;
use serde::{Deserialize, Serialize};

use crate::check::Kind;
use crate::os::disk::Survival;
use crate::random::Random;
pub(crate) use shrink::shrink;

/// A `node.id`, from 1. It is also the number of the node's machine.
pub(crate) type NodeId = usize;
pub(crate) type Settings = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Plan {
    /// Decides everything that the plan leaves open, such as the order of threads.
    pub(crate) seed: u64,
    pub(crate) cluster: Cluster,
    pub(crate) topics: Vec<Topic>,
    pub(crate) clients: Vec<Client>,
    pub(crate) steps: Vec<Step>,
    /// Makes the run break this rule itself, to test the check.
    pub(crate) sabotage: Option<Kind>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Cluster {
    /// Nodes 1 to this number are controllers.
    pub(crate) controllers: usize,
    pub(crate) brokers: Vec<NodeId>,
    pub(crate) quorum: Quorum,
    pub(crate) log_dirs: usize,
    /// Whether a combined node's metadata is in its first log directory.
    pub(crate) shares_metadata_disk: bool,
    pub(crate) is_tiered: bool,
    pub(crate) settings: Settings,
    /// Feature levels, as `NAME=LEVEL`.
    pub(crate) features: Vec<String>,
    pub(crate) disk_mib: u64,
    pub(crate) disk_inodes: u64,
    pub(crate) disk_delayed_percent: u64,
    pub(crate) disk_delay_ms_max: u64,
    pub(crate) latency_ms_max: u64,
    pub(crate) preemption_percent: u64,
    /// Timeouts end at multiples of this. A large one also makes a run faster, because timers share their steps.
    pub(crate) timer_slack_ms: u64,
    pub(crate) processors: usize,
    pub(crate) open_files_max: u64,
    /// How often a broker is due a stop signal soon after its start.
    pub(crate) interrupted_start_percent: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Quorum {
    /// From `controller.quorum.voters`.
    Static,
    /// From `format --initial-controllers`.
    Dynamic,
    /// Node 1 starts alone. The others know only it and themselves, and are added.
    Grown,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Topic {
    pub(crate) name: String,
    /// The replicas of each partition.
    pub(crate) partitions: Vec<Vec<NodeId>>,
    #[serde(default)]
    pub(crate) settings: Settings,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Client {
    pub(crate) role: Role,
    /// An index into the topics. A transaction also writes to the next one.
    pub(crate) topic: usize,
    /// How many such clients run.
    pub(crate) copies: usize,
    pub(crate) start_ms: u64,
    /// When it stops for good, without a word.
    pub(crate) stop_ms: Option<u64>,
    pub(crate) pause_ms_max: u64,
    pub(crate) timeout_ms: u64,
    /// From 0 for the oldest versions of its requests to 100 for the newest.
    pub(crate) version_percent: u64,
    /// How many batches an idempotent producer sends without waiting for a response.
    pub(crate) in_flight_max: u64,
    /// How often a transactional producer begins its next transaction without a pause.
    pub(crate) back_to_back_percent: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Role {
    Producer {
        guarantee: Guarantee,
        records_max: u64,
        value_bytes_max: u64,
        keys: u64,
        compression: i16,
    },
    Consumer {
        reads_committed: bool,
        rack: Option<NodeId>,
        fetch_bytes_max: i32,
    },
    /// Commits, reads and deletes the offsets of groups without members.
    Committer {
        group_id_bytes: usize,
    },
    Member {
        group: usize,
        protocol: Protocol,
        is_static: bool,
        rebalance_timeout_ms: i32,
        unknown_topics: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Guarantee {
    LeaderOnly,
    AllReplicas,
    Idempotent,
    Transactional { version: u8, timeout_ms: i32 },
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Protocol {
    Classic,
    Consumer,
    Share,
    Streams,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Step {
    /// The time since the previous step began. Events overlap.
    pub(crate) after_ms: u64,
    /// What it waits for next, for a limited time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) trigger: Option<Trigger>,
    pub(crate) event: Event,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Trigger {
    /// This client sends a request of this API.
    Request { client: usize, api: i16 },
    /// A node logs a line with this text.
    Log(String),
    /// The cluster is whole.
    Recovery,
}

/// A partition: one of a topic of the plan, or the one that coordinates a client.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Place {
    Partition(usize, usize),
    CoordinatorOf(usize),
}

/// The nodes that an event hits, by their roles at that moment.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Target {
    Node(NodeId),
    Leader(Place),
    /// One of the followers, by its number.
    Follower(Place, usize),
    Followers(Place),
    InSync(Place),
    /// This many controllers, the active one first.
    Controllers(usize),
    /// The node of the latest trigger.
    Triggering,
    All,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Event {
    /// A fault that ends after a time.
    Fault(Fault, Target, u64),
    Operation(Operation),
    /// It waits for all other events, and restarts the clients.
    Disaster(Disaster),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Fault {
    Kill,
    Stop,
    /// A clean stop, once a producer has sent the node several batches whose responses never arrive.
    StopUnanswered,
    /// A clean stop and a sync of the disks, and then a power loss.
    Reboot,
    PowerLoss(Survival),
    /// Starts another server on the directories of a running node, with its own ports.
    SecondProcess,
    Pause,
    Isolate {
        inbound: bool,
        outbound: bool,
        from_clients: bool,
    },
    /// Holds the packets to these nodes.
    Cut(Target),
    SlowLinks {
        delay_ms: u64,
    },
    ResetConnections,
    SkewClock {
        skew_ms: i64,
    },
    StallDisk {
        disk: usize,
        only_syncs: bool,
    },
    FailDisk {
        disk: usize,
        operations: u64,
    },
    /// Syncs fail for the files whose names end with `suffix`. Then the node restarts, and its disk works again.
    FailSyncs {
        disk: usize,
        suffix: String,
    },
    /// Up to this many sectors of a segment become unreadable under the running node. After the fault's time it restarts.
    BadSectors {
        place: Place,
        sectors: usize,
    },
    /// Another program takes all of every disk but this much, or all inodes. The operator may run `free --up-to RISK`.
    Fill {
        left_kib: Option<u64>,
        risk: Option<String>,
    },
    ReplaceDisk {
        disk: usize,
    },
    /// Restarts without this directory in `log.dirs`, and later with it again.
    DropDirectory {
        disk: usize,
    },
    /// Restarts from the node's snapshot of its log directories.
    RestoreNode,
    /// Copies one log. After the fault's time, the node restarts with only that copy, in the log's place or as a stray.
    RestoreLog {
        place: Place,
        is_stray: bool,
    },
    /// Changes a file of a stopped node.
    Damage(Place, Damage),
    /// Deletes a log's files under the running broker. The operator then restores them.
    DeleteFiles(Place),
    StallStore,
    FailStore,
    FillStore,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Damage {
    ChangeByte,
    RemoveSegment,
    RemoveDerivedFiles,
    RemoveLog,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Operation {
    Move(Place),
    MoveDirectory(Place),
    CancelMoves,
    ElectPreferred,
    ElectUnclean,
    Drain(Target),
    Rebalance,
    SetTopic {
        topic: usize,
        key: String,
        value: String,
    },
    SetCluster {
        key: String,
        value: String,
    },
    Trim {
        topic: usize,
        percent: i64,
    },
    /// Deletes the place's topic, and creates it again.
    Recreate(Place),
    /// Removes a voter, and adds it again after a time, or stops it for good.
    RemoveVoter {
        node: NodeId,
        returns_after_ms: Option<u64>,
    },
    RestartClient(usize),
    Snapshot(Target),
    /// Moves every clock forward, once the cluster is whole.
    JumpClocks {
        hours: u64,
    },
    /// Adds a disk that a disaster has replaced to `log.dirs`.
    ReturnDisk(NodeId),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Disaster {
    /// Every node returns to its snapshot. One of them starts late.
    Restore {
        late: NodeId,
        delay_ms: u64,
        /// Without a reboot, a broker holds its old lock file, and registers before its old session expires.
        #[serde(default)]
        is_in_place: bool,
    },
    /// The operator runs `rebuild-topics`.
    LoseDisks { of_brokers: bool, of_controllers: bool },
}

impl Plan {
    pub(crate) fn generate(seed: u64) -> Self {
        let random = &mut Random::new(seed);
        let cluster = cluster::draw(random);
        let topics = cluster::draw_topics(&cluster, random);
        let mut plan = Self { seed, cluster, topics, ..Self::default() };
        plan.clients = clients::draw(&plan, random);
        plan.steps = steps::draw(&plan, random);
        plan.cluster.interrupted_start_percent = random.pick(&[0, 40]);
        plan
    }

    /// The plan as JSON, with one line for each topic, client and step.
    pub(crate) fn to_text(&self) -> String {
        fn json(value: &impl Serialize) -> String {
            serde_json::to_string(value).expect("a plan is plain data")
        }
        fn lines(items: &[impl Serialize]) -> String {
            Vec::from_iter(items.iter().map(|item| format!("\n    {}", json(item)))).join(",")
        }
        let (seed, cluster) = (self.seed, json(&self.cluster));
        let (topics, clients, steps) = (lines(&self.topics), lines(&self.clients), lines(&self.steps));
        format!(
            "{{\n  \"seed\": {seed},\n  \"cluster\": {cluster},\n  \"topics\": [{topics}\n  ],\n  \"clients\": [{clients}\n  ],\n  \"steps\": [{steps}\n  ]\n}}\n"
        )
    }
}

impl Event {
    /// The name of its kind.
    pub(crate) fn name(&self) -> String {
        let text = match self {
            Self::Fault(Fault::Damage(_, damage), ..) => format!("{damage:?}"),
            Self::Fault(fault, ..) => format!("{fault:?}"),
            Self::Operation(operation) => format!("{operation:?}"),
            Self::Disaster(disaster) => format!("{disaster:?}"),
        };
        format!("event {}", text.split([' ', '(']).next().unwrap_or_default())
    }
}

impl Default for Cluster {
    fn default() -> Self {
        Self {
            controllers: 3,
            brokers: vec![1, 2, 3],
            quorum: Quorum::Static,
            log_dirs: 1,
            shares_metadata_disk: false,
            is_tiered: false,
            settings: Settings::new(),
            features: Vec::new(),
            disk_mib: 1024,
            disk_inodes: 1 << 16,
            disk_delayed_percent: 0,
            disk_delay_ms_max: 0,
            latency_ms_max: 1,
            preemption_percent: 0,
            timer_slack_ms: 50,
            processors: 1,
            open_files_max: 1 << 16,
            interrupted_start_percent: 0,
        }
    }
}

impl Cluster {
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        (1..=self.brokers.iter().copied().fold(self.controllers, usize::max)).collect()
    }

    pub(crate) fn has_elr(&self) -> bool {
        !self.features.iter().any(|feature| feature.starts_with("eligible"))
    }

    /// The value of a numeric broker key, or its default.
    pub(crate) fn number(&self, key: &str) -> i64 {
        let default = || broker::config::BROKER.iter().find(|it| it.name == key)?.default;
        let value = self.settings.get(key).map(String::as_str).or_else(default);
        value.and_then(|value| value.parse().ok()).expect("the key is numeric")
    }
}

impl Topic {
    /// The value of a topic key, or its default.
    pub(crate) fn setting(&self, key: &str) -> &str {
        let default = || broker::config::TOPIC.iter().find(|it| it.key.name == key)?.key.default;
        self.settings.get(key).map(String::as_str).or_else(default).expect("the key exists")
    }
}

impl Default for Client {
    fn default() -> Self {
        Self {
            role: Role::Consumer { reads_committed: true, rack: None, fetch_bytes_max: 1 << 20 },
            topic: 0,
            copies: 1,
            start_ms: 0,
            stop_ms: None,
            pause_ms_max: 2000,
            timeout_ms: 30_000,
            version_percent: 100,
            in_flight_max: 1,
            back_to_back_percent: 0,
        }
    }
}

impl Role {
    /// The requests at which a fault is most likely to matter.
    fn apis(&self) -> &'static [ApiKey] {
        use ApiKey::*;
        match self {
            Self::Producer { guarantee: Guarantee::Transactional { .. }, .. } => &[Produce, EndTxn],
            Self::Producer { .. } => &[Produce],
            Self::Consumer { .. } => &[Fetch],
            Self::Committer { .. } => &[OffsetCommit, DeleteGroups],
            Self::Member { protocol: Protocol::Classic, .. } => &[JoinGroup, SyncGroup, LeaveGroup],
            Self::Member { protocol: Protocol::Consumer, .. } => &[ConsumerGroupHeartbeat],
            Self::Member { protocol: Protocol::Share, .. } => &[ShareAcknowledge],
            Self::Member { protocol: Protocol::Streams, .. } => &[FindCoordinator],
        }
    }
}
