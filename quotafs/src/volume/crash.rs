//! Simulates a power loss on a volume by discarding unsynced changes.

use std::ffi::OsStr;

use rustix::fs::{OFlags, syncfs};
use rustix::io::Errno;

use super::{HandleId, Inode, InodeId, Numbers, OpenError, Result, Volume, data, measure, scan};
use crate::durability::{Loss, Snapshot, Survives, Survivors};
use crate::fault::Aftermath;
use crate::quota::Extents;

/// A failure to simulate a power loss.
#[derive(Debug, thiserror::Error)]
pub enum CrashError {
    /// Durability tracking is off.
    #[error("durability tracking is off: mount with --power-loss, or build with `.power_loss()`")]
    NoRecord,
    /// The backing filesystem failed while the durable state was put back.
    #[error("cannot restore the durable state: {0}")]
    Restore(#[from] Errno),
    /// The backing directory could not be read again.
    #[error(transparent)]
    Open(#[from] OpenError),
}

impl Volume {
    /// The changes that a power loss would discard now, if nothing unsynced survived.
    pub fn unsynced(&self) -> std::result::Result<Loss, CrashError> {
        self.predict_crash(Survives::Nothing)
    }

    /// Returns the changes that [`crash`](Self::crash) would discard if it were called now, without discarding them.
    pub fn predict_crash(&self, survives: Survives) -> std::result::Result<Loss, CrashError> {
        let _quiesced = self.running.write();
        let record = self.record.as_ref().ok_or(CrashError::NoRecord)?;
        Ok(record.loss(survives.into(), &|inode| self.path_inside(inode).unwrap_or_default())?)
    }

    /// Simulates a power loss: discards unsynced changes and invalidates all open handles. The caller must
    /// get [`Volume::known_inodes`] beforehand, and invalidate them in the kernel's cache afterwards.
    pub fn crash(&self, survives: Survives) -> std::result::Result<Loss, CrashError> {
        self.crash_with(survives.into())
    }

    pub(crate) fn crash_with(&self, survivors: Survivors) -> std::result::Result<Loss, CrashError> {
        let _quiesced = self.running.write();
        let record = self.record.as_ref().ok_or(CrashError::NoRecord)?;
        let path = |inode: &_| self.path_inside(inode).unwrap_or_default();
        let loss = record.loss(survivors, &path)?;
        let root = self.inode(InodeId::ROOT)?;
        // Save the root directory's attributes, so that `restore` puts them back at the end. `restore` creates a
        // temporary directory in the root, which would otherwise leave the root's timestamps changed.
        self.before_attributes(&root)?;
        let recreated = record.restore(&*root.descriptor(&self.backing)?, survivors, &path)?;
        self.backing.numbers.write().replace_originals(&recreated);
        self.restart()?;
        Ok(loss)
    }

    /// Snapshots the disk and its unsynced changes into the empty `directory`. This consumes the record of unsynced
    /// changes, so the caller must call [`reload`](Self::reload) before using the volume again.
    pub(crate) fn take_snapshot(&self, directory: &std::path::Path) -> std::io::Result<Snapshot> {
        let _quiesced = self.running.write();
        let record = self.record.as_ref().ok_or_else(|| std::io::Error::other(CrashError::NoRecord))?;
        let root = self.inode(InodeId::ROOT)?.descriptor(&self.backing)?;
        record.take_snapshot(&root, directory, &|inode| self.path_inside(inode).unwrap_or_default())
    }

    /// Leaves the synchronous write in progress unsynced, for the snapshot that follows.
    pub(crate) fn interrupt_write(&self) {
        if let Some(record) = &self.record {
            record.interrupt_write();
        }
    }

    /// The inode numbers that the mount reports.
    pub(crate) fn numbers(&self) -> Numbers {
        self.backing.numbers.read().clone()
    }

    /// Lets `replace` change the backing directory and give its inode numbers, and treats the result as durable.
    /// Invalidates open files.
    pub(crate) fn reload(&self, replace: impl FnOnce() -> std::io::Result<Numbers>) -> std::io::Result<()> {
        let _quiesced = self.running.write();
        if let Some(record) = &self.record {
            record.clear();
        }
        *self.backing.numbers.write() = replace()?;
        self.restart().map_err(std::io::Error::other)
    }

    /// Make everything durable, as `syncfs(2)` does.
    pub fn sync_all(&self) -> Result<()> {
        if let Some(record) = &self.record {
            let _quiesced = self.running.write();
            record.sync_all();
        }
        if self.is_disposable {
            return Ok(());
        }
        syncfs(data::reopen(&*self.inode(InodeId::ROOT)?.descriptor(&self.backing)?, OFlags::RDONLY)?)
    }

    /// Simulates a failed sync: applies `aftermath` to the unsynced data and returns `EIO`.
    pub fn fail_sync(&self, handle: HandleId, aftermath: Aftermath) -> Result<()> {
        let handle = self.handles.get(handle)?;
        let mut charge = handle.inode.account.charge.write();
        match (&self.record, aftermath) {
            (None, _) | (_, Aftermath::Dirty) => {}
            (Some(record), Aftermath::Clean) => record.files.mark_clean(handle.inode.id)?,
            (Some(record), Aftermath::Dropped) => {
                record.files.drop_unsynced(handle.inode.id)?;
                let file = data::reopen(&*handle.inode.descriptor(&self.backing)?, OFlags::RDONLY)?;
                let extents = measure::extents(file)?;
                self.tree.release_blocks(charge.quota, charge.extents.blocks());
                self.tree.adopt(charge.quota, extents.blocks(), 0);
                charge.extents = extents;
            }
        }
        Err(Errno::IO)
    }

    /// Drops all in-memory state and rescans the backing directory.
    fn restart(&self) -> std::result::Result<(), CrashError> {
        self.handles.clear();
        self.mapped.clear();
        self.paths.renamed();
        self.backing.restart();
        self.accounts.clear();
        self.directory_quotas.clear();
        self.tree.clear();
        let root = self.inode(InodeId::ROOT)?.descriptor(&self.backing)?;
        scan::adopt(&root, &self.backing, &self.tree, &self.accounts, &self.directory_quotas, &mut |_| ())
            .map_err(|error| self.scan_failed(error))?;
        let account = self.accounts.get(InodeId::ROOT).ok_or(Errno::NOENT)?;
        self.inodes.clear(&self.backing, account)?;
        Ok(())
    }

    /// Prevents any sync from making a directory entry's last change durable.
    pub fn never_sync_name(&self, directory: InodeId, name: &OsStr) {
        if let Some(record) = &self.record {
            record.names.lose(directory, name);
        }
    }

    /// Saves a byte range's last synced content before it is modified, so that a simulated power loss can restore it.
    pub(super) fn before_change(
        &self,
        inode: &Inode,
        extents: &Extents,
        offset: u64,
        length: u64,
    ) -> Result<()> {
        let bytes = offset..offset.saturating_add(length);
        let open = || data::reopen_as_owner(&*inode.descriptor(&self.backing)?, OFlags::RDWR);
        if let Some(past) = self.past.files() {
            past.change(inode.id, extents, bytes.clone(), open)?;
        }
        let Some(record) = &self.record else { return Ok(()) };
        self.before_attributes(inode)?;
        record.files.change(inode.id, extents, bytes, open)
    }

    /// Saves an inode's durable attributes before they change. Writes and directory changes need this too,
    /// because they update timestamps.
    pub(super) fn before_attributes(&self, inode: &Inode) -> Result<()> {
        let Some(record) = &self.record else { return Ok(()) };
        record.attributes.change(inode.id, || inode.descriptor(&self.backing))
    }
}
