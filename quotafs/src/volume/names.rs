//! `unlink`, `rmdir` and `rename`.

use std::ffi::OsStr;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use rustix::fs::{AtFlags, FileType, RenameFlags, Stat, renameat_with, statat, unlinkat};
use rustix::io::Errno;

use super::inode::open_path;
use super::{Inode, InodeId, Result, Volume};
use crate::durability::{Before, Pin, PreviousInode};

/// The inode that a directory entry referred to before an unlink or rename.
struct Named {
    stat: Stat,
    id: InodeId,
    inode: Option<Arc<Inode>>,
    /// An open descriptor that keeps the inode number from being reused until the inode's space has been returned to
    /// its quota.
    held: Arc<OwnedFd>,
}

impl From<Named> for PreviousInode {
    fn from(named: Named) -> Self {
        Self { id: named.id, inode: Pin::new(named.held) }
    }
}

impl Volume {
    /// Removes a directory entry, like `unlink(2)`.
    pub fn unlink(&self, parent: InodeId, name: &OsStr) -> Result<()> {
        self.remove(parent, name, AtFlags::empty())
    }

    /// Remove an empty directory.
    pub fn rmdir(&self, parent: InodeId, name: &OsStr) -> Result<()> {
        self.remove(parent, name, AtFlags::REMOVEDIR)
    }

    fn remove(&self, parent: InodeId, name: &OsStr, flags: AtFlags) -> Result<()> {
        let parent = self.inode(parent)?;
        let directory = parent.descriptor(&self.backing)?;
        let named = self.named(&directory, name)?;
        self.before_attributes(&parent)?;
        let mut location = named.inode.as_ref().map(|inode| inode.hold(&self.backing)).transpose()?;
        unlinkat(&*directory, name, flags)?;
        if let Some(location) = &mut location {
            location.unnamed(&parent, name);
        }
        drop(location);
        self.after_unlink(&named);
        if let Some(record) = &self.record {
            let before = Before { directory: Pin::new(directory), previous: Some(named.into()) };
            record.names.change(parent.id, name, before, None);
            record.prune_deleted(|id| self.accounts.get(id).is_some());
        }
        Ok(())
    }

    /// Renames an entry, replacing the target or, with `EXCHANGE`, swapping the two.
    pub fn rename(&self, from: (InodeId, &OsStr), to: (InodeId, &OsStr), flags: RenameFlags) -> Result<()> {
        if flags.contains(RenameFlags::WHITEOUT) {
            return Err(Errno::INVAL);
        }

        let source = self.inode(from.0)?;
        let target = self.inode(to.0)?;
        if source.account.quota() != target.account.quota() {
            return Err(Errno::XDEV);
        }

        let source_directory = source.descriptor(&self.backing)?;
        let target_directory = target.descriptor(&self.backing)?;
        let moved = self.named(&source_directory, from.1)?;
        let replaced = match self.named(&target_directory, to.1) {
            Err(Errno::NOENT) => None,
            replaced => Some(replaced?),
        };
        if replaced.as_ref().is_some_and(|replaced| replaced.id == moved.id) {
            // Both names are hard links to the same inode, so rename(2) does nothing and the quota usage needs no
            // update.
            return renameat_with(&*source_directory, from.1, &*target_directory, to.1, flags);
        }

        self.before_attributes(&source)?;
        self.before_attributes(&target)?;
        {
            let mut inodes: Vec<_> = [Some(&moved), replaced.as_ref()].into_iter().flatten().collect();
            inodes.sort_by_key(|named| named.id);
            let inodes = inodes.into_iter().filter_map(|named| Some((named.id, named.inode.as_ref()?)));
            let mut locations = Vec::with_capacity(2);
            for (id, inode) in inodes {
                locations.push((id, inode.hold(&self.backing)?));
            }
            renameat_with(&*source_directory, from.1, &*target_directory, to.1, flags)?;
            for (id, location) in &mut locations {
                if *id == moved.id {
                    location.named(&target, to.1);
                } else if flags.contains(RenameFlags::EXCHANGE) {
                    location.named(&source, from.1);
                } else {
                    location.unnamed(&target, to.1);
                }
            }
        }

        self.paths.renamed();
        if let Some(replaced) = replaced.as_ref().filter(|_| !flags.contains(RenameFlags::EXCHANGE)) {
            self.after_unlink(replaced);
        }

        if let Some(record) = &self.record {
            let before = |directory, named: Option<Named>| Before {
                directory: Pin::new(directory),
                previous: named.map(PreviousInode::from),
            };
            let exchanged = replaced.as_ref().filter(|_| flags.contains(RenameFlags::EXCHANGE));
            if replaced.is_some() && exchanged.is_none() {
                record.replaced_with(moved.id);
            }
            let from_now = exchanged.map(|named| named.id);
            let to_now = Some(moved.id);
            record.names.rename(
                ((source.id, from.1.to_owned()), before(source_directory, Some(moved)), from_now),
                ((target.id, to.1.to_owned()), before(target_directory, replaced), to_now),
            );
            record.prune_deleted(|id| self.accounts.get(id).is_some());
        }
        Ok(())
    }

    fn named(&self, directory: &OwnedFd, name: &OsStr) -> Result<Named> {
        let stat = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let id = self.backing.id(&stat);
        let inode = self.inode(id).ok();
        let held = match &inode {
            Some(inode) => inode.descriptor(&self.backing)?,
            None => Arc::new(open_path(directory, name)?),
        };
        Ok(Named { stat, id, inode, held })
    }

    fn after_unlink(&self, named: &Named) {
        let is_directory = FileType::from_raw_mode(named.stat.st_mode) == FileType::Directory;
        if !is_directory && named.stat.st_nlink > 1 {
            // The inode has other hard links, so it stays allocated. Only drop its cached path, which may be the link
            // that was just removed.
            self.paths.forget(named.id);
            return;
        }
        if let Some(account) = self.accounts.get(named.id) {
            self.accounts.unlink(named.id, &account, &self.tree);
        }
        if is_directory && let Some(quota) = self.directory_quotas.remove(named.id) {
            self.tree.unlink(quota);
        }
    }
}
