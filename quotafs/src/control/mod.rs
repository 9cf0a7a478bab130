//! The control protocol, which inspects and reconfigures a mount while programs are using it.
//!
//! Each mount listens on a Unix socket next to its mount point. Only the mount's owner can connect to the socket. A
//! [`Request`] and its response are one line of JSON each. A change takes effect before the response is sent.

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
    /// Returns the limits of a directory, or `null` if it has none. An empty path means the whole mount.
    Limits {
        /// The directory.
        path: PathBuf,
    },
    /// Sets the limits of the mount or of a directory; `null` removes a directory's limits.
    SetLimits {
        /// The directory.
        path: PathBuf,
        /// The new limits.
        limits: Option<Limits>,
    },
    /// Compares the accounted space with the backing directory.
    Verify,
    /// Adds a fault rule.
    AddFault {
        /// The rule.
        rule: Box<Rule>,
    },
    /// Replaces all fault rules. Changes nothing if any rule is invalid.
    ReplaceFaults {
        /// The rules.
        rules: Vec<Rule>,
    },
    /// Removes a fault rule.
    RemoveFault {
        /// The rule's name.
        name: String,
    },
    /// Removes all fault rules.
    ClearFaults,
    /// Lists the fault rules and their hit counts.
    ListFaults,
    /// Returns the fault events after number `after`, waiting up to `wait_ms` for one.
    Events {
        /// The number of the last event that the client has seen.
        after: u64,
        /// The long-poll time.
        wait_ms: u64,
    },
    /// Simulates a power loss and returns the [`Loss`](crate::durability::Loss).
    Crash {
        /// The unsynced changes that survive.
        survives: Survives,
        /// Only report what would be lost.
        dry_run: bool,
    },
    /// Unmounts, and stops the process that serves the mount.
    Unmount {
        /// Unmount even if the mount is busy.
        force: bool,
    },
}

/// Additional control requests. They are not variants of the public [`Request`] enum, because adding variants would
/// break callers' exhaustive matches.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum InternalRequest {
    /// Make everything durable.
    Sync,
    /// Returns the filesystem operations since this connection's previous `Trace`, waiting up to `wait_ms` if
    /// there are none.
    Trace { wait_ms: u64 },
}

/// A result or an error message.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Response {
    Ok(serde_json::Value),
    Error(String),
}

/// A mount's default control socket: `.NAME.quotafs` next to the mount point.
pub fn socket_of(mountpoint: &Path) -> PathBuf {
    let name = mountpoint.file_name().unwrap_or_default().to_string_lossy();
    mountpoint.with_file_name(format!(".{name}.quotafs"))
}

/// Addresses a socket through `/proc/self/fd`, because `sun_path` holds at most 107 bytes.
pub(crate) fn with_short_path<T>(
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
