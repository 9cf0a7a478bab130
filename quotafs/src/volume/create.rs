//! Making files, directories, links and special files.

use std::ffi::{OsStr, OsString};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;

use rustix::fs::{
    AtFlags, CWD, FileType, Gid, Mode, OFlags, Stat, Uid, chmod, chownat, fstat, linkat, mkdirat, mknodat,
    openat, symlinkat, unlinkat,
};
use rustix::io::Errno;

use super::account::Account;
use super::handles::Handle;
use super::inode::{by_descriptor, open_path};
use super::{Attributes, Entry, HandleId, Inode, InodeId, Result, Volume, umask};
use crate::durability::{Before, Pin};
use crate::quota::Extents;

/// The owner of a new inode.
#[derive(Debug, Clone, Copy, Default)]
pub struct Owner {
    /// The user ID.
    pub uid: u32,
    /// The group ID. Ignored if the parent directory is setgid.
    pub gid: u32,
    /// The caller's umask.
    pub umask: u32,
}

/// The kind of inode for [`Volume::make`] to create. To create and open a regular file in one call, use
/// [`Volume::create`].
#[derive(Debug, Clone)]
pub enum New {
    /// A directory with these permissions.
    Directory(u32),
    /// A regular file, FIFO, socket or device. The fields are the `mode` and `dev` arguments of `mknod(2)`.
    Node(u32, u64),
    /// A symbolic link to this target.
    Symlink(PathBuf),
}

impl Volume {
    /// Creates a directory, node or symbolic link without opening it.
    pub fn make(&self, parent: InodeId, name: &OsStr, new: &New, owner: Owner) -> Result<Entry> {
        let parent = self.inode(parent)?;
        let directory = parent.descriptor(&self.backing)?;
        self.before_attributes(&parent)?;

        self.charge_inode(&parent, || {
            umask::with(owner.umask, || match new {
                New::Directory(mode) => mkdirat(&*directory, name, Mode::from_raw_mode(*mode)),
                New::Node(mode, device) => {
                    let kind = FileType::from_raw_mode(*mode);
                    mknodat(&*directory, name, kind, Mode::from_raw_mode(*mode), *device)
                }
                New::Symlink(target) => symlinkat(target, &*directory, name),
            })?;
            let made = open_path(&directory, name).and_then(|made| {
                let stat = self.set_owner(owner, &directory, &made)?;
                Ok((Arc::new(made), stat))
            });
            let (made, stat) = made.inspect_err(|_| undo_create(&directory, name, new))?;
            let id = self.backing.id(&stat);
            let account = Account::new(parent.account.quota(), Extents::default());
            let account = self.accounts.insert(id, account);
            self.record_new_entry(&parent, &directory, name, id);
            Ok(self.remember(&parent, name, Some(&made), &stat, account))
        })
    }

    /// Create a file and open it.
    pub fn create(
        &self,
        parent: InodeId,
        name: &OsStr,
        mode: u32,
        flags: i32,
        owner: Owner,
    ) -> Result<(Entry, HandleId)> {
        let parent = self.inode(parent)?;
        let directory = parent.descriptor(&self.backing)?;
        self.before_attributes(&parent)?;
        self.charge_inode(&parent, || {
            let kept = super::data::open_flags(flags) | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW;
            let create = || openat(&*directory, name, kept, Mode::from_raw_mode(mode));
            let file = umask::with(owner.umask, create)?;
            let stat = self.set_owner(owner, &directory, &file);
            let stat = stat.inspect_err(|_| undo_create(&directory, name, &New::Node(mode, 0)))?;
            self.record_new_entry(&parent, &directory, name, self.backing.id(&stat));
            Ok(self.register_new_file(&parent, Some(name), None, (file, flags), &stat))
        })
    }

    /// Create and open a file that has no name (`O_TMPFILE`).
    pub fn create_unnamed(
        &self,
        parent: InodeId,
        mode: u32,
        flags: i32,
        owner: Owner,
    ) -> Result<(Entry, HandleId)> {
        let parent = self.inode(parent)?;
        let directory = parent.descriptor(&self.backing)?;
        self.before_attributes(&parent)?;
        self.charge_inode(&parent, || {
            let exclusive = OFlags::from_bits_retain(flags as u32) & OFlags::EXCL;
            let kept = super::data::open_flags(flags) | OFlags::TMPFILE | exclusive;
            let file =
                umask::with(owner.umask, || openat(&*directory, ".", kept, Mode::from_raw_mode(mode)))?;
            let stat = self.set_owner(owner, &directory, &file)?;
            let held = Arc::new(super::data::reopen(&file, OFlags::PATH)?);
            Ok(self.register_new_file(&parent, None, Some(&held), (file, flags), &stat))
        })
    }

    /// Registers a new file's account, lookup count and open handle.
    fn register_new_file(
        &self,
        parent: &Arc<Inode>,
        name: Option<&OsStr>,
        held: Option<&Arc<OwnedFd>>,
        (file, flags): (OwnedFd, i32),
        stat: &Stat,
    ) -> (Entry, HandleId) {
        let id = self.backing.id(stat);
        let account = self.accounts.insert(id, Account::new(parent.account.quota(), Extents::default()));
        self.accounts.opened(id, &account);
        if name.is_none() {
            self.accounts.unlink(id, &account, &self.tree);
        }
        let attributes = Attributes::new(&self.backing, id, stat, &account);
        let known = (id, FileType::RegularFile, account);
        let inode = self.inodes.remember(&self.backing, known, held, name.map(|name| (parent, name)));
        let synchronous = super::data::synchronous(flags);
        (Entry { attributes }, self.handles.insert(Handle { inode, file, synchronous }))
    }

    /// Creates a hard link.
    pub fn link(&self, id: InodeId, parent: InodeId, name: &OsStr) -> Result<Entry> {
        let inode = self.inode(id)?;
        let parent = self.inode(parent)?;
        if inode.account.quota() != parent.account.quota() {
            return Err(Errno::XDEV);
        }
        let found = inode.descriptor(&self.backing)?;
        let directory = parent.descriptor(&self.backing)?;
        self.before_attributes(&parent)?;
        linkat(CWD, by_descriptor(&found), &*directory, name, AtFlags::SYMLINK_FOLLOW)?;
        self.accounts.link(id, &inode.account);
        self.record_new_entry(&parent, &directory, name, id);
        let stat = fstat(&*found)?;
        Ok(self.remember(&parent, name, Some(&found), &stat, inode.account.clone()))
    }

    /// Records a new entry, which is not durable until its directory is synced.
    fn record_new_entry(&self, parent: &Inode, directory: &Arc<OwnedFd>, name: &OsStr, made: InodeId) {
        if let Some(record) = &self.record {
            let before = Before { directory: Pin::new(directory.clone()), previous: None };
            record.names.change(parent.id, name, before, Some(made));
        }
    }

    /// Charges an inode to `parent`'s quota, and releases it if `make` fails.
    fn charge_inode<T>(&self, parent: &Arc<Inode>, make: impl FnOnce() -> Result<T>) -> Result<T> {
        let quota = parent.account.quota();
        if !self.charge_or_await_releases(quota, 0, 1, false) {
            self.tree.charge_inode(quota)?;
        }
        make().inspect_err(|_| self.tree.release_inode(quota))
    }

    /// Changes the owner of a new inode to the calling user. This is needed when quotafs runs as root, because the
    /// backing filesystem then creates the inode as owned by root.
    fn set_owner(&self, owner: Owner, directory: &OwnedFd, made: &OwnedFd) -> Result<Stat> {
        let stat = fstat(made)?;
        if !self.is_root || (stat.st_uid, stat.st_gid) == (owner.uid, owner.gid) {
            return Ok(stat);
        }
        let inherits_group = Mode::from_raw_mode(fstat(directory)?.st_mode).contains(Mode::SGID);
        let uid = (stat.st_uid != owner.uid).then(|| Uid::from_raw(owner.uid));
        let gid = (stat.st_gid != owner.gid && !inherits_group).then(|| Gid::from_raw(owner.gid));
        if uid.is_none() && gid.is_none() {
            return Ok(stat);
        }
        chownat(made, OsString::new(), uid, gid, AtFlags::EMPTY_PATH)?;
        let mode = Mode::from_raw_mode(stat.st_mode);
        if mode.intersects(Mode::SUID | Mode::SGID)
            && FileType::from_raw_mode(stat.st_mode) != FileType::Symlink
        {
            chmod(by_descriptor(made), mode)?;
        }
        fstat(made)
    }
}

/// Removes a just-created entry after a later step failed, for example with `EMFILE`. Otherwise it would exist
/// without counting against the quota.
fn undo_create(directory: &OwnedFd, name: &OsStr, made: &New) {
    let flags = if matches!(made, New::Directory(_)) { AtFlags::REMOVEDIR } else { AtFlags::empty() };
    if let Err(errno) = unlinkat(directory, name, flags) {
        tracing::warn!(%errno, name = %name.display(), "cannot remove a partly created entry");
    }
}
