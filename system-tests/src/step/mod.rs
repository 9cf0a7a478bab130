//! The `steps.json` format, which lists faults and operator actions. A file is converted to a plan and then runs like
//! a scenario file.

mod convert;
mod flood;
mod random;

use std::fmt;
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};

pub(crate) use convert::{REFUSAL_TIMEOUT, standard_plan};
pub(crate) use flood::FLOOD;
pub use flood::{flood, flooding};
pub use random::Steps;

use crate::action::{Action, Disks, Injector, Nodes};
use crate::cluster::{Cluster, DIRECTORIES_MAX, Layout, MIB, NODES_MAX};
use crate::plan;
use crate::wait::TIMEOUT;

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
    /// The cluster's layout.
    #[must_use]
    pub fn layout(&self) -> Layout {
        let layout = Layout::new(self.nodes, self.directories).directory_bytes(self.directory_bytes);
        Layout { links: self.links, ..layout }
    }

    /// The steps that restore every node and directory from any state.
    #[must_use]
    pub fn healing(&self) -> Vec<Step> {
        let room =
            |place| [Step::Mend(place), Step::Unfill(place), Step::Resize(place, 4 * self.directory_bytes)];
        let heal = |node| {
            let places = (0..self.directories).map(move |directory| Place { node, directory });
            // Restart a node whose disk was broken, because a directory stays offline after an I/O error until a
            // restart.
            let was_broken = |step: &Step| matches!(step, Step::Break(place) if place.node == node);
            let restart = self.steps.iter().any(was_broken).then_some(Step::Kill(node));
            places.flat_map(room).chain([Step::Continue(node)]).chain(restart).chain([Step::Start(node)])
        };
        let network = self.links.then_some(Step::Rejoin);
        let nodes = (1..=i32::from(self.nodes)).flat_map(heal);
        network.into_iter().chain(nodes).chain([Step::Relieve]).collect()
    }

    /// Reads a `steps.json` file, as saved by [`Self::write`].
    ///
    /// # Errors
    /// When the file cannot be read, holds no steps, or names a node or directory that its cluster lacks.
    pub fn read(file: &Path) -> anyhow::Result<Self> {
        Self::parse(&plan::read_text(file)?, file)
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

    /// Saves the steps, for replay with `system-tests soak --steps FILE`.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn write(&self, file: &Path) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)?;
        std::fs::write(file, text).with_context(|| format!("writing {}", file.display()))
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

    /// Applies the step to the cluster.
    ///
    /// # Errors
    /// When the node or the directory does not exist, or the action fails.
    pub fn apply(self, cluster: &mut Cluster) -> anyhow::Result<()> {
        match self {
            // Pausing or resuming a node that is down is a no-op.
            Self::Pause(node) | Self::Continue(node) if !cluster.node(node)?.is_running() => Ok(()),
            _ => {
                let topics = vec![flood(u8::try_from(cluster.nodes().len())?)];
                let timeout = if self.can_be_refused() { REFUSAL_TIMEOUT } else { TIMEOUT };
                Injector::new(cluster, topics, timeout)?.apply(&self.into())
            }
        }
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
