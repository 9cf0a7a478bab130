//! Plans the replica moves of a rebalance or a drain, without I/O. Unless the operator allows it, no move reduces the
//! number of racks that a partition spans.

#![expect(clippy::indexing_slicing, reason = "positions come from the layout's own vectors")]

mod drain;
mod even;
mod leaders;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use metadata::pressure::keeps_rack_count;
use wire::ids::{BrokerId, TopicPartition};

use super::layout::{DirectoryIndex, Layout, Replica, Usage, brokers};

/// The state that a plan leads to.
#[derive(Clone, Debug)]
pub(super) enum Goal {
    /// Balance the leader counts of brokers, and the utilization of directories to within the fraction
    /// `tolerance`.
    Even { tolerance: f64, moves_replicas: bool },
    /// Move all replicas off `brokers`, or only off their `directory` if it is set.
    Drain { brokers: BTreeSet<BrokerId>, directory: Option<String>, keeps_racks: bool },
}

/// The reason why a replica cannot be drained.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("it has no leader to copy from")]
    NoLeader,
    #[error("its log is not open, so its directory is unknown; see `plimsoll log-dirs`")]
    NotOpen,
    #[error("it is being moved already")]
    Moving,
    #[error("another of its brokers is cordoned; drain both in one command")]
    Cordoned,
    #[error("every other broker that is running and not cordoned has a replica already; add a broker")]
    NoBroker,
    #[error("it would be in fewer racks; add a broker to the rack, or pass --allow-fewer-racks")]
    Racks,
    #[error("no log directory has room for it below its low watermark")]
    NoRoom,
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) before: Layout,
    pub(super) after: Layout,
    pub(super) obstacles: Vec<(TopicPartition, Obstacle)>,
}

/// The planned change to one partition's replicas.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change<'a> {
    pub(super) name: &'a TopicPartition,
    pub(super) bytes: u64,
    pub(super) before: &'a [Replica],
    pub(super) after: &'a [Replica],
}

impl Change<'_> {
    /// Returns the new replicas, whose data must be copied. If there are none, the change only picks a different
    /// preferred leader.
    pub(super) fn copies(&self) -> impl Iterator<Item = Replica> {
        self.after.iter().copied().filter(|replica| !self.before.contains(replica))
    }
}

impl Plan {
    pub(super) fn new(layout: Layout, goal: &Goal) -> Self {
        let mut draft = Draft::new(&layout);
        let mut obstacles = Vec::new();
        match goal {
            Goal::Drain { brokers, directory, keeps_racks } => {
                obstacles = draft.drain(brokers, directory.as_deref(), *keeps_racks);
            }
            Goal::Even { tolerance, moves_replicas } => {
                if *moves_replicas {
                    draft.even_out_bytes(*tolerance);
                    draft.even_out_small_replicas(*tolerance);
                }
                if !layout.are_leaders_held {
                    draft.even_out_leaders(*tolerance);
                }
            }
        }

        let after = draft.layout;
        Self { before: layout, after, obstacles }
    }

    /// Explains why the plan has no moves, if the cause is a lack of disk space or out-of-sync replicas.
    pub(super) fn hindrance(&self, goal: &Goal) -> Option<&'static str> {
        let would_copy = |layout: &Layout| {
            Self::new(layout.clone(), goal).changes().any(|it| it.bytes > 0 && it.copies().count() > 0)
        };
        let mut layout = self.before.clone();
        layout.directories.iter_mut().for_each(|directory| directory.room_bytes = u64::MAX);
        if would_copy(&layout) {
            return Some("the emptier directories have no room below their low watermark");
        }

        for partition in &mut layout.partitions {
            partition.is_in_sync = true;
        }
        would_copy(&layout).then_some("the partitions that would move have replicas that are not in sync")
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = Change<'_>> {
        let pairs = self.before.partitions.iter().zip(&self.after.partitions);
        pairs.filter(|(before, after)| before.replicas != after.replicas).map(|(before, after)| Change {
            name: &before.name,
            bytes: before.bytes,
            before: &before.replicas,
            after: &after.replicas,
        })
    }
}

/// A partition's position in the layout, and a replica's position in that partition.
type Slot = (usize, usize);

/// The layout with the moves that are planned so far.
struct Draft<'a> {
    original: &'a Layout,
    layout: Layout,
    usage: Vec<Usage>,
    /// Replicas up to this size take negligible space, so they are balanced by count instead of by bytes.
    small_bytes: u64,
}

impl<'a> Draft<'a> {
    fn new(original: &'a Layout) -> Self {
        let total_bytes: u64 = original.partitions.iter().map(|partition| partition.bytes).sum();
        let mean_bytes = total_bytes / original.partitions.len().max(1) as u64;
        Self { original, layout: original.clone(), usage: original.usage(), small_bytes: mean_bytes / 100 }
    }

    fn open_directories(&self) -> Vec<DirectoryIndex> {
        (0..self.usage.len()).filter(|index| self.layout.directories[*index].is_open()).collect()
    }

    fn slots(&self) -> impl Iterator<Item = Slot> + use<'a> {
        let partitions = self.original.partitions.iter().enumerate();
        partitions.flat_map(|(index, partition)| {
            (0..partition.replicas.len()).map(move |position| (index, position))
        })
    }

    fn replica(&self, (partition, position): Slot) -> Replica {
        self.layout.partitions[partition].replicas[position]
    }

    fn bytes(&self, (partition, _): Slot) -> u64 {
        self.layout.partitions[partition].bytes
    }

    fn capacity(&self, directory: DirectoryIndex) -> f64 {
        self.layout.directories[directory].total_bytes as f64
    }

    /// The fraction of a directory that its replicas fill.
    fn fill(&self, directory: DirectoryIndex) -> f64 {
        self.usage[directory].bytes as f64 / self.capacity(directory)
    }

    /// Checks whether a replica may move to the log directory `target`. Space that other planned moves will free in
    /// `target` does not count as available, because those moves may not have finished when this one starts copying.
    fn check(&self, slot: Slot, target: DirectoryIndex, keeps_racks: bool) -> Result<(), Obstacle> {
        let directory = &self.layout.directories[target];
        let replica = self.replica(slot);
        let replicas = &self.layout.partitions[slot.0].replicas;
        if directory.broker != replica.broker {
            let mut hosts = replicas.iter().chain(&self.original.partitions[slot.0].replicas);
            if hosts.any(|host| host.broker == directory.broker) {
                return Err(Obstacle::NoBroker);
            }
            if keeps_racks
                && !keeps_rack_count(&self.layout.racks, &brokers(replicas), replica.broker, directory.broker)
            {
                return Err(Obstacle::Racks);
            }
        } else if replica.directory.is_none() {
            // Reject a move within the same broker when the source directory is offline, because the broker cannot
            // read the replica to copy it.
            return Err(Obstacle::NoBroker);
        }

        if directory.room_bytes < self.bytes(slot).max(1) { Err(Obstacle::NoRoom) } else { Ok(()) }
    }

    fn apply(&mut self, slot: Slot, target: DirectoryIndex) {
        let bytes = self.bytes(slot);
        if let Some(source) = self.replica(slot).directory {
            self.usage[source].bytes -= bytes;
            self.usage[source].replicas -= 1;
        }
        self.usage[target].bytes += bytes;
        self.usage[target].replicas += 1;

        let directory = &mut self.layout.directories[target];
        assert!(
            directory.is_open() && directory.room_bytes >= bytes,
            "a move is checked before it is applied"
        );
        directory.room_bytes -= bytes;
        self.layout.partitions[slot.0].replicas[slot.1] =
            Replica { broker: directory.broker, directory: Some(target) };
    }
}
