//! Changing a mount while programs run on it.
//!
//! A mount listens on a Unix socket beside it that only its owner can use. A [`Request`] is one line of JSON
//! and so is its response; when the response is there, what was asked for is in effect.

mod client;
mod find;
mod server;

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::durability::Survives;
use crate::fault::Rule;
use crate::quota::Limits;

pub use client::{Client, ClientError};
pub use find::{Found, find, mounted};
pub use server::{Server, Stop};

/// A request to a mount. Paths are relative to the mount, without a leading slash.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
pub enum Request {
    /// Returns a [`Status`](crate::volume::Status) with the rate of operations.
    Status,
    /// The limits of the mount (an empty path) or of a directory; `null` if it has none.
    Limits {
        /// The directory.
        path: PathBuf,
    },
    /// Change them; `null` takes those of a directory away.
    SetLimits {
        /// The directory.
        path: PathBuf,
        /// The new limits.
        limits: Option<Limits>,
    },
    /// Compare all accounts with the disk.
    Verify,
    /// Put a fault in effect.
    AddFault {
        /// The rule.
        rule: Box<Rule>,
    },
    /// Put faults in effect, in the place of all that are; or none, if one of them cannot be.
    ReplaceFaults {
        /// The rules.
        rules: Vec<Rule>,
    },
    /// Take a fault back.
    RemoveFault {
        /// The rule's name.
        name: String,
    },
    /// Take all faults back.
    ClearFaults,
    /// The faults in effect, with their hits.
    ListFaults,
    /// The hits after the one numbered `after`; waits up to `wait_ms` for one.
    Events {
        /// The last event that is known.
        after: u64,
        /// The long-poll time.
        wait_ms: u64,
    },
    /// Lose the power; answers the [`Loss`](crate::durability::Loss).
    Crash {
        /// The unsynced changes that survive.
        survives: Survives,
        /// Only say what would be lost.
        dry_run: bool,
    },
    /// Unmount, and end the process behind it.
    Unmount {
        /// Even if it is in use.
        force: bool,
    },
}

/// Further requests. They are apart from [`Request`], because programs match that exhaustively.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum FurtherRequest {
    /// Make everything durable.
    Sync,
    /// The operations since this connection's last such request; waits up to `wait_ms` for one.
    Trace { wait_ms: u64 },
}

/// A response: what was asked for, or why not.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Answer {
    Ok(serde_json::Value),
    Error(String),
}

/// The socket of a mount, where no other was given: `.NAME.quotafs` beside it.
pub fn socket_of(mountpoint: &Path) -> PathBuf {
    let name = mountpoint.file_name().unwrap_or_default().to_string_lossy();
    mountpoint.with_file_name(format!(".{name}.quotafs"))
}

/// Reach a socket by a short path: the system takes no more than 107 bytes.
fn with_short_path<T>(
    socket: &Path,
    use_path: impl FnOnce(&Path) -> std::io::Result<T>,
) -> std::io::Result<T> {
    let (Some(directory), Some(name)) = (socket.parent(), socket.file_name()) else {
        return use_path(socket);
    };
    let directory = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
    let directory = std::fs::File::open(directory)?;
    let short = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&directory));
    use_path(&Path::new(&short).join(name))
}
