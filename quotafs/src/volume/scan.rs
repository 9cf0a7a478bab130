//! Walking the backing directory.

use std::ffi::{OsStr, OsString};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{AtFlags, FileType, Mode, OFlags, RawDir, Stat, fstat, openat, statat};
use rustix::io::Errno;

use super::account::{Account, Accounts};
use super::inode::Backing;
use super::{InodeId, limits, measure, xfs};
use crate::quota::{Extents, QuotaId, Tree};

/// A directory entry found while walking the backing directory.
pub(super) struct Found<'a> {
    pub(super) id: InodeId,
    pub(super) stat: &'a Stat,
    pub(super) path: &'a Path,
    directory: &'a OwnedFd,
    name: &'a OsStr,
}

impl Found<'_> {
    pub(super) fn is_directory(&self) -> bool {
        FileType::from_raw_mode(self.stat.st_mode) == FileType::Directory
    }

    /// The allocated extents.
    pub(super) fn extents(&self) -> Result<Extents, Errno> {
        if FileType::from_raw_mode(self.stat.st_mode) != FileType::RegularFile || self.stat.st_blocks == 0 {
            return Ok(Extents::default());
        }
        measure::extents(match self.open(OFlags::RDONLY) {
            Err(Errno::ACCESS) => super::reopen_as_owner(&self.open(OFlags::PATH)?, OFlags::RDONLY)?,
            opened => opened?,
        })
    }

    /// Opens the entry without following symbolic links.
    pub(super) fn open(&self, flags: OFlags) -> Result<OwnedFd, Errno> {
        let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        openat(self.directory, self.name, flags, Mode::empty())
    }
}

/// An error from walking a directory tree, with the path at which it occurred.
#[derive(Debug)]
pub(super) struct WalkError {
    pub(super) path: PathBuf,
    pub(super) errno: Errno,
}

/// Visits a directory and every entry below it. The value that `visit` returns for a directory becomes the
/// context for that directory's entries.
pub(super) fn walk<C: Copy>(
    root: &OwnedFd,
    backing: &Backing,
    context: C,
    visit: &mut dyn FnMut(&Found<'_>, C) -> Result<C, Errno>,
) -> Result<(), WalkError> {
    let at = |path: &Path| {
        let path = path.to_owned();
        move |errno| WalkError { path, errno }
    };

    let stat = fstat(root).map_err(at(Path::new("")))?;
    let here = OsStr::new(".");
    let nowhere = PathBuf::new();
    let found = Found { id: backing.id(&stat), stat: &stat, path: &nowhere, directory: root, name: here };
    let context = visit(&found, context).map_err(at(&nowhere))?;

    let root = Arc::new(openat(root, ".", READ_DIRECTORY, Mode::empty()).map_err(at(&nowhere))?);
    let mut pending: Vec<(Arc<OwnedFd>, OsString, PathBuf, C)> =
        vec![(root, here.to_owned(), nowhere, context)];
    while let Some((parent, name, path, context)) = pending.pop() {
        let directory = match openat(&*parent, &name, READ_DIRECTORY | OFlags::NOFOLLOW, Mode::empty()) {
            Err(Errno::NOENT) => continue,
            directory => Arc::new(directory.map_err(at(&path))?),
        };
        let mut buffer = Vec::with_capacity(32 << 10);
        let mut entries = RawDir::new(&*directory, buffer.spare_capacity_mut());
        while let Some(entry) = entries.next() {
            let entry = entry.map_err(at(&path))?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            if name == "." || name == ".." {
                continue;
            }
            let path = path.join(name);
            let stat = match statat(&*directory, name, AtFlags::SYMLINK_NOFOLLOW) {
                Err(Errno::NOENT) => continue,
                stat => stat.map_err(at(&path))?,
            };
            let found =
                Found { id: backing.id(&stat), stat: &stat, path: &path, directory: &directory, name };
            let context = visit(&found, context).map_err(at(&path))?;
            if found.is_directory() {
                pending.push((directory.clone(), name.to_owned(), path, context));
            }
        }
    }
    Ok(())
}

const READ_DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// Scans the backing directory, charging each existing inode to its quota once and loading the stored directory
/// quotas.
pub(super) fn adopt(
    root: &OwnedFd,
    backing: &Backing,
    tree: &Tree,
    accounts: &Accounts,
    directory_quotas: &limits::DirectoryQuotas,
    progress: &mut dyn FnMut(u64),
) -> Result<(), WalkError> {
    let mut inodes = 0;
    let is_xfs = xfs::is_xfs(root).unwrap_or_default();
    walk(root, backing, Tree::ROOT, &mut |found, above: QuotaId| {
        if accounts.get(found.id).is_some() {
            return Ok(above);
        }

        let quota = match limits::stored(found)? {
            Some(limits) if found.id != InodeId::ROOT => {
                let quota = tree.add(above, limits, 0, 0);
                directory_quotas.add(found.id, quota, found.open(OFlags::PATH)?);
                quota
            }
            _ => above,
        };

        if is_xfs
            && found.is_directory()
            && let Err(errno) = xfs::allocate_exactly(found.open(OFlags::RDONLY)?)
        {
            let path = found.path.display();
            tracing::warn!(%path, %errno, "XFS may allocate more for files in here than is charged for");
        }

        let extents = found.extents()?;
        tree.adopt(quota, extents.blocks(), 1);
        accounts.insert(found.id, Account::new(quota, extents));
        inodes += 1;
        progress(inodes);
        Ok(quota)
    })
}
