//! Power loss.

use std::ffi::OsStr;

use rustix::fs::{OFlags, syncfs};
use rustix::io::Errno;

use super::{HandleId, Inode, InodeId, OpenError, Result, Volume, data, measure, scan};
use crate::durability::{Loss, Snapshot, Survives, Survivors};
use crate::fault::Aftermath;
use crate::quota::Extents;

/// Why there was no power loss.
#[derive(Debug, thiserror::Error)]
pub enum CrashError {
    /// The mount was made without a record of what is durable.
    #[error("nobody knows what is durable: mount with --power-loss, or build with `.power_loss()`")]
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

    /// The result that [`crash`](Self::crash) would have now.
    pub fn predict_crash(&self, survives: Survives) -> std::result::Result<Loss, CrashError> {
        let _still = self.running.write();
        let record = self.record.as_ref().ok_or(CrashError::NoRecord)?;
        Ok(record.loss(survives.into(), &|inode| self.path_inside(inode).unwrap_or_default())?)
    }

    /// Lose the power: everything is as it was when it was last synced, and all that was open is dead. The
    /// kernel has to forget what it knows of [`Volume::known_inodes`] before and after.
    pub fn crash(&self, survives: Survives) -> std::result::Result<Loss, CrashError> {
        self.crash_with(survives.into())
    }

    pub(crate) fn crash_with(&self, survivors: Survivors) -> std::result::Result<Loss, CrashError> {
        let _still = self.running.write();
        let record = self.record.as_ref().ok_or(CrashError::NoRecord)?;
        let path = |inode: &_| self.path_inside(inode).unwrap_or_default();
        let loss = record.loss(survivors, &path)?;
        let root = self.inode(InodeId::ROOT)?;
        // Restored entries pass through this directory.
        self.before_attributes(&root)?;
        record.restore(&*root.descriptor(&self.backing)?, survivors, &path)?;
        self.restart()?;
        Ok(loss)
    }

    /// Take the disk with its unsynced changes into the empty `directory`. A [reload](Self::reload) must follow.
    pub(crate) fn take_snapshot(&self, directory: &std::path::Path) -> std::io::Result<Snapshot> {
        let _still = self.running.write();
        let record = self.record.as_ref().ok_or_else(|| std::io::Error::other(CrashError::NoRecord))?;
        let root = self.inode(InodeId::ROOT)?.descriptor(&self.backing)?;
        record.take_snapshot(&root, directory, &|inode| self.path_inside(inode).unwrap_or_default())
    }

    /// Let `replace` change the backing directory, whose content then is durable. Open files are dead.
    pub(crate) fn reload(&self, replace: impl FnOnce() -> std::io::Result<()>) -> std::io::Result<()> {
        let _still = self.running.write();
        if let Some(record) = &self.record {
            record.clear();
        }
        replace()?;
        self.restart().map_err(std::io::Error::other)
    }

    /// Make everything durable, as `syncfs(2)` does.
    pub fn sync_all(&self) -> Result<()> {
        if let Some(record) = &self.record {
            let _still = self.running.write();
            record.sync_all();
        }
        if self.is_disposable {
            return Ok(());
        }
        syncfs(data::reopen(&*self.inode(InodeId::ROOT)?.descriptor(&self.backing)?, OFlags::RDONLY)?)
    }

    /// Fail to sync a file.
    pub fn fail_sync(&self, handle: HandleId, aftermath: Aftermath) -> Result<()> {
        let handle = self.handles.get(handle)?;
        let mut charge = handle.inode.account.charge.write();
        match (&self.record, aftermath) {
            (None, _) | (_, Aftermath::Dirty) => {}
            (Some(record), Aftermath::Clean) => record.files.write_off(handle.inode.id)?,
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

    /// Forget everything and read the backing directory again.
    fn restart(&self) -> std::result::Result<(), CrashError> {
        self.handles.clear();
        self.paths.renamed();
        self.backing.restart();
        self.accounts.clear();
        self.limited.clear();
        self.tree.clear();
        let root = self.inode(InodeId::ROOT)?.descriptor(&self.backing)?;
        scan::adopt(&root, &self.backing, &self.tree, &self.accounts, &self.limited, &mut |_| ())
            .map_err(|error| self.scan_failed(error))?;
        let account = self.accounts.get(InodeId::ROOT).ok_or(Errno::NOENT)?;
        self.inodes.clear(&self.backing, account)?;
        Ok(())
    }

    /// No sync makes the last change of a name durable.
    pub fn never_sync_name(&self, directory: InodeId, name: &OsStr) {
        if let Some(record) = &self.record {
            record.names.lose(directory, name);
        }
    }

    /// Take down what is durable before bytes of a file change.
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

    /// Take down what is durable before a file becomes `size` long.
    pub(super) fn before_resize(&self, inode: &Inode, extents: &Extents, size: u64) -> Result<()> {
        self.before_change(inode, extents, size, u64::MAX)?;
        if let Some(record) = &self.record {
            record.files.resize(inode.id, size);
        }
        Ok(())
    }

    /// Take down what is durable before attributes change, as those of a file do with its data, and those of
    /// a directory with its names.
    pub(super) fn before_attributes(&self, inode: &Inode) -> Result<()> {
        let Some(record) = &self.record else { return Ok(()) };
        record.attributes.change(inode.id, || inode.descriptor(&self.backing))
    }
}
