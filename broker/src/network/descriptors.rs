//! Keeps the last file descriptors for new segments and for the quorum.

use std::os::fd::AsRawFd;

use rustix::process::{Resource, getrlimit};

/// Clients leave this part of `RLIMIT_NOFILE` free.
const KEPT_DIVISOR: u64 = 8;
const KEPT_MAX: u64 = 1024;

/// The class of a listener's connections, when file descriptors run low.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Priority {
    Client,
    /// Replication and monitoring may use half of what clients leave. Clients may reach those listeners too.
    Cluster,
    Quorum,
}

/// Whether a new connection may keep its descriptor. The kernel hands out the lowest free one, so all below it are
/// in use.
pub(crate) fn may_keep(connection: &impl AsRawFd, priority: Priority) -> bool {
    let Some(limit) = getrlimit(Resource::Nofile).current else { return true };
    let kept = (limit / KEPT_DIVISOR).min(KEPT_MAX);
    let kept = match priority {
        Priority::Client => kept,
        Priority::Cluster => kept / 2,
        Priority::Quorum => 0,
    };
    u64::from(connection.as_raw_fd().unsigned_abs()) < limit - kept
}
