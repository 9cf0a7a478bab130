//! Lists a filesystem snapshot's unsynced changes. A simulated power loss keeps or loses each change.
//!
//! A crash state is one possible outcome of the power loss. It is represented as a slice of booleans, one per change,
//! where `true` means that the change is lost.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use rustix::fs::{FileType, fstat};

use super::files::Unsynced;
use super::model::{Data, Fate, Journal};
use super::names::UnsyncedName;
use super::snapshot::number;
use super::{Loss, Model};

/// An inode number of the backing filesystem.
pub(super) type InodeNumber = u64;

/// A changed directory entry, with the inode that it reverts to if the change is lost.
#[derive(Debug)]
struct Name {
    directory: InodeNumber,
    name: OsString,
    path: PathBuf,
    previous: Option<InodeNumber>,
    now: Option<InodeNumber>,
}

#[derive(Debug)]
enum Change {
    /// Directory entries that become durable atomically, such as the source and destination of a rename. In the ext4
    /// model, this change stands for the whole journal transaction, which also holds all file lengths and attributes.
    Names { names: Vec<Name>, moves_directory: bool },
    /// The blocks of one write, split where an overlapping write begins or ends.
    Blocks { file: usize, blocks: Range<u64> },
    /// A file's length and attributes.
    Inode { file: usize },
}

#[derive(Debug)]
struct ChangedFile {
    path: PathBuf,
    number: InodeNumber,
    has_data: bool,
    has_new_attributes: bool,
}

#[derive(Debug)]
pub(crate) struct Changes {
    model: Model,
    all: Vec<Change>,
    files: Vec<ChangedFile>,
}

/// The changes to one file that are lost in a crash state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct FileOutcome {
    /// The lost blocks, in ascending order.
    blocks: Vec<Range<u64>>,
    is_inode_lost: bool,
    journal: Journal,
}

impl FileOutcome {
    pub(super) fn fate(&self) -> Fate<'_> {
        Fate {
            data: Data::Except { blocks: &self.blocks, is_inode_lost: self.is_inode_lost },
            journal: self.journal,
        }
    }
}

/// The directory entries and files to revert for one combination of lost changes.
#[derive(Debug, Default)]
pub(super) struct State<'a> {
    /// The entries that revert to their previous inode, by directory.
    pub(super) names: HashMap<InodeNumber, Vec<(&'a OsString, Option<InodeNumber>)>>,
    /// The files that lose at least one unsynced change, and what each of them loses.
    pub(super) files: HashMap<InodeNumber, FileOutcome>,
}

/// A group of unsynced changes: either all changes to one file, or one atomic change to directory entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChangeGroup {
    pub(crate) changes: Range<usize>,
    pub(crate) is_names: bool,
    /// The index of the change that updates the file's length. Appended data is invisible if that change is lost.
    pub(crate) inode: Option<usize>,
}

impl Changes {
    pub(super) fn new(model: Model) -> Self {
        Self { model, all: Vec::new(), files: Vec::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// Adds an atomic change to directory entries. Directory changes must be added in chronological order, and before
    /// any changes to files.
    pub(super) fn add_names(
        &mut self,
        group: &[UnsyncedName],
        path: &dyn Fn(&OwnedFd) -> PathBuf,
    ) -> io::Result<()> {
        let mut names = Vec::new();
        let mut moves_directory = false;
        for UnsyncedName { directory, name, previous } in group {
            let directory = directory.get()?;
            let previous = previous.as_ref().map(|previous| fstat(previous.get()?)).transpose()?;
            let now = rustix::fs::statat(&directory, name, rustix::fs::AtFlags::SYMLINK_NOFOLLOW).ok();
            moves_directory |= previous.is_some_and(|it| {
                FileType::from_raw_mode(it.st_mode) == FileType::Directory && it.st_nlink > 0
            });
            names.push(Name {
                directory: number(&directory)?,
                name: name.clone(),
                path: path(&directory).join(name),
                previous: previous.map(|stat| stat.st_ino),
                now: now.map(|stat| stat.st_ino),
            });
        }

        names.retain(|name| name.previous != name.now);
        match self.all.first_mut() {
            _ if names.is_empty() => {}
            Some(Change::Names { names: transaction, .. }) if self.model == Model::Ext4 => {
                transaction.extend(names)
            }
            _ => self.all.push(Change::Names { names, moves_directory }),
        }
        Ok(())
    }

    pub(super) fn add_file(
        &mut self,
        path: PathBuf,
        number: InodeNumber,
        data: Option<&Unsynced>,
        has_new_attributes: bool,
    ) {
        if data.is_none() && !has_new_attributes {
            return;
        }
        if self.model == Model::Ext4 && self.all.is_empty() {
            self.all.push(Change::Names { names: Vec::new(), moves_directory: false });
        }

        let file = self.files.len();
        self.files.push(ChangedFile { path, number, has_data: data.is_some(), has_new_attributes });
        self.all.extend(
            data.into_iter().flat_map(Unsynced::writes).map(|blocks| Change::Blocks { file, blocks }),
        );
        if self.model == Model::Posix && (has_new_attributes || data.is_some_and(Unsynced::is_resized)) {
            self.all.push(Change::Inode { file });
        }
    }

    pub(crate) fn groups(&self) -> Vec<ChangeGroup> {
        let mut start = 0;
        let group = |changes: &[Change]| {
            let range = start..start + changes.len();
            start = range.end;
            let inode = matches!(changes.last(), Some(Change::Inode { .. })).then(|| range.end - 1);
            ChangeGroup { changes: range, is_names: matches!(changes, [Change::Names { .. }]), inode }
        };
        self.all
            .chunk_by(|one, other| one.file().is_some() && one.file() == other.file())
            .map(group)
            .collect()
    }

    /// Marks as lost the directory changes that depend on an already lost change:
    /// - a move into a directory whose creation is lost;
    /// - the removal of a directory that is no longer empty, because a lost change puts an entry back in it;
    /// - a directory move that follows a lost directory move, because keeping it could create a cycle.
    pub(crate) fn lose_dependents(&self, lost: &mut [bool]) {
        let mut uncreated = HashSet::new();
        let mut refilled = HashSet::new();
        let mut has_lost_more = true;

        while std::mem::take(&mut has_lost_more) {
            let mut has_lost_move = false;
            for (change, is_lost) in self.all.iter().zip(lost.iter_mut()) {
                let Change::Names { names, moves_directory } = change else { break };
                let is_previous =
                    |number: &InodeNumber| names.iter().any(|name| name.previous == Some(*number));
                let is_now = |number: &InodeNumber| names.iter().any(|name| name.now == Some(*number));
                let needs_lost = |name: &Name| {
                    (uncreated.contains(&name.directory) && name.now.as_ref().is_some_and(is_previous))
                        || name
                            .previous
                            .is_some_and(|previous| refilled.contains(&previous) && !is_now(&previous))
                };
                if !*is_lost && ((*moves_directory && has_lost_move) || names.iter().any(needs_lost)) {
                    *is_lost = true;
                }
                if *is_lost {
                    has_lost_move |= moves_directory;
                    for name in names {
                        has_lost_more |=
                            name.now.is_some_and(|now| !is_previous(&now) && uncreated.insert(now));
                        has_lost_more |=
                            name.previous.is_some_and(|it| is_now(&it) || refilled.contains(&it))
                                && refilled.insert(name.directory);
                    }
                }
            }
        }
    }

    pub(super) fn state(&self, lost: &[bool]) -> State<'_> {
        debug_assert_eq!(lost.len(), self.len(), "a crash state decides every change");
        let journal = match self.model {
            Model::Posix => Journal::None,
            Model::Ext4 if lost.first() == Some(&true) => Journal::Lost,
            Model::Ext4 => Journal::Committed,
        };
        let intact = FileOutcome { blocks: Vec::new(), is_inode_lost: false, journal };
        let mut state = State::default();
        if journal == Journal::Lost {
            state.files.extend(self.files.iter().map(|file| (file.number, intact.clone())));
        }

        for change in self.lost(lost) {
            let file = change.file().and_then(|file| self.files.get(file));
            let outcome = file.map(|file| state.files.entry(file.number).or_insert_with(|| intact.clone()));
            match (change, outcome) {
                (Change::Names { names, .. }, _) => {
                    for name in names {
                        state.names.entry(name.directory).or_default().push((&name.name, name.previous));
                    }
                }
                (Change::Blocks { blocks, .. }, Some(outcome)) => outcome.blocks.push(blocks.clone()),
                (Change::Inode { .. }, Some(outcome)) => outcome.is_inode_lost = true,
                (_, None) => {}
            }
        }
        state
    }

    /// Lists the paths affected by the changes marked in `lost`, without computing byte counts.
    pub(crate) fn loss(&self, lost: &[bool]) -> Loss {
        let mut loss = Loss::default();
        let state = self.state(lost);
        for change in self.lost(lost) {
            if let Change::Names { names, .. } = change {
                loss.names.extend(names.iter().map(|name| name.path.clone()));
            }
        }
        for file in &self.files {
            let Some(outcome) = state.files.get(&file.number) else { continue };
            if file.has_data && (outcome.is_inode_lost || !outcome.blocks.is_empty() || loss.names.is_empty())
            {
                loss.files.push((file.path.clone(), 0));
            }
            if file.has_new_attributes && !outcome.fate().keeps_inode() {
                loss.attributes.push(file.path.clone());
            }
        }
        loss
    }

    fn lost<'a>(&'a self, lost: &[bool]) -> impl Iterator<Item = &'a Change> {
        self.all.iter().zip(lost).filter_map(|(change, is_lost)| is_lost.then_some(change))
    }
}

impl Change {
    fn file(&self) -> Option<usize> {
        match self {
            Self::Names { .. } => None,
            Self::Blocks { file, .. } | Self::Inode { file } => Some(*file),
        }
    }
}
