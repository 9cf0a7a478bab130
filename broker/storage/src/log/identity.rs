//! The device and inode number of a file.

use std::os::fd::AsFd;
use std::path::Path;

use rustix::io::Errno;

use crate::FileError;

/// Identifies a file regardless of its path. It is unique while the file is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) device: u64,
    pub(crate) inode: u64,
}

impl Identity {
    /// Returns the identity of an open file. `path` is used only in the error message.
    pub(crate) fn of(file: impl AsFd, path: &Path) -> Result<Self, FileError> {
        let stat = rustix::fs::fstat(file).map_err(|errno| FileError::of("stat", path)(errno.into()))?;
        Ok(Self { device: stat.st_dev, inode: stat.st_ino })
    }

    /// The identity of the file that is now at `path`, if any.
    pub(crate) fn named(path: &Path) -> Result<Option<Self>, FileError> {
        match rustix::fs::stat(path) {
            Ok(stat) => Ok(Some(Self { device: stat.st_dev, inode: stat.st_ino })),
            Err(Errno::NOENT | Errno::NOTDIR) => Ok(None),
            Err(errno) => Err(FileError::of("stat", path)(errno.into())),
        }
    }
}
