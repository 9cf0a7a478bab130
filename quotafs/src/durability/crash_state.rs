//! One possible outcome of a power loss.

use std::ops::Range;
use std::path::PathBuf;

/// Which of a snapshot's unsynced changes a power loss discards.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CrashState {
    /// One flag per change, which is true if the change is lost.
    pub(crate) lost: Vec<bool>,
    pub(crate) tear: Option<Tear>,
}

/// A lost write of which some blocks survive.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Tear {
    pub(crate) change: usize,
    /// The lost blocks, in ascending order.
    pub(crate) blocks: Vec<Range<u64>>,
}

impl From<Vec<bool>> for CrashState {
    fn from(lost: Vec<bool>) -> Self {
        Self { lost, tear: None }
    }
}

/// A group of unsynced changes: either all changes to one file, or one atomic change to directory entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChangeGroup {
    pub(crate) changes: Range<usize>,
    pub(crate) is_names: bool,
    /// The index of the change that updates the file's length. Appended data is invisible if that change is lost.
    pub(crate) inode: Option<usize>,
    /// Whether the file's new length is part of ext4's journal transaction, which is the first change.
    pub(crate) needs_journal: bool,
}

impl CrashState {
    /// The flags of a group's changes.
    pub(crate) fn of(&self, group: &ChangeGroup) -> &[bool] {
        self.lost.get(group.changes.clone()).unwrap_or_default()
    }

    pub(crate) fn tears(&self, group: &ChangeGroup) -> bool {
        self.tear.as_ref().is_some_and(|tear| group.changes.contains(&tear.change))
    }

    pub(crate) fn loses_all_of(&self, group: &ChangeGroup) -> bool {
        !self.of(group).contains(&false) && !self.tears(group)
    }

    /// This state with all of a group's changes kept, or all lost.
    pub(crate) fn with_group(&self, group: &ChangeGroup, is_lost: bool) -> Self {
        let mut state = self.clone();
        state.lost.get_mut(group.changes.clone()).unwrap_or_default().fill(is_lost);
        if self.tears(group) {
            state.tear = None;
        }
        state
    }
}

/// A change that consists of written blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WrittenBlocks {
    pub(crate) change: usize,
    pub(crate) path: PathBuf,
    pub(crate) blocks: Range<u64>,
}

/// A file that a crash state leaves neither as it was synced nor as it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MixedFile {
    pub(crate) path: PathBuf,
    pub(crate) mix: Mix,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Mix {
    /// Only some of these blocks, which one write has changed, survive.
    Torn(Range<u64>),
    /// Only some of the file's changes survive.
    Changes { kept: Vec<Part>, lost: Vec<Part> },
    /// ext4's journal keeps a truncation without the later data, or loses the length of surviving data.
    Journal,
    /// ext4's journal keeps a greater length without its data.
    Zeros,
}

/// What one change of a file covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Blocks(Range<u64>),
    /// The length and the attributes.
    Inode,
}
