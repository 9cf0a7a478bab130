//! Faults and admin actions, as data.

use std::collections::BTreeMap;
use std::fmt;

use quotafs::Size;
use quotafs::fault::Rule;

use super::CommandLine;
use crate::proxy::client_faults::ClientFault;

/// The risk levels that `log-dirs --advise` assigns to its suggestions, from harmless to destructive.
pub(crate) const RISKS: [&str; 7] = [
    "lossless",
    "superseded_records",
    "consumed_records",
    "removed_segments",
    "oldest_records",
    "all_records",
    "whole_topic",
];

/// Kafka properties.
pub(crate) type Settings = BTreeMap<String, String>;

/// The default throughput limit for a scenario step that slows down a disk.
pub(crate) const SLOW_BYTES_PER_SECOND: u64 = 500_000;

/// The nodes that a scenario step targets. The selector is resolved to node IDs when the step runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Nodes {
    Ids(Vec<i32>),
    All,
    /// The active controller.
    Controller,
    /// The leader of a topic's partition.
    Leader(String, i32),
    /// The same nodes as in the most recent step that targeted nodes.
    Previous,
    /// The node after the one that the most recent step targeted. The first node follows the last.
    Next,
}

impl From<i32> for Nodes {
    fn from(id: i32) -> Self {
        Self::Ids(vec![id])
    }
}

/// Selects disks of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disks {
    Index(usize),
    /// Every log directory.
    Logs,
    Metadata,
    All,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Disk(DiskAction, Nodes, Disks),
    Node(NodeAction, Nodes),
    Topic(TopicAction, String),
    /// Starts the nodes, which must exit with an error that contains this text.
    StartRefused(Nodes, String),
    /// Ends the network partition.
    Rejoin,
    ElectLeaders,
    ConfigureBrokers(Settings),
    Store(StoreAction),
    /// Applies the first remedy suggested by `log-dirs --advise` with at least this risk level, one of [`RISKS`].
    FollowAdvice(Nodes, &'static str),
    /// Adds a fault between clients and the selected nodes, or all nodes.
    Client(ClientFault, Option<Nodes>),
    /// Removes the client faults of the selected nodes, or of all nodes.
    RepairClients(Option<Nodes>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreAction {
    Unmount,
    Fill,
    Break,
    /// Undoes `Unmount`, `Fill` and `Break`.
    Repair,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SegmentAction {
    Corrupt,
    Delete,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum DiskAction {
    Fill,
    /// Undoes `Fill` and `LimitFiles`.
    Free,
    Shrink,
    Squeeze,
    Resize(u64),
    /// Allows only this many more files.
    LimitFiles(u64),
    /// Allows only this many bytes a second.
    Slow(u64),
    Hang,
    Break,
    LoseWrites,
    Fault(Box<Rule>),
    /// Removes every fault rule.
    Repair,
    Corrupt,
    DeleteFiles,
    Wipe,
    Copy,
    RestoreCopy,
    /// Runs a shell script in the disk's root directory.
    Run(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeAction {
    Kill,
    Stop,
    /// Sends SIGTERM, and does not wait for the exit.
    Terminate,
    Start,
    Restart,
    Upgrade,
    Pause,
    Resume,
    PowerLoss,
    RestoreFiles,
    /// Sets the clock this many seconds ahead.
    SetClock(i64),
    Isolate,
    CloseControllerPort,
    ChangeAddress,
    StartCopy,
    DropDamaged,
    ConfirmRemoval,
    /// Undoes every fault and leaves the node running.
    Heal,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TopicAction {
    Create,
    Delete,
    Recreate,
    DeleteRecords,
    Configure(Settings),
    AddPartitions(i32),
    Reassign(Vec<i32>),
    /// Moves the topic's replicas off these nodes.
    Evacuate(Nodes),
    /// Moves the topic's replicas on each selected node into that node's log directory with the given index.
    MoveReplicas(Nodes, usize),
    /// Acts on one closed segment on each selected node. With `offloaded`, the segment must also be in remote
    /// storage.
    Segment {
        action: SegmentAction,
        nodes: Nodes,
        offloaded: bool,
    },
}

impl Action {
    /// The action's name in scenario files.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Disk(action, ..) => action.name(),
            Self::Node(action, _) => action.name(),
            Self::Topic(action, _) => action.name(),
            Self::StartRefused(..) => "start-refused",
            Self::Rejoin => "rejoin",
            Self::ElectLeaders => "elect-leaders",
            Self::ConfigureBrokers(_) => "configure-brokers",
            Self::Store(action) => action.name(),
            Self::FollowAdvice(..) => "follow-advice",
            Self::Client(fault, _) => fault.name(),
            Self::RepairClients(_) => "repair-clients",
        }
    }

    /// The nodes that the action targets.
    pub(crate) const fn nodes(&self) -> Option<&Nodes> {
        match self {
            Self::Disk(_, nodes, _)
            | Self::Node(_, nodes)
            | Self::FollowAdvice(nodes, _)
            | Self::StartRefused(nodes, _)
            | Self::Topic(TopicAction::Segment { nodes, .. }, _)
            | Self::Topic(TopicAction::Evacuate(nodes) | TopicAction::MoveReplicas(nodes, _), _) => {
                Some(nodes)
            }
            Self::Client(_, nodes) | Self::RepairClients(nodes) => nodes.as_ref(),
            _ => None,
        }
    }
}

impl StoreAction {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Unmount => "unmount-store",
            Self::Fill => "fill-store",
            Self::Break => "break-store",
            Self::Repair => "repair-store",
        }
    }
}

impl DiskAction {
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Fill => "fill",
            Self::Free => "free",
            Self::Shrink => "shrink",
            Self::Squeeze => "squeeze",
            Self::Resize(_) => "resize",
            Self::LimitFiles(_) => "limit-files",
            Self::Slow(_) => "slow",
            Self::Hang => "hang",
            Self::Break => "break",
            Self::LoseWrites => "lose-writes",
            Self::Fault(_) => "fault",
            Self::Repair => "repair",
            Self::Corrupt => "corrupt",
            Self::DeleteFiles => "delete-files",
            Self::Wipe => "wipe",
            Self::Copy => "copy",
            Self::RestoreCopy => "restore-copy",
            Self::Run(_) => "run-on-disk",
        }
    }
}

impl NodeAction {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Stop => "stop",
            Self::Terminate => "terminate",
            Self::Start => "start",
            Self::Restart => "restart",
            Self::Upgrade => "upgrade",
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::PowerLoss => "power-loss",
            Self::RestoreFiles => "restore-files",
            Self::SetClock(_) => "set-clock",
            Self::Isolate => "isolate",
            Self::CloseControllerPort => "close-controller-port",
            Self::ChangeAddress => "change-address",
            Self::StartCopy => "start-copy",
            Self::DropDamaged => "drop-damaged",
            Self::ConfirmRemoval => "confirm-removal",
            Self::Heal => "heal",
        }
    }
}

impl TopicAction {
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Create => "create-topic",
            Self::Delete => "delete-topic",
            Self::Recreate => "recreate-topic",
            Self::DeleteRecords => "delete-records",
            Self::Configure(_) => "configure-topic",
            Self::AddPartitions(_) => "add-partitions",
            Self::Reassign(_) => "reassign",
            Self::Evacuate(_) => "evacuate",
            Self::MoveReplicas(..) => "move-replicas",
            Self::Segment { action: SegmentAction::Corrupt, .. } => "corrupt-segment",
            Self::Segment { action: SegmentAction::Delete, .. } => "delete-segment",
        }
    }
}

impl fmt::Display for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ids(ids) => match ids.as_slice() {
                [id] => write!(f, "node {id}"),
                ids => write!(f, "nodes {ids:?}"),
            },
            Self::All => f.write_str("every node"),
            Self::Controller => f.write_str("the active controller"),
            Self::Leader(topic, partition) => write!(f, "the leader of {topic}-{partition}"),
            Self::Previous => f.write_str("the same node"),
            Self::Next => f.write_str("the next node"),
        }
    }
}

impl fmt::Display for Disks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Index(index) => write!(f, "data-{index}"),
            Self::Logs => f.write_str("the log directories"),
            Self::Metadata => f.write_str("the metadata disk"),
            Self::All => f.write_str("all disks"),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |settings: &Settings| {
            settings.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", ")
        };
        match self {
            Self::Client(fault, _) => fault.fmt(f)?,
            _ => f.write_str(self.name())?,
        }
        match self {
            Self::Disk(_, nodes, disks) => write!(f, " {disks} of {nodes}")?,
            Self::Node(_, nodes) | Self::StartRefused(nodes, _) => write!(f, " {nodes}")?,
            Self::Topic(_, topic) => write!(f, " {topic}")?,
            Self::Rejoin | Self::ElectLeaders | Self::ConfigureBrokers(_) | Self::Store(_) => {}
            Self::FollowAdvice(nodes, risk) => write!(f, " of {nodes}, from the risk {risk}")?,
            Self::Client(_, Some(nodes)) | Self::RepairClients(Some(nodes)) => write!(f, " on {nodes}")?,
            Self::Client(_, None) | Self::RepairClients(None) => {}
        }
        match self {
            Self::Disk(DiskAction::Resize(bytes), ..) => write!(f, " to {}", Size(*bytes)),
            Self::Disk(DiskAction::LimitFiles(files), ..) => write!(f, " to {files} more"),
            Self::Disk(DiskAction::Slow(rate), ..) => write!(f, " to {}/s", Size(*rate)),
            Self::Disk(DiskAction::Fault(rule), ..) => write!(f, " with rule {}", rule.name),
            Self::Disk(DiskAction::Run(script), ..) => {
                write!(f, " with {}", CommandLine::Shell(script.clone()))
            }
            Self::StartRefused(_, cause) => write!(f, " with {cause:?}"),
            Self::Node(NodeAction::SetClock(ahead_s), _) => write!(f, " to {ahead_s:+} s"),
            Self::Topic(TopicAction::Configure(settings), _) | Self::ConfigureBrokers(settings) => {
                write!(f, " with {}", list(settings))
            }
            Self::Topic(TopicAction::AddPartitions(count), _) => write!(f, " by {count}"),
            Self::Topic(TopicAction::Reassign(replicas), _) => write!(f, " to {replicas:?}"),
            Self::Topic(TopicAction::Evacuate(nodes), _) => write!(f, " from {nodes}"),
            Self::Topic(TopicAction::MoveReplicas(nodes, index), _) => {
                write!(f, " to data-{index} of {nodes}")
            }
            Self::Topic(TopicAction::Segment { nodes, .. }, _) => write!(f, " on {nodes}"),
            _ => Ok(()),
        }
    }
}
