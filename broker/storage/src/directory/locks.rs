//! The locks of all of a node's directories.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use directory_lock::{DirectoryLock, InUse, LockError};
use parking_lot::Mutex;

use super::health::retrying;
use crate::FileError;
use crate::log::io;

/// The locks that a process takes before it writes anything. Each store gets the lock of its directory from here, so
/// that the logs and the quorum share one if they share a directory, under whichever paths.
#[derive(Debug)]
pub struct DirectoryLocks {
    held: Mutex<Vec<DirectoryLock>>,
}

impl DirectoryLocks {
    /// Locks every directory that exists and can be opened. This changes nothing on disk. The error of any other
    /// directory concerns only the store that [asks for its lock](Self::get).
    ///
    /// # Errors
    /// When another process uses one of the directories.
    pub fn acquire(directories: &[PathBuf]) -> Result<Arc<Self>, InUse> {
        let locks = Self { held: Mutex::default() };
        for directory in directories {
            if let Err(LockError::InUse(error)) = locks.get(directory) {
                return Err(error);
            }
        }
        Ok(Arc::new(locks))
    }

    /// The lock of a directory. If it is not held yet, this tries again to take it.
    ///
    /// # Errors
    /// As [`DirectoryLock::acquire`].
    pub fn get(&self, directory: &Path) -> Result<DirectoryLock, LockError> {
        let mut held = self.held.lock();
        if let Some(lock) = held.iter().find_map(|lock| lock.at(directory)) {
            return Ok(lock);
        }
        DirectoryLock::acquire(directory).inspect(|lock| held.push(lock.clone()))
    }

    /// Like [`Self::get`], but first creates a missing directory durably.
    ///
    /// # Errors
    /// As [`Self::get`], and when the directory cannot be created.
    pub fn get_or_create(&self, directory: &Path) -> Result<DirectoryLock, LockFailure> {
        if !directory.is_dir() {
            retrying(|| io::create_with_parents(directory))?;
        }
        Ok(self.get(directory)?)
    }
}

/// A [`LockError`] whose I/O error tells a full disk from a failed one.
#[derive(Debug, thiserror::Error)]
pub enum LockFailure {
    /// Another process holds the lock.
    #[error(transparent)]
    InUse(InUse),
    /// The directory or its lock file cannot be created, opened or locked.
    #[error(transparent)]
    File(#[from] FileError),
}

impl From<LockError> for LockFailure {
    fn from(error: LockError) -> Self {
        match error {
            LockError::InUse(error) => Self::InUse(error),
            LockError::Failed { path, source } => {
                Self::File(io::classified(FileError::needing("lock", &path, 1)(source)))
            }
        }
    }
}

/// Creates a log directory's lock file if there is none, and returns whether it did.
pub(super) fn create_lock_file(lock: &DirectoryLock) -> Result<bool, LockFailure> {
    let create = || match lock.create_file().map_err(LockFailure::from) {
        Err(LockFailure::File(error)) => Err(error),
        outcome => Ok(outcome),
    };
    retrying(create)?
}
