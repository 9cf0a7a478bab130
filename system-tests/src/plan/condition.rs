//! The conditions that a step can wait for or expect.

use std::fmt;

use quotafs::Size;

use super::CommandLine;
use super::action::{Disks, Nodes};
use crate::clients::operator::PartitionView;

/// The states that a broker reports for a log directory.
pub(crate) const DIRECTORY_STATES: [&str; 5] = ["online", "saturated", "stalled", "detached", "offline"];

/// A condition that a step waits for or asserts. Where a variant has an optional topic, only that topic's
/// partitions are checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    InSync(Option<String>),
    HasLeader(Option<String>),
    NoLeader(Option<String>),
    LeadsNothing(Nodes, Option<String>),
    OutOfSync(Nodes, Option<String>),
    /// Every partition of the topic is in this state.
    Partitions(String, PartitionState),
    /// No replica of the topic accepts records from producers.
    Full(String),
    /// Every replica of the topic is in sync, in a directory that is not saturated.
    HasSpace(String),
    /// The nodes' `/health` reports no problem.
    Healthy(Nodes),
    /// The shell script succeeds in the root directory of each disk.
    OnDisk(Nodes, Disks, String),
    QuorumInSync,
    /// A log directory is in the given state, one of [`DIRECTORY_STATES`]. Without a directory index, `online`
    /// must hold for every directory, and any other state for at least one.
    Directory(&'static str, Nodes, Option<usize>),
    UsedBelow(Nodes, Disks, u64),
    /// This many records of the topic were acknowledged since the step began.
    Progress(String, u64),
    /// The consumer group has read every record that had been acknowledged when the step began.
    CaughtUp(String),
    /// The coordinator of the group accepts an offset commit for the topic.
    Commits {
        group: String,
        topic: String,
    },
    /// The group has no committed offset for the topic.
    NoOffsets {
        group: String,
        topic: String,
    },
    Running(Nodes),
    Exited(Nodes),
    Log(Nodes, String),
    /// The application named by the first field has printed the text in the second field.
    Output(String, String),
    Finished(String),
    Command(CommandLine),
    /// The most recent fault injected between clients and brokers has affected the given number of requests.
    Injected(u32),
    /// This many of the test input records for the topic have been acknowledged.
    Written(String, u32),
    /// The applications under test have processed every record that was in the given input topic when the step began.
    Processed(String),
}

/// What a partition's metadata must say. Lists of nodes match in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionState {
    pub(crate) leader: Option<Leader>,
    pub(crate) replicas: Option<Vec<i32>>,
    pub(crate) isr: Option<Vec<i32>>,
    /// The least size of the ISR. The partition must also have a leader.
    pub(crate) min_isr: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leader {
    Node(i32),
    /// The partition's first replica.
    Preferred,
}

impl PartitionState {
    pub(crate) fn matches(&self, partition: &PartitionView) -> bool {
        let are = |wanted: &Option<Vec<i32>>, found: &[i32]| {
            wanted
                .as_ref()
                .is_none_or(|ids| ids.len() == found.len() && ids.iter().all(|id| found.contains(id)))
        };
        let has_leader = match self.leader {
            None => true,
            Some(Leader::Node(id)) => partition.leader == Some(id),
            Some(Leader::Preferred) => partition.leader == partition.replicas.first().copied(),
        };
        has_leader
            && are(&self.replicas, &partition.replicas)
            && are(&self.isr, &partition.in_sync)
            && self.min_isr.is_none_or(|size| partition.is_led() && partition.in_sync.len() >= size)
    }
}

impl fmt::Display for PartitionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            self.leader.map(|leader| match leader {
                Leader::Node(id) => format!("leader {id}"),
                Leader::Preferred => "its preferred leader".into(),
            }),
            self.replicas.as_ref().map(|ids| format!("replicas {ids:?}")),
            self.isr.as_ref().map(|ids| format!("ISR {ids:?}")),
            self.min_isr.map(|size| format!("at least {size} in-sync replica(s)")),
        ];
        f.write_str(&Vec::from_iter(parts.into_iter().flatten()).join(" and "))
    }
}

impl Condition {
    /// The condition's name in scenario files.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::InSync(_) => "in-sync",
            Self::HasLeader(_) => "has-leader",
            Self::NoLeader(_) => "no-leader",
            Self::LeadsNothing(..) => "leads-nothing",
            Self::OutOfSync(..) => "out-of-sync",
            Self::Partitions(..) => "partitions",
            Self::Full(_) => "full",
            Self::HasSpace(_) => "has-space",
            Self::Healthy(_) => "healthy",
            Self::OnDisk(..) => "on-disk",
            Self::QuorumInSync => "quorum-in-sync",
            Self::Directory(state, ..) => state,
            Self::UsedBelow(..) => "used-below",
            Self::Progress(..) => "progress",
            Self::CaughtUp(_) => "caught-up",
            Self::Commits { .. } => "commits",
            Self::NoOffsets { .. } => "no-offsets",
            Self::Running(_) => "running",
            Self::Exited(_) => "exited",
            Self::Log(..) => "log",
            Self::Output(..) => "output",
            Self::Finished(_) => "finished",
            Self::Command(_) => "command",
            Self::Injected(_) => "injected",
            Self::Written(..) => "written",
            Self::Processed(_) => "processed",
        }
    }

    /// The nodes that the condition applies to.
    pub(crate) const fn nodes(&self) -> Option<&Nodes> {
        match self {
            Self::LeadsNothing(nodes, _)
            | Self::OutOfSync(nodes, _)
            | Self::Directory(_, nodes, _)
            | Self::UsedBelow(nodes, ..)
            | Self::Healthy(nodes)
            | Self::OnDisk(nodes, ..)
            | Self::Running(nodes)
            | Self::Exited(nodes)
            | Self::Log(nodes, _) => Some(nodes),
            _ => None,
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of =
            |topic: &Option<String>| topic.as_ref().map(|topic| format!(" of {topic}")).unwrap_or_default();
        match self {
            Self::InSync(topic) => write!(f, "every replica{} is in sync", of(topic)),
            Self::HasLeader(topic) => write!(f, "every partition{} has a leader", of(topic)),
            Self::NoLeader(topic) => write!(f, "no partition{} has a leader", of(topic)),
            Self::LeadsNothing(nodes, topic) => write!(f, "{nodes} leads no partition{}", of(topic)),
            Self::OutOfSync(nodes, topic) => write!(f, "{nodes} is in no ISR{}", of(topic)),
            Self::Partitions(topic, state) => write!(f, "every partition of {topic} has {state}"),
            Self::Full(topic) => write!(f, "every replica of {topic} is full"),
            Self::HasSpace(topic) => write!(f, "{topic} has space again"),
            Self::Healthy(nodes) => write!(f, "{nodes} is healthy"),
            Self::OnDisk(nodes, disks, script) => {
                write!(f, "{} succeeds in {disks} of {nodes}", CommandLine::Shell(script.clone()))
            }
            Self::QuorumInSync => f.write_str("every controller has caught up"),
            Self::Directory(state, nodes, Some(index)) => write!(f, "data-{index} of {nodes} is {state}"),
            Self::Directory("online", nodes, None) => write!(f, "every log directory of {nodes} is online"),
            Self::Directory(state, nodes, None) => write!(f, "a log directory of {nodes} is {state}"),
            Self::UsedBelow(nodes, disks, bytes) => {
                write!(f, "less than {} is used in {disks} of {nodes}", Size(*bytes))
            }
            Self::Progress(topic, records) => write!(f, "{records} more records of {topic} are acknowledged"),
            Self::CaughtUp(group) => write!(f, "group {group} has caught up"),
            Self::Commits { group, topic } => write!(f, "group {group} can commit an offset of {topic}"),
            Self::NoOffsets { group, topic } => write!(f, "group {group} has no offset of {topic}"),
            Self::Running(nodes) => write!(f, "{nodes} serves requests"),
            Self::Exited(nodes) => write!(f, "{nodes} has exited"),
            Self::Log(nodes, text) => write!(f, "{nodes} has logged {text:?}"),
            Self::Output(application, text) => write!(f, "{application} has printed {text:?}"),
            Self::Finished(application) => write!(f, "{application} has finished"),
            Self::Command(command) => write!(f, "{command} succeeds"),
            Self::Written(topic, records) => write!(f, "{records} record(s) are written to {topic}"),
            Self::Processed(topic) => write!(f, "the records of {topic} are processed"),
            Self::Injected(requests) => write!(f, "the client fault has affected {requests} request(s)"),
        }
    }
}
