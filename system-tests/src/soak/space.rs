//! Tracks which filesystems a soak plan has filled, so that the plan expects an operation such as an offset commit to
//! succeed only if there is space for it.

use std::collections::BTreeSet;

use crate::plan::ClusterShape;
use crate::plan::action::{Action, DiskAction, Disks, Nodes};

/// Tracks which log directories have been filled since all of them last had free space.
#[derive(Debug, Default)]
pub(super) struct Space {
    /// The filesystems that may be full, by node and index.
    full: BTreeSet<(i32, usize)>,
    /// Whether a step may have used up a broker's emergency space, which the broker frees by deleting its
    /// preallocated ballast file when the disk fills.
    is_reserve_taken: bool,
    lacks_inodes: bool,
}

impl Space {
    /// Records an action, and returns whether it fills a log directory.
    pub(super) fn apply(&mut self, action: &Action, shape: ClusterShape) -> bool {
        use DiskAction::{Fill, LimitFiles, Shrink, Squeeze};
        let Action::Disk(kind @ (Fill | Shrink | Squeeze | LimitFiles(_)), ..) = action else { return false };
        let filled = filesystems(action, shape);
        // When its disk fills, a broker deletes its preallocated ballast file to free emergency space. Record whether
        // this action may take that space too, by continuing to consume space after the deletion. `Fill` and
        // `Squeeze` can, because they work gradually. So can `Shrink` on a shared filesystem, because it runs once
        // per log directory, and any action on a filesystem that is already full.
        let is_repeated = shape.shared_filesystem && matches!(action, Action::Disk(Shrink, _, Disks::Logs));
        self.is_reserve_taken |=
            matches!(kind, Fill | Squeeze) || is_repeated || !self.full.is_disjoint(&filled);
        self.lacks_inodes |= matches!(kind, LimitFiles(_));
        self.full.extend(&filled);
        !filled.is_empty()
    }

    pub(super) fn is_any_full(&self) -> bool {
        !self.full.is_empty()
    }

    /// Whether the disks that an action selects may be full already.
    pub(super) fn is_full(&self, action: &Action, shape: ClusterShape) -> bool {
        !self.full.is_disjoint(&filesystems(action, shape))
    }

    /// Whether the brokers still have the emergency space that they free on a full disk by deleting their
    /// preallocated ballast files. If so, offset commits must succeed even though the disks are full.
    pub(super) const fn has_reserve(&self) -> bool {
        !self.is_reserve_taken
    }

    /// Whether the broker's suggested ways of freeing space can all be expected to work. Compaction and offloading
    /// create files, so they need free inodes as well as the space released by deleting the ballast file.
    pub(super) const fn can_be_reclaimed(&self) -> bool {
        self.has_reserve() && !self.lacks_inodes
    }
}

fn filesystems(action: &Action, shape: ClusterShape) -> BTreeSet<(i32, usize)> {
    let Action::Disk(_, nodes, disks) = action else { return BTreeSet::new() };
    let ids = match nodes {
        Nodes::Ids(ids) => ids.clone(),
        _ => (1..=shape.nodes.into()).collect(),
    };
    let indexes = match disks {
        Disks::Metadata => 0..0,
        _ if shape.shared_filesystem => 0..1,
        Disks::Index(index) => *index..index + 1,
        Disks::Logs | Disks::All => 0..shape.directories,
    };
    ids.into_iter().flat_map(|id| indexes.clone().map(move |index| (id, index))).collect()
}
