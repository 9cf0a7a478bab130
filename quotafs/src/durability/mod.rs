//! Tracks the changes that a power loss would discard.
//!
//! Only mounts with durability tracking have a `Record`. Before each change, the `Record` saves the durable state: a
//! file's length and overwritten blocks (module `files`), a directory entry's previous inode (`names`), and an
//! inode's owner, mode, timestamps and extended attributes (`attributes`). A sync makes the current state durable, to
//! the extent that the [`Model`] guarantees. A [crash](crate::volume::Volume::crash) restores the saved state
//! (`undo`, `reboot`). `quotafs sweep` tests many outcomes of one power loss, so it instead takes a `snapshot` and
//! builds a copy of it for each subset of the unsynced `changes` that it tries.
//!
//! Durability tracking costs one extra read for each durable block that is overwritten, plus the memory to keep the
//! block's old content.

mod attributes;
mod changes;
mod crash_state;
mod files;
mod model;
mod names;
mod pin;
mod reboot;
mod snapshot;
mod undo;

use std::ops::Range;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use rustix::fs::{FileType, fstat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::volume::{Copied, InodeId};
use attributes::Attributes;
pub(crate) use attributes::SavedAttributes;
pub(crate) use changes::Changes;
pub(crate) use crash_state::{ChangeGroup, CrashState, Mix, MixedFile, Part, Tear, WrittenBlocks};
pub(crate) use files::Files;
pub(crate) use model::Survivors;
pub use model::{Model, Survives};
use names::Names;
pub(crate) use names::{Before, PreviousInode};
pub(crate) use pin::Pin;
pub(crate) use snapshot::Snapshot;

/// Deleted files are not pruned until twice this many files are tracked.
const FILES_MIN: usize = 64;

/// The durable state of everything that has unsynced changes.
#[derive(Debug, Default)]
pub(crate) struct Record {
    model: Model,
    pub(crate) files: Files,
    pub(crate) names: Names,
    pub(crate) attributes: Attributes,
    /// The number of tracked files after the last pruning.
    files_after_pruning: AtomicUsize,
    /// Whether the power was lost during a synchronous write, which therefore makes nothing durable.
    is_write_interrupted: AtomicBool,
}

impl Record {
    pub(crate) fn new(model: Model) -> Self {
        Self { model, ..Self::default() }
    }

    /// Stops tracking deleted files that no power loss can bring back. To amortize the cost, it runs only
    /// when the number of tracked files has doubled.
    pub(crate) fn prune_deleted(&self, exists: impl Fn(InodeId) -> bool) {
        if self.files.len() < 2 * self.files_after_pruning.load(Ordering::Relaxed).max(FILES_MIN) {
            return;
        }
        let durable = self.names.durable();
        let is_live = |id| durable.contains(&id) || exists(id);
        self.attributes.retain(is_live);
        self.files_after_pruning.store(self.files.retain(is_live), Ordering::Relaxed);
    }

    /// Makes an inode durable if `sync` succeeds. Changes concurrent with the sync may remain unsynced.
    pub(crate) fn sync(
        &self,
        (id, kind): (InodeId, FileType),
        data_only: bool,
        sync: impl FnOnce() -> Result<(), Errno>,
    ) -> Result<(), Errno> {
        let attributes = if data_only { None } else { self.attributes.take(id) };
        let data = self.files.take(id);
        if let Err(errno) = sync() {
            self.files.put_back(id, data);
            self.attributes.put_back(id, attributes);
            return Err(errno);
        }
        let is_directory = kind == FileType::Directory;
        // Check whether the inode has changes in the running journal transaction. A sync on ext4 commits only the
        // transaction that last changed the inode, so syncing an unchanged file commits nothing.
        let is_in_transaction = || match data_only {
            true => data.as_ref().is_some_and(files::Unsynced::is_resized) || self.names.is_new(id),
            false => data.is_some() || attributes.is_some() || self.names.has_new_name(id),
        };
        if self.model == Model::Ext4 && (is_directory || is_in_transaction()) {
            self.commit();
        } else if is_directory {
            self.names.sync(id);
        }
        Ok(())
    }

    /// Leaves the synchronous write in progress unsynced. This lasts until the record is cleared.
    pub(crate) fn interrupt_write(&self) {
        self.is_write_interrupted.store(true, Ordering::Release);
    }

    /// Make a part of a file durable, as a synchronous write and `msync` do.
    pub(crate) fn sync_range(&self, id: InodeId, bytes: Range<u64>, data_only: bool) -> Result<(), Errno> {
        if self.is_write_interrupted.load(Ordering::Acquire) {
            return Ok(());
        }
        let is_resized = self.files.sync_range(id, bytes)?;
        if !data_only {
            self.attributes.take(id);
        }
        if self.model == Model::Ext4 && (!data_only || is_resized || self.names.is_new(id)) {
            self.commit();
        }
        Ok(())
    }

    /// Simulates a commit of ext4's running journal transaction.
    fn commit(&self) {
        self.names.sync_all();
        self.attributes.clear();
        self.files.commit();
    }

    /// Make everything durable.
    pub(crate) fn sync_all(&self) {
        self.names.sync_all();
        self.attributes.clear();
        self.files.sync_all();
    }

    /// Handles a rename over an existing file. If the renamed file has delayed blocks, the ext4 model makes its data
    /// durable, because ext4 flushes it before committing the rename.
    pub(crate) fn replaced_with(&self, id: InodeId) {
        if self.model == Model::Ext4 && self.files.has_delayed_blocks(id) {
            self.files.take(id);
        }
    }

    /// Handles `close`, at which ext4 flushes a file that was truncated to zero and rewritten.
    pub(crate) fn closed(&self, id: InodeId) {
        if self.model == Model::Ext4 {
            self.files.close(id);
        }
    }

    /// The changes that [`restore`](Self::restore) would make.
    pub(crate) fn loss(
        &self,
        survivors: Survivors,
        path: &dyn Fn(&OwnedFd) -> PathBuf,
    ) -> Result<Loss, Errno> {
        let mut loss = Loss::default();
        let fate = |inode: &OwnedFd| self.model.fate(survivors, &path(inode));
        let returning = self.names.lost(self.model.names(survivors), |directory, name| {
            loss.names.push(path(directory).join(name));
        })?;

        let is_visible =
            |id, inode: &OwnedFd| returning.contains(&id) || fstat(inode).is_ok_and(|stat| stat.st_nlink > 0);
        self.files.undo(fate, |id, file, undo| {
            let bytes = if is_visible(id, file) { undo.bytes()? } else { 0 };
            loss.files.extend((bytes > 0).then(|| (path(file), bytes)));
            Ok(())
        })?;
        self.attributes.changed(|id, inode| {
            if is_visible(id, inode) && !fate(inode).keeps_inode() {
                loss.attributes.push(path(inode));
            }
        })?;

        loss.files.sort();
        loss.attributes.sort();
        loss.names.sort();
        Ok(loss)
    }

    /// Reverts the backing directory to its durable state, keeping the unsynced changes that `survivors` selects.
    /// Returns the deleted inodes that it has recreated.
    pub(crate) fn restore(
        &self,
        root: &OwnedFd,
        survivors: Survivors,
        path: &dyn Fn(&OwnedFd) -> PathBuf,
    ) -> Result<Vec<Copied>, Errno> {
        let fate = |inode: &OwnedFd| self.model.fate(survivors, &path(inode));
        self.attributes.keep(|inode| fate(inode).keeps_inode())?;
        self.files.undo(fate, |_, _, undo| undo.apply())?;
        // Restore attributes before directory entries, because recreating a deleted file copies the attributes that
        // its inode has at that moment. Restore them again afterwards, because changing entries updates timestamps.
        self.attributes.restore()?;
        let recreated = self.names.restore(root, self.model.names(survivors))?;
        self.attributes.restore()?;
        self.clear();
        Ok(recreated)
    }

    pub(crate) fn clear(&self) {
        self.is_write_interrupted.store(false, Ordering::Release);
        self.names.clear();
        self.attributes.clear();
        self.files.clear();
    }
}

/// The changes that a power loss discards.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// Files whose data changes, and the number of bytes that change, appear or disappear.
    pub files: Vec<(PathBuf, u64)>,
    /// Names that disappear, come back or refer to another file.
    pub names: Vec<PathBuf>,
    /// Files and directories whose owner, permissions or extended attributes change.
    pub attributes: Vec<PathBuf>,
}
