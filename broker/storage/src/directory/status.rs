//! The status of a log directory, for the rest of the broker.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use wire::ids::DirectoryId;

use super::State;

/// A log directory as operators and the controller see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryStatus {
    /// The id in its `meta.properties`; unknown for a directory that could not be read at start-up.
    pub id: Option<DirectoryId>,
    /// The path as it is configured.
    pub path: PathBuf,
    /// The current state.
    pub state: State,
    /// The reason why the directory is not online, or `None` if it is online.
    pub reason: Option<Arc<str>>,
    /// Size of its filesystem, as last seen.
    pub total_bytes: u64,
    /// The free bytes available to the broker, as last seen.
    pub usable_bytes: u64,
    /// The size of the ballast file, which reserves space for administrative operations on a full disk. It is 0 while
    /// the directory is saturated.
    pub ballast_bytes: u64,
    /// The number of times the directory has become saturated (full) since start-up.
    pub saturated_count: u64,
    /// The number of times the directory has come back online after being saturated (full).
    pub relieved_count: u64,
    /// The number of logs whose files were deleted or replaced externally.
    pub detached_logs: usize,
    /// Whether the directory takes no new replicas (`cordoned.log.dirs`); `None` until the broker's config is
    /// known.
    pub cordoned: Option<bool>,
    /// Whether a disk operation has been blocked for longer than `log.dir.stall.timeout.ms`. A stalled directory
    /// rejects all operations, regardless of `state`.
    pub stalled: bool,
}

impl DirectoryStatus {
    /// The status of a directory that has not been opened yet.
    pub(crate) fn unknown(path: &Path) -> Self {
        Self {
            id: None,
            path: path.to_owned(),
            state: State::Offline,
            reason: None,
            total_bytes: 0,
            usable_bytes: 0,
            ballast_bytes: 0,
            saturated_count: 0,
            relieved_count: 0,
            detached_logs: 0,
            cordoned: None,
            stalled: false,
        }
    }

    /// The state that operators are shown: `stalled`, or the name of [`state`](Self::state).
    #[must_use]
    pub fn state_name(&self) -> String {
        if self.stalled { "stalled".to_owned() } else { self.state.to_string() }
    }

    /// Whether files were deleted or replaced while this process had them open.
    #[must_use]
    pub fn has_lost_files(&self) -> bool {
        self.state == State::Detached || self.detached_logs > 0
    }

    /// The reason why the directory rejects appends; `None` if it accepts them.
    #[must_use]
    pub fn unavailable(&self) -> Option<DirectoryUnavailable> {
        if self.stalled {
            return Some(DirectoryUnavailable::stalled(&self.path));
        }
        let reason = self.reason.clone().unwrap_or_else(|| "it has just come back online; retry".into());
        let unavailable = DirectoryUnavailable { path: self.path.clone(), state: self.state, reason };
        (self.state != State::Online).then_some(unavailable)
    }
}

/// A log directory rejected an operation. Clients get `KAFKA_STORAGE_ERROR`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("log directory {} is {state}: {reason}", path.display())]
pub struct DirectoryUnavailable {
    /// The path as it is configured.
    pub path: PathBuf,
    /// The directory's state at the time of the operation.
    pub state: State,
    /// The reason why the directory is in `state`.
    pub reason: Arc<str>,
}

impl DirectoryUnavailable {
    /// The error of a stalled directory, which callers treat as offline while the stall lasts.
    pub(crate) fn stalled(path: &Path) -> Self {
        let reason = "its disk is stalled; it comes back online when the disk responds".into();
        Self { path: path.to_owned(), state: State::Offline, reason }
    }
}

/// The inodes of a log directory's filesystem, as last seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Inodes {
    /// The filesystem's total number of inodes.
    pub total: u64,
    /// The number of free inodes.
    pub free: u64,
    /// The number of inodes that the ballast reserves: 0 while saturated.
    pub ballast: u64,
    /// The number of free inodes that a saturated directory needs to come back online.
    pub needed_to_return: u64,
}
