//! Decides which unsynced changes survive a power loss.

use std::ops::Range;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::fault::random;

/// The guarantees of the simulated filesystem. `docs/quotafs/power-loss.md` lists each rule with its source.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Model {
    /// A sync makes only its own file or directory durable
    #[default]
    Posix,
    /// ext4 with its default options: a sync also commits all earlier changes to names
    Ext4,
}

impl std::fmt::Display for Model {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(formatter)
    }
}

/// The unsynced changes that survive a power loss.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Survives {
    /// No unsynced change survives.
    #[default]
    Nothing,
    /// Each written block survives with probability 0.5, regardless of write order. Directory changes survive
    /// up to a random point in time. The value is the seed.
    SomeBlocks(u64),
    /// Every completed change survives, as on a disk without a write cache.
    Everything,
}

/// Which unsynced changes survive a power loss, set separately for directory entries and file data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Survivors {
    pub(crate) names: Survives,
    pub(crate) data: Survives,
}

impl From<Survives> for Survivors {
    fn from(survives: Survives) -> Self {
        Self { names: survives, data: survives }
    }
}

impl Model {
    /// Which directory changes survive. Under ext4 it is all or none, because a journal transaction commits
    /// atomically.
    pub(super) fn names(self, survivors: Survivors) -> Survives {
        match (self, survivors.names) {
            (Self::Ext4, Survives::SomeBlocks(seed)) if random::fraction(seed, 0) < 0.5 => {
                Survives::Everything
            }
            (Self::Ext4, Survives::SomeBlocks(_)) => Survives::Nothing,
            (_, names) => names,
        }
    }

    /// Decides which unsynced changes to the file at `path` survive a power loss.
    pub(super) fn fate(self, survivors: Survivors, path: &Path) -> Fate<'static> {
        let data = match survivors.data {
            Survives::SomeBlocks(seed) => {
                Survives::SomeBlocks(random::seed_of(seed, &path.to_string_lossy()))
            }
            data => data,
        };
        let journal = match self {
            Self::Posix => Journal::None,
            Self::Ext4 if self.names(survivors) == Survives::Everything => Journal::Committed,
            Self::Ext4 => Journal::Lost,
        };
        Fate { data: Data::Survives(data), journal }
    }
}

/// Which of a file's unsynced changes survive a power loss.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fate<'a> {
    pub(super) data: Data<'a>,
    pub(super) journal: Journal,
}

/// The part of a file's unsynced data that survives.
#[derive(Debug, Clone, Copy)]
pub(super) enum Data<'a> {
    Survives(Survives),
    /// All data survives except the listed blocks, which are in ascending order.
    Except {
        blocks: &'a [Range<u64>],
        is_inode_lost: bool,
    },
}

/// What a power loss does to the running journal transaction, which holds file lengths, allocations and
/// attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Journal {
    /// The model has no journal.
    None,
    Committed,
    Lost,
}

impl Fate<'_> {
    pub(super) const LOST: Self = Self { data: Data::Survives(Survives::Nothing), journal: Journal::None };

    pub(super) fn keeps(self, block: u64) -> bool {
        match self.data {
            Data::Survives(Survives::Nothing) => false,
            Data::Survives(Survives::SomeBlocks(seed)) => random::fraction(seed, block) < 0.5,
            Data::Survives(Survives::Everything) => true,
            Data::Except { blocks, .. } => {
                let next = blocks.get(blocks.partition_point(|lost| lost.end <= block));
                next.is_none_or(|lost| block < lost.start)
            }
        }
    }

    pub(super) fn keeps_all_blocks(self) -> bool {
        matches!(self.data, Data::Survives(Survives::Everything) | Data::Except { blocks: [], .. })
    }

    /// Whether the inode's unsynced changes survive. Without a journal, the inode survives or is lost independently
    /// of the file's data, as if it were one more block.
    pub(super) fn keeps_inode(self) -> bool {
        match (self.journal, self.data) {
            (Journal::None, Data::Except { is_inode_lost, .. }) => !is_inode_lost,
            (Journal::None, Data::Survives(_)) => self.keeps(u64::MAX),
            (journal, _) => journal == Journal::Committed,
        }
    }
}
