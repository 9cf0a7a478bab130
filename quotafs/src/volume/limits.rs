//! Quotas of directories in the mount.
//!
//! A directory with limits behaves like a separate disk: its content is charged to it and to all enclosing
//! quotas, `statfs(2)` inside it reports its space, and renames and links across its boundary fail with
//! `EXDEV`, as between XFS projects. Its limits are stored in an extended attribute of the backing directory,
//! so they survive restarts and renames.

use std::collections::{BTreeMap, HashMap};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use rustix::buffer::spare_capacity;
use rustix::fs::{
    Mode, OFlags, ResolveFlags, XattrFlags, fgetxattr, fremovexattr, fsetxattr, fstat, openat2,
};
use rustix::io::Errno;

use super::scan::{Found, WalkError, walk};
use super::{InodeId, Volume};
use crate::quota::{BLOCK_BYTES, Limits, LimitsError, QuotaId, Tree};

/// The extended attribute that stores a directory's limits, as JSON.
pub(crate) const LIMITS_ATTRIBUTE: &str = "user.quotafs.limits";

/// Why limits could not be set.
#[derive(Debug, thiserror::Error)]
pub enum LimitError {
    /// The limits themselves are wrong.
    #[error(transparent)]
    Limits(#[from] LimitsError),
    /// There is no such directory in the mount.
    #[error("{path} is not a directory in the mount: {errno}", path = path.display())]
    NoDirectory {
        /// The rejected path.
        path: PathBuf,
        /// The underlying error.
        errno: Errno,
    },
    /// A file in the directory has a hard link outside it, so its quota would be ambiguous.
    #[error("{path} has hard links outside of the directory: remove them, or set the quota on a directory above", path = path.display())]
    Shared {
        /// The path of one of the file's hard links.
        path: PathBuf,
    },
    /// The backing filesystem failed.
    #[error("cannot keep the limits of {path}: {errno}", path = path.display())]
    Backing {
        /// The path at which the error occurred.
        path: PathBuf,
        /// The underlying error.
        errno: Errno,
    },
}

impl From<WalkError> for LimitError {
    fn from(error: WalkError) -> Self {
        Self::Backing { path: error.path, errno: error.errno }
    }
}

/// The directories that have limits.
#[derive(Debug, Default)]
pub(super) struct DirectoryQuotas {
    directories: Mutex<BTreeMap<InodeId, (QuotaId, Arc<OwnedFd>)>>,
}

impl DirectoryQuotas {
    pub(super) fn add(&self, id: InodeId, quota: QuotaId, directory: OwnedFd) {
        self.directories.lock().insert(id, (quota, Arc::new(directory)));
    }

    /// Removes a directory from the list, and returns its quota.
    pub(super) fn remove(&self, id: InodeId) -> Option<QuotaId> {
        self.directories.lock().remove(&id).map(|(quota, _)| quota)
    }

    pub(super) fn clear(&self) {
        self.directories.lock().clear();
    }

    fn quota(&self, id: InodeId) -> Option<QuotaId> {
        self.directories.lock().get(&id).map(|(quota, _)| *quota)
    }

    pub(super) fn all(&self) -> Vec<(InodeId, QuotaId, Arc<OwnedFd>)> {
        let directories = self.directories.lock();
        directories.iter().map(|(id, (quota, directory))| (*id, *quota, directory.clone())).collect()
    }
}

/// Reads the limits stored in a directory's extended attribute.
pub(super) fn stored(found: &Found<'_>) -> Result<Option<Limits>, Errno> {
    if !found.is_directory() {
        return Ok(None);
    }
    let mut value = Vec::with_capacity(1 << 10);
    match fgetxattr(found.open(OFlags::RDONLY)?, LIMITS_ATTRIBUTE, spare_capacity(&mut value)) {
        Ok(_) => {}
        Err(Errno::NODATA | Errno::OPNOTSUPP) => return Ok(None),
        Err(errno) => return Err(errno),
    }
    let limits = serde_json::from_slice(&value);
    if let Err(error) = &limits {
        tracing::warn!(path = %found.path.display(), %error, "ignoring limits that cannot be read");
    }
    Ok(limits.ok())
}

fn leaves_less_space(new: Limits, old: Limits) -> bool {
    new.bytes.unwrap_or(u64::MAX) < old.bytes.unwrap_or(u64::MAX)
}

impl Volume {
    /// The mount's own limits.
    pub fn limits(&self) -> Limits {
        self.tree.limits(Tree::ROOT)
    }

    /// Changes the mount's limits, effective from the next call.
    pub fn set_limits(&self, limits: Limits) -> Result<(), LimitsError> {
        limits.check()?;
        if leaves_less_space(limits, self.limits()) {
            self.write_back_all_mapped();
        }
        self.give_space_back(limits);
        Ok(())
    }

    /// Makes the disk full by lowering the mount's quota to the current usage, even if that is zero. It may be called
    /// during a request, when mappings cannot be written back first, so their writeback is not refused afterwards.
    pub(crate) fn leave_no_space(&self) {
        let bytes = Some(self.tree.space(Tree::ROOT).used_bytes);
        self.tree.set_limits(Tree::ROOT, Limits { bytes, reserved_bytes: 0, ..self.limits() });
        self.is_filled.store(true, Ordering::Release);
    }

    /// Ends [`leave_no_space`](Self::leave_no_space) with limits that are known to be valid.
    pub(crate) fn give_space_back(&self, limits: Limits) {
        self.tree.set_limits(Tree::ROOT, limits);
        self.is_filled.store(false, Ordering::Release);
    }

    /// The limits of a directory, given by its path in the mount.
    pub fn directory_limits(&self, path: &Path) -> Result<Option<Limits>, LimitError> {
        let id =
            self.backing.id(&fstat(self.open_limited(path)?).map_err(|errno| no_directory(path, errno))?);
        Ok(self.directory_quotas.quota(id).map(|quota| self.tree.limits(quota)))
    }

    /// Sets or removes a directory's limits. Waits for the calls in progress.
    pub fn set_directory_limits(&self, path: &Path, limits: Option<Limits>) -> Result<(), LimitError> {
        limits.as_ref().map_or(Ok(()), Limits::check)?;
        let directory = self.open_limited(path)?;
        if let Some(limits) = limits
            && leaves_less_space(limits, self.directory_limits(path)?.unwrap_or_default())
        {
            self.write_back_all_mapped();
        }
        let _quiesced = self.running.write();
        let failed = |errno| LimitError::Backing { path: path.to_owned(), errno };
        let id = self.backing.id(&fstat(&directory).map_err(failed)?);
        let quota = self.directory_quotas.quota(id);

        let Some(limits) = limits else {
            match fremovexattr(&directory, LIMITS_ATTRIBUTE) {
                Ok(()) | Err(Errno::NODATA) => {}
                Err(errno) => return Err(failed(errno)),
            }
            self.merge_into_parent(id);
            return Ok(());
        };

        let value = serde_json::to_vec(&limits).map_err(|_| failed(Errno::INVAL))?;
        let store = || fsetxattr(&directory, LIMITS_ATTRIBUTE, &value, XattrFlags::empty()).map_err(failed);
        match quota {
            Some(quota) => {
                store()?;
                self.tree.set_limits(quota, limits);
            }
            None => self.split_from_parent(id, path, limits, store)?,
        }
        Ok(())
    }

    fn open_limited(&self, path: &Path) -> Result<OwnedFd, LimitError> {
        let root = self.inode(InodeId::ROOT).and_then(|root| root.descriptor(&self.backing));
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_MAGICLINKS;
        root.and_then(|root| openat2(&*root, path, flags, Mode::empty(), resolve))
            .map_err(|errno| no_directory(path, errno))
    }

    /// Move a directory's usage from its parent quota to its own.
    fn split_from_parent(
        &self,
        id: InodeId,
        path: &Path,
        limits: Limits,
        store: impl FnOnce() -> Result<(), LimitError>,
    ) -> Result<(), LimitError> {
        let above = self.accounts.get(id).ok_or_else(|| no_directory(path, Errno::NOENT))?.quota();
        let mut names: HashMap<InodeId, (u64, u64, PathBuf)> = HashMap::new();
        let directory = self.open_limited(path)?;
        walk(&directory, &self.backing, (), &mut |found, ()| {
            let links = if found.is_directory() { 1 } else { found.stat.st_nlink };
            names.entry(found.id).or_insert_with(|| (0, links, path.join(found.path))).0 += 1;
            Ok(())
        })?;
        if let Some((_, _, path)) = names.values().find(|(names, links, _)| names < links) {
            return Err(LimitError::Shared { path: path.clone() });
        }

        store()?;
        let accounts = names.keys().filter_map(|id| self.accounts.get(*id));
        let accounts: Vec<_> = accounts.filter(|account| account.quota() == above).collect();
        let mut nested = self.directory_quotas.all();
        nested
            .retain(|(below, other, _)| names.contains_key(below) && self.tree.above(*other) == Some(above));

        let mut blocks = accounts.iter().map(|account| account.charge.read().extents.blocks()).sum();
        let mut inodes = accounts.len() as u64;
        // Take a nested quota's usage from the tree, because the walk misses its deleted files that are still open.
        for (_, other, _) in &nested {
            let space = self.tree.space(*other);
            blocks += space.used_bytes / BLOCK_BYTES;
            inodes += space.used_inodes;
        }

        let quota = self.tree.add(above, limits, blocks, inodes);
        for (_, other, _) in nested {
            self.tree.set_above(other, quota);
        }
        for account in accounts {
            account.charge.write().quota = quota;
        }
        self.directory_quotas.add(id, quota, directory);
        Ok(())
    }

    /// Merge a directory's own quota into its parent.
    fn merge_into_parent(&self, id: InodeId) {
        let Some(quota) = self.directory_quotas.remove(id) else { return };
        let Some(above) = self.tree.remove(quota) else { return };
        for (_, account) in self.accounts.all() {
            let mut charge = account.charge.write();
            if charge.quota == quota {
                charge.quota = above;
            }
        }
    }
}

fn no_directory(path: &Path, errno: Errno) -> LimitError {
    LimitError::NoDirectory { path: path.to_owned(), errno }
}
