//! Reserves some file descriptors for new log segments and the controller quorum, so that client connections cannot
//! use them all.

use std::os::fd::AsRawFd;

use rustix::process::{Resource, getrlimit};

/// Client connections must leave 1/`KEPT_DIVISOR` of `RLIMIT_NOFILE` free.
const KEPT_DIVISOR: u64 = 8;
const KEPT_MAX: u64 = 1024;

/// Determines how many of the reserved file descriptors a listener's connections may use.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Priority {
    /// The second descriptor of an idle connection, which only saves a system call.
    Duplicate,
    /// The second descriptor during a transfer. It only saves a copy, so it leaves some to new connections.
    Transfer,
    Client,
    /// Replication and monitoring listeners. They may use only half of the reserved descriptors, because clients
    /// may connect to them too.
    Cluster,
    Quorum,
}

/// Whether enough file descriptors remain to accept this connection. The kernel assigns the lowest free
/// descriptor, so the socket's number is a lower bound on how many are in use.
pub(crate) fn may_keep(connection: &impl AsRawFd, priority: Priority) -> bool {
    let Some(limit) = getrlimit(Resource::Nofile).current else { return true };
    let kept = (limit / KEPT_DIVISOR).min(KEPT_MAX);
    let kept = match priority {
        Priority::Duplicate => limit / 2,
        Priority::Transfer => 2 * kept,
        Priority::Client => kept,
        Priority::Cluster => kept / 2,
        Priority::Quorum => 0,
    };
    u64::from(connection.as_raw_fd().unsigned_abs()) < limit - kept
}
