//! Reads the older `steps.json` format, which lists faults and operator actions, into a plan.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};

use super::action::{Action, DiskAction, Disks, NodeAction, Nodes, SLOW_BYTES_PER_SECOND, TopicAction};
use super::{ClusterShape, FLOOD, Plan, PlanStep, Start, Task, read_text, standard_plan};
use crate::cluster::{DIRECTORIES_MAX, MIB, NODES_MAX};

/// The pause after each step. It is fixed because there is no way to observe that a fault has taken full effect.
const STEP_PAUSE: Duration = Duration::from_secs(2);
/// The time for which to retry a request that the cluster may refuse, for example while the only in-sync
/// replica is down.
pub(crate) const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// A log directory: the node's id, and the directory's index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The node.
    pub node: i32,
    /// The index of the log directory.
    pub directory: usize,
}

/// A list of steps, and the cluster to run them on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Script {
    /// The number of nodes.
    pub nodes: u8,
    /// The number of log directories per node.
    pub directories: usize,
    /// The size of each directory.
    pub directory_bytes: u64,
    /// Whether the network can be partitioned.
    #[serde(default)]
    pub links: bool,
    /// The steps.
    pub steps: Vec<Step>,
}

impl Script {
    /// Reads a `steps.json` file, as saved by [`Self::write`].
    ///
    /// # Errors
    /// When the file cannot be read, holds no steps, or names a node or directory that its cluster lacks.
    pub fn read(file: &Path) -> anyhow::Result<Self> {
        Self::parse(&read_text(file)?, file)
    }

    pub(crate) fn parse(text: &str, file: &Path) -> anyhow::Result<Self> {
        let script: Self =
            serde_json::from_str(text).with_context(|| format!("{} holds no steps", file.display()))?;
        script.validate().with_context(|| file.display().to_string())?;
        Ok(script)
    }

    pub(crate) fn validate(&self) -> anyhow::Result<()> {
        ensure!((1..=NODES_MAX).contains(&self.nodes), "`nodes` must be from 1 to {NODES_MAX}");
        ensure!(
            (1..=usize::from(DIRECTORIES_MAX)).contains(&self.directories),
            "`directories` must be from 1 to {DIRECTORIES_MAX}"
        );
        ensure!(
            (MIB..=1 << 40).contains(&self.directory_bytes),
            "`directory_bytes` must be from 1 MiB to 1 TiB"
        );
        (1..).zip(&self.steps).try_for_each(|(number, step)| {
            self.validate_step(&Action::from(*step)).with_context(|| format!("step {number} ({step})"))
        })
    }

    fn validate_step(&self, action: &Action) -> anyhow::Result<()> {
        if let Some(Nodes::Ids(ids)) = action.nodes() {
            for id in ids {
                ensure!(
                    (1..=self.nodes.into()).contains(id),
                    "there is no node {id}; the ids are 1 to {}",
                    self.nodes
                );
            }
        }
        if let Action::Disk(_, _, Disks::Index(index)) = action {
            ensure!(
                *index < self.directories,
                "there is no data-{index}; each node has {} directories",
                self.directories
            );
        }
        Ok(())
    }

    pub(crate) fn shape(&self) -> ClusterShape {
        let Self { nodes, directories, directory_bytes, .. } = *self;
        ClusterShape { nodes, directories, directory_bytes, ..ClusterShape::default() }
    }

    pub(crate) fn plan(&self) -> Plan {
        let mut plan = standard_plan("steps", self.shape());
        // Sort the replicas so that node 1 leads every partition, as `steps.json` files assume.
        plan.topics
            .iter_mut()
            .flat_map(|topic| &mut topic.replicas)
            .for_each(|replicas| replicas.sort_unstable());
        let mut has_faults = false;
        for step in &self.steps {
            let start = Start::After(if plan.steps.is_empty() { Duration::ZERO } else { STEP_PAUSE });
            // Once a fault has been injected, the cluster may refuse an admin request, and a node that is to be
            // paused or resumed may be down, so allow those steps to fail. Before the first fault, every step must
            // succeed.
            let may_fail =
                has_faults && (step.can_be_refused() || matches!(step, Step::Pause(_) | Step::Continue(_)));
            let action = Action::from(*step);
            has_faults |= !matches!(action, Action::Topic(..));
            let timeout = step.can_be_refused().then_some(REFUSAL_TIMEOUT);
            plan.steps.push(PlanStep { start, task: Task::Do(action), timeout, may_fail, label: None });
        }
        plan.steps.push(Task::Sleep(STEP_PAUSE).into());
        plan
    }
}

/// A fault or an operator action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Fills the directory's disk, as another program would.
    Fill(Place),
    /// Frees the space that [`Fill`](Self::Fill) took.
    Unfill(Place),
    /// Shrinks the disk to its current usage.
    Shrink(Place),
    /// Shrinks the disk gradually to its usage.
    Squeeze(Place),
    /// Resizes the disk to this many bytes.
    Resize(Place, u64),
    /// Limits the disk's throughput.
    Slow(Place),
    /// Makes calls on the disk hang.
    Hang(Place),
    /// Makes every write to the disk fail.
    Break(Place),
    /// Removes the disk's faults.
    Mend(Place),
    /// Deletes and recreates `flood`, the topic that fills the disks.
    Relieve,
    /// Deletes the records of `flood`.
    DeleteRecords,
    /// Sets `retention.bytes` on `flood`.
    Retain(u64),
    /// Reassigns the replicas of `flood` away from the node.
    Evacuate(i32),
    /// Kills the node with SIGKILL.
    Kill(i32),
    /// Shuts the node down gracefully.
    Stop(i32),
    /// Starts the node, unless it is running.
    Start(i32),
    /// Shuts the node down gracefully, and starts the upgraded binary.
    Upgrade(i32),
    /// Pauses the node with SIGSTOP.
    Pause(i32),
    /// Resumes the node with SIGCONT.
    Continue(i32),
    /// Partitions the node from the others.
    Cut(i32),
    /// Heals all network partitions.
    Rejoin,
}

impl Step {
    /// Whether the step is an admin request that may fail while nodes are down.
    #[must_use]
    pub const fn can_be_refused(self) -> bool {
        matches!(self, Self::DeleteRecords | Self::Retain(_) | Self::Evacuate(_))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/data-{}", self.node, self.directory)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fill(place) => write!(f, "fill {place}"),
            Self::Unfill(place) => write!(f, "empty {place} again"),
            Self::Shrink(place) => write!(f, "shrink {place} to what is in it"),
            Self::Squeeze(place) => write!(f, "shrink {place} gradually"),
            Self::Resize(place, bytes) => write!(f, "give {place} {} MiB", bytes >> 20),
            Self::Slow(place) => write!(f, "make {place} slow"),
            Self::Hang(place) => write!(f, "let {place} hang"),
            Self::Break(place) => write!(f, "break {place}"),
            Self::Mend(place) => write!(f, "repair {place}"),
            Self::Relieve => f.write_str("delete flood and make it again"),
            Self::DeleteRecords => f.write_str("delete the records of flood"),
            Self::Retain(bytes) => write!(f, "keep {} MiB of each partition of flood", bytes >> 20),
            Self::Evacuate(node) => write!(f, "move flood away from node {node}"),
            Self::Kill(node) => write!(f, "kill node {node}"),
            Self::Stop(node) => write!(f, "stop node {node}"),
            Self::Start(node) => write!(f, "start node {node}"),
            Self::Upgrade(node) => write!(f, "upgrade node {node}"),
            Self::Pause(node) => write!(f, "pause node {node}"),
            Self::Continue(node) => write!(f, "let node {node} continue"),
            Self::Cut(node) => write!(f, "cut node {node} off"),
            Self::Rejoin => f.write_str("heal the network"),
        }
    }
}

impl From<Step> for Action {
    fn from(step: Step) -> Self {
        let disk =
            |action, place: Place| Self::Disk(action, place.node.into(), Disks::Index(place.directory));
        let node = |action, id: i32| Self::Node(action, id.into());
        let flood = |action| Self::Topic(action, FLOOD.into());

        match step {
            Step::Fill(place) => disk(DiskAction::Fill, place),
            Step::Unfill(place) => disk(DiskAction::Free, place),
            Step::Shrink(place) => disk(DiskAction::Shrink, place),
            Step::Squeeze(place) => disk(DiskAction::Squeeze, place),
            Step::Resize(place, bytes) => disk(DiskAction::Resize(bytes), place),
            Step::Slow(place) => disk(DiskAction::Slow(SLOW_BYTES_PER_SECOND), place),
            Step::Hang(place) => disk(DiskAction::Hang, place),
            Step::Break(place) => disk(DiskAction::Break, place),
            Step::Mend(place) => disk(DiskAction::Repair, place),
            Step::Relieve => flood(TopicAction::Recreate),
            Step::DeleteRecords => flood(TopicAction::DeleteRecords),
            Step::Retain(bytes) => {
                flood(TopicAction::Configure([("retention.bytes".into(), bytes.to_string())].into()))
            }
            Step::Evacuate(id) => flood(TopicAction::Evacuate(id.into())),
            Step::Kill(id) => node(NodeAction::Kill, id),
            Step::Stop(id) => node(NodeAction::Stop, id),
            Step::Start(id) => node(NodeAction::Start, id),
            Step::Upgrade(id) => node(NodeAction::Upgrade, id),
            Step::Pause(id) => node(NodeAction::Pause, id),
            Step::Continue(id) => node(NodeAction::Resume, id),
            Step::Cut(id) => node(NodeAction::Isolate, id),
            Step::Rejoin => Self::Rejoin,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cluster_with_faults_may_refuse() {
        let steps = vec![Step::DeleteRecords, Step::Kill(1), Step::DeleteRecords, Step::Start(1)];
        let script = Script { nodes: 3, directories: 1, directory_bytes: 96 * MIB, links: false, steps };
        let may_fail: Vec<_> = script.plan().steps.iter().map(|step| step.may_fail).collect();
        assert_eq!(may_fail, [false, false, true, false, false]);
    }
}
