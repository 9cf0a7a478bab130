//! The placement of a cluster's replicas, as the planner sees it.

use std::collections::{BTreeSet, HashMap};

use wire::ids::{BrokerId, TopicPartition};

/// A position in [`Layout::directories`].
pub(super) type DirectoryIndex = usize;

#[derive(Clone, Debug, Default)]
pub(super) struct Layout {
    /// The directories of the running brokers.
    pub(super) directories: Vec<Directory>,
    pub(super) partitions: Vec<Partition>,
    pub(super) racks: HashMap<BrokerId, String>,
    pub(super) registered: BTreeSet<BrokerId>,
    /// The brokers whose directories are all cordoned. The controller refuses every assignment that names one.
    pub(super) cordoned: BTreeSet<BrokerId>,
    /// Whether `plimsoll hold balancing` forbids moving leaders.
    pub(super) are_leaders_held: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Directory {
    pub(super) broker: BrokerId,
    pub(super) path: String,
    /// The size of the directory's filesystem. The planner fills directories in proportion to this size.
    pub(super) total_bytes: u64,
    /// The bytes that the directory can take before it reaches its low disk watermark.
    pub(super) room_bytes: u64,
    pub(super) is_offline: bool,
    /// Whether the directory is cordoned, or replica placement on its broker is paused.
    pub(super) is_closed: bool,
}

impl Directory {
    pub(super) fn is_open(&self) -> bool {
        !self.is_offline && !self.is_closed
    }
}

#[derive(Clone, Debug)]
pub(super) struct Partition {
    pub(super) name: TopicPartition,
    /// The size of the partition's largest replica.
    pub(super) bytes: u64,
    /// The partition's replicas, with the preferred leader first.
    pub(super) replicas: Vec<Replica>,
    pub(super) leader: Option<BrokerId>,
    pub(super) is_in_sync: bool,
    pub(super) is_moving: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Replica {
    pub(super) broker: BrokerId,
    /// The replica's log directory; `None` if the broker or the directory is down, or the log is not open.
    pub(super) directory: Option<DirectoryIndex>,
}

impl Partition {
    /// Whether its replicas can be rearranged while those on the `cordoned` brokers stay.
    pub(super) fn can_be_balanced(&self, cordoned: &BTreeSet<BrokerId>) -> bool {
        self.is_in_sync && !self.is_moving && !self.replicas.iter().any(|it| cordoned.contains(&it.broker))
    }
}

pub(super) fn brokers(replicas: &[Replica]) -> Vec<BrokerId> {
    replicas.iter().map(|replica| replica.broker).collect()
}

/// The total size and the number of the replicas in one log directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) bytes: u64,
    pub(super) replicas: usize,
    /// The number of partitions whose preferred leader replica is in this directory.
    pub(super) leaders: usize,
}

impl Layout {
    /// The usage of each directory.
    pub(super) fn usage(&self) -> Vec<Usage> {
        let mut usage = vec![Usage::default(); self.directories.len()];
        for partition in &self.partitions {
            for (position, replica) in partition.replicas.iter().enumerate() {
                if let Some(usage) = replica.directory.and_then(|index| usage.get_mut(index)) {
                    usage.bytes += partition.bytes;
                    usage.replicas += 1;
                    usage.leaders += usize::from(position == 0);
                }
            }
        }
        usage
    }

    /// The gap in utilization between the fullest and the emptiest directory, as a fraction of the mean. Only
    /// directories that accept new replicas count.
    pub(super) fn spread(&self, usage: &[Usage]) -> f64 {
        let open = self.directories.iter().zip(usage).filter(|(directory, _)| directory.is_open());
        spread(open.map(|(directory, usage)| (usage.bytes as f64, directory.total_bytes as f64)))
    }
}

/// The highest minus the lowest utilization of `(amount, capacity)` pairs, as a fraction of the mean.
pub(super) fn spread(amounts: impl Iterator<Item = (f64, f64)> + Clone) -> f64 {
    let ratios = amounts.clone().map(|(amount, capacity)| amount / capacity);
    let range = ratios.clone().fold(0.0, f64::max) - ratios.fold(f64::MAX, f64::min);
    let (amount, capacity) = amounts.fold((0.0, 0.0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
    if amount > 0.0 { range / (amount / capacity) } else { 0.0 }
}
