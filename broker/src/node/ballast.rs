//! Lets the controller release the log directories' ballast (reserved disk space) when its disk is full, even before
//! the broker has opened those directories.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use directory_lock::DirectoryLock;
use parking_lot::Mutex;
use storage::{DirectoryLocks, LogManager};

use crate::api::controller::LogDirectories;

#[derive(Debug)]
enum Directories {
    Closed(Vec<PathBuf>, Weak<DirectoryLocks>),
    Opening,
    Open(Weak<LogManager>),
}

/// A handle for releasing the log directories' ballast (reserved disk space), usable during and after start-up.
#[derive(Clone, Debug)]
pub(super) struct SharedBallast(Arc<Mutex<Directories>>);

impl SharedBallast {
    pub(super) fn new(log_dirs: Vec<PathBuf>, locks: &Arc<DirectoryLocks>) -> Self {
        Self(Arc::new(Mutex::new(Directories::Closed(log_dirs, Arc::downgrade(locks)))))
    }

    /// Stops releasing ballast until `opened` is called. Call this before the broker opens its log directories.
    pub(super) fn begin_opening(&self) {
        *self.0.lock() = Directories::Opening;
    }

    pub(super) fn opened(&self, logs: &Arc<LogManager>) {
        *self.0.lock() = Directories::Open(Arc::downgrade(logs));
    }
}

impl LogDirectories for SharedBallast {
    fn needed_bytes_at(&self, path: &Path) -> u64 {
        let logs = match &*self.0.lock() {
            Directories::Open(logs) => logs.upgrade(),
            Directories::Closed(..) | Directories::Opening => None,
        };
        logs.map_or(0, |logs| logs.needed_bytes_at(path))
    }

    fn release_ballast(&self, path: &Path, cause: &str) -> bool {
        let logs = match &*self.0.lock() {
            Directories::Closed(log_dirs, locks) => {
                let Some(locks) = locks.upgrade() else { return false };
                // The broker has not opened its log directories yet. Release the ballast (reserved disk space) of all
                // that share the full filesystem with `path`, not just the first, so that they all start in the
                // saturated (disk full) state.
                let locked = log_dirs.iter().filter_map(|directory| locks.get(directory).ok());
                return locked.filter(|lock| release_closed(lock, path, cause)).count() > 0;
            }
            Directories::Opening => None,
            Directories::Open(logs) => logs.upgrade(),
        };
        logs.is_some_and(|logs| logs.release_ballast_for(path, cause))
    }
}

fn release_closed(lock: &DirectoryLock, beside: &Path, cause: &str) -> bool {
    let path = lock.path().display();
    let released = storage::release_ballast(lock, beside);
    match &released {
        Ok(true) => tracing::warn!(%path, cause, "released the ballast of a log directory for the quorum"),
        Ok(false) => {}
        Err(error) => tracing::warn!(%path, %error, "cannot release the ballast of a log directory"),
    }
    released.unwrap_or(false)
}
