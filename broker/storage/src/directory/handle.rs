//! Tells what has become of a directory since it was opened.

use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Mode, OFlags, StatxFlags};

use crate::FileError;
use crate::log::Identity;

/// Why a directory's path no longer leads to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Displacement {
    /// The directory is gone, and nothing has its name.
    #[error("its directory was deleted")]
    Deleted,
    /// The directory is elsewhere on its filesystem, and nothing has its name.
    #[error("its directory was moved")]
    Moved,
    /// The path leads to another directory of the same filesystem.
    #[error("another directory has its name")]
    Replaced,
    /// The path leads to another mount, so files that are written there would be hidden when the right one returns.
    #[error("its filesystem is not mounted there any more")]
    Unmounted,
}

/// A directory that is kept open, so that its inode number cannot be reused.
#[derive(Debug)]
pub struct DirectoryHandle {
    path: PathBuf,
    descriptor: OwnedFd,
}

impl DirectoryHandle {
    /// Opens the directory that is now at `path`.
    ///
    /// # Errors
    /// When there is none.
    #[expect(clippy::disallowed_methods, reason = "it creates nothing")]
    pub fn open(path: &Path) -> Result<Self, FileError> {
        let opened =
            rustix::fs::open(path, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
        let descriptor = opened.map_err(|errno| FileError::of("open", path)(errno.into()))?;
        Ok(Self { path: path.to_owned(), descriptor })
    }

    /// Returns `None` while the path leads to the directory.
    ///
    /// # Errors
    /// When the directory or its path cannot be examined.
    pub fn displacement(&self) -> Result<Option<Displacement>, FileError> {
        let own = Identity::of(&self.descriptor, &self.path)?;
        for path in self.path.ancestors().chain([Path::new(".")]) {
            let Some(nearest) = Identity::named(path)? else { continue };
            if nearest == own && path == self.path {
                return Ok(None);
            }
            let exists = rustix::fs::fstat(&self.descriptor).is_ok_and(|stat| stat.st_nlink > 0);
            // A bind mount can have the device of its mount point. It also gets a new id when it is mounted again,
            // which must not prevent a later restore of the deleted directory.
            let is_unbound = exists && mount_id(&self.descriptor, Path::new("")) != mount_id(CWD, path);
            return Ok(Some(if nearest.device != own.device || is_unbound {
                Displacement::Unmounted
            } else if path == self.path {
                Displacement::Replaced
            } else if exists {
                Displacement::Moved
            } else {
                Displacement::Deleted
            }));
        }
        Ok(Some(Displacement::Unmounted))
    }
}

/// Linux before 5.8 reports 0 for every mount.
fn mount_id(at: impl AsFd, path: &Path) -> Option<u64> {
    Some(rustix::fs::statx(at, path, AtFlags::EMPTY_PATH, StatxFlags::MNT_ID).ok()?.stx_mnt_id)
}
