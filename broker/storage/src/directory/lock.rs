//! One broker a log directory.

use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{FlockOperation, Mode, OFlags};
use rustix::io::Errno;

use crate::FileError;
use crate::log::presence::Identity;

const FILE: &str = ".lock";

/// Held for as long as a log directory is used: Kafka's `.lock` file, locked.
#[derive(Debug)]
pub struct DirectoryLock {
    file: OwnedFd,
}

impl DirectoryLock {
    /// Locks a directory; `None` when another process has it.
    ///
    /// # Errors
    /// When the lock file cannot be opened.
    pub fn acquire(directory: &Path) -> Result<Option<Self>, FileError> {
        let path = directory.join(FILE);
        let file = rustix::fs::open(
            &path,
            OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC,
            Mode::from_raw_mode(0o644),
        )
        .map_err(|errno| FileError::needing("open", &path, 1)(errno.into()))?;
        // Apache Kafka takes a POSIX record lock (Java's FileChannel.lock), which excludes no one in the same
        // process; flock does.
        let locked = rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive)
            .and_then(|()| rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive));
        match locked {
            Ok(()) => Ok(Some(Self { file })),
            Err(Errno::ACCESS | Errno::AGAIN) => Ok(None),
            Err(errno) => Err(FileError::of("lock", &path)(errno.into())),
        }
    }

    /// Whether the locked file is the one that others would lock.
    pub(super) fn is_in_place(&self, directory: &Path) -> Result<bool, FileError> {
        let path = directory.join(FILE);
        Ok(Identity::named(&path)? == Some(Identity::of(&self.file, &path)?))
    }
}
