//! Tracks the changes that a power loss would discard.
//!
//! A `Record` is kept only for mounts that ask for it. Before anything changes it takes down what is
//! durable: of files the length and the blocks that are overwritten (`files`), of directories what a name
//! stood for (`names`), of both their owners, permissions, times and extended attributes (`attributes`).
//! `fsync` and `fdatasync` of a file, and `fsync` of a directory, make the present state the durable one. A
//! [crash](crate::volume::Volume::crash) puts back what was taken down (`reboot`).
//!
//! It costs one more read for each durable block that is overwritten, the memory for these blocks, and a
//! descriptor for each file and name that is not synced.

mod attributes;
mod files;
mod names;
mod reboot;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use serde::{Deserialize, Serialize};

use crate::fault::random;
use crate::volume::InodeId;
use attributes::Attributes;
pub(crate) use files::Files;
use names::Names;
pub(crate) use names::{Before, PreviousInode};

/// Files that are not worth looking for those that are gone.
const FILES_MIN: usize = 64;

/// The durable state of everything that has unsynced changes.
#[derive(Debug, Default)]
pub(crate) struct Record {
    pub(crate) files: Files,
    pub(crate) names: Names,
    pub(crate) attributes: Attributes,
    /// Files that were left when it was last looked for those that are gone.
    files_left: AtomicUsize,
}

impl Record {
    /// Forget files that are gone, now and after a power loss; `exists` says whether one is there now. Looks
    /// for them when there are twice as many files as the last time.
    pub(crate) fn forget_gone(&self, exists: impl Fn(InodeId) -> bool) {
        if self.files.len() < 2 * self.files_left.load(Ordering::Relaxed).max(FILES_MIN) {
            return;
        }
        let durable = self.names.durable();
        let is_left = |id| durable.contains(&id) || exists(id);
        self.attributes.retain(is_left);
        self.files_left.store(self.files.retain(is_left), Ordering::Relaxed);
    }
}

/// The unsynced changes that survive a power loss.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Survives {
    /// Nothing.
    #[default]
    Nothing,
    /// Each block that was written to a file with a chance of one half, in whatever order they came, and the
    /// names that were changed before some moment; the seed decides.
    SomeBlocks(u64),
    /// Everything: the disk wrote all in order and at once. What is lost is what was about to be done.
    Everything,
}

impl Survives {
    /// The outcome for the unsynced data of the file at a path.
    pub(crate) fn fate_of(self, path: &Path) -> Fate {
        match self {
            Self::Nothing => Fate::Lost,
            Self::SomeBlocks(seed) => Fate::Mixed(random::seed_of(seed, &path.to_string_lossy())),
            Self::Everything => Fate::Kept,
        }
    }
}

/// The outcome for one file's unsynced data.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fate {
    Lost,
    /// A seed decides for each block.
    Mixed(u64),
    Kept,
}

impl Fate {
    fn keeps(self, block: u64) -> bool {
        match self {
            Self::Lost => false,
            Self::Mixed(seed) => random::share(seed, block) < 0.5,
            Self::Kept => true,
        }
    }

    /// The inode, with length and attributes, is in a block of its own.
    pub(crate) fn keeps_inode(self) -> bool {
        self.keeps(u64::MAX)
    }
}

/// A change that a power loss discards.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// Files with data that was not synced, and how many bytes of it.
    pub files: Vec<(PathBuf, u64)>,
    /// Names that were made, removed or moved in a directory that was not synced since.
    pub names: Vec<PathBuf>,
    /// Files and directories whose owner, permissions or extended attributes were not synced.
    pub attributes: Vec<PathBuf>,
}
