//! Tells what has become of a directory since it was opened.

use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Mode, OFlags, StatxFlags};

use crate::FileError;
use crate::log::{Identity, io};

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
    pub fn displacement(&mut self) -> Result<Option<Displacement>, FileError> {
        let own = self.identity()?;
        if Identity::named(&self.path)? == Some(own) {
            // A filesystem that was mounted again has a new mount id, which only a new descriptor shows.
            if let Ok(reopened) = Self::open(&self.path)
                && reopened.identity()? == own
            {
                *self = reopened;
            }
            return Ok(None);
        }

        let exists = self.exists();
        let target = without_dangling_links(&self.path);
        for path in target.ancestors().chain([Path::new(".")]) {
            let Some(nearest) = Identity::named(path)? else { continue };
            // A bind mount can have the device of its mount point.
            let is_unmounted = nearest.device != own.device
                || (exists && mount_id(&self.descriptor, Path::new("")) != mount_id(CWD, path));
            return Ok(Some(if is_unmounted {
                Displacement::Unmounted
            } else if path == target {
                Displacement::Replaced
            } else if exists {
                Displacement::Moved
            } else {
                Displacement::Deleted
            }));
        }
        Ok(Some(Displacement::Unmounted))
    }

    /// Opens the directory that is now at the path, after creating it if there is none.
    ///
    /// # Errors
    /// When it cannot be created.
    pub fn recreate(&self) -> Result<Self, FileError> {
        io::create_with_parents(&without_dangling_links(&self.path))?;
        Self::open(&self.path)
    }

    fn identity(&self) -> Result<Identity, FileError> {
        Identity::of(&self.descriptor, &self.path)
    }

    fn exists(&self) -> bool {
        // On overlayfs, a deleted directory of a lower layer still counts a link.
        let name = std::fs::read_link(format!("/proc/self/fd/{}", self.descriptor.as_raw_fd()));
        let is_deleted = name.is_ok_and(|name| name.to_string_lossy().ends_with(" (deleted)"));
        !is_deleted && rustix::fs::fstat(&self.descriptor).is_ok_and(|stat| stat.st_nlink > 0)
    }
}

/// Replaces each symbolic link in `path` whose target is missing by that target.
fn without_dangling_links(path: &Path) -> PathBuf {
    /// As many as Linux follows.
    const LINKS_MAX: usize = 40;
    let follow = |path: &PathBuf| {
        let link = path.ancestors().find(|it| it.is_symlink() && !it.exists())?;
        let target = link.parent()?.join(link.read_link().ok()?);
        Some(target.join(path.strip_prefix(link).ok()?).components().collect())
    };
    // Collecting the components drops a trailing slash, with which a link would be followed.
    std::iter::successors(Some(path.components().collect()), follow)
        .take(LINKS_MAX)
        .last()
        .unwrap_or_default()
}

/// Linux before 5.8 reports 0 for every mount.
fn mount_id(at: impl AsFd, path: &Path) -> Option<u64> {
    Some(rustix::fs::statx(at, path, AtFlags::EMPTY_PATH, StatxFlags::MNT_ID).ok()?.stx_mnt_id)
}
