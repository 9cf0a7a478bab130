//! A topic's settings for tiered storage, and a replica's role and disk state.

use wire::ids::LeaderEpoch;

/// How a topic uses remote storage (KIP-950).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// Tiered storage is not enabled. Records that were uploaded earlier stay readable.
    #[default]
    Off,
    /// Tiered storage is enabled, and segments are copied to remote storage.
    Copy,
    /// Enabled with `remote.log.copy.disable`: nothing more is copied.
    ReadOnly,
    /// Disabled with `remote.log.delete.on.disable`: the remote records are deleted.
    Delete,
}

/// A topic's tiered storage settings. In each limit, `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Whether segments are uploaded, and whether remote segments are kept.
    pub mode: Mode,
    /// `local.retention.ms`.
    pub local_retention_ms: Option<i64>,
    /// `local.retention.bytes`.
    pub local_retention_bytes: Option<u64>,
    /// `remote.copy.lag.ms`: a closed segment is copied once it reaches this age.
    pub copy_lag_ms: Option<i64>,
    /// `remote.copy.lag.bytes`: a closed segment is copied once this many bytes follow it.
    pub copy_lag_bytes: Option<u64>,
}

/// A replica's role and disk state, which determine its tiering work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Situation {
    /// The partition's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Whether this replica is the partition's leader.
    pub is_leader: bool,
    /// This replica's position in the order in which replicas try to upload a segment. The leader has rank 0, and a
    /// replica with a higher rank waits longer before it uploads.
    pub rank: u32,
    /// Whether the replica's log directory is past the high disk watermark.
    pub is_short_of_space: bool,
    /// Whether the replica's log directory is saturated (out of space).
    pub is_saturated: bool,
}

impl Situation {
    /// Whether uploaded segments should be deleted locally regardless of local retention.
    #[must_use]
    pub const fn is_urgent(&self) -> bool {
        self.is_short_of_space || self.is_saturated
    }
}
