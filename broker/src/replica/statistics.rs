//! Replica statistics for metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use wire::ids::BrokerId;

/// The traffic counters of one topic on this broker. All its replicas share them, so that the counters do not
/// decrease when a replica is reassigned.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    produced_bytes: AtomicU64,
    produced_records: AtomicU64,
    consumed_bytes: AtomicU64,
}

impl Traffic {
    pub(super) fn add_produced(&self, bytes: usize, records: i64) {
        self.produced_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.produced_records.fetch_add(records.try_into().unwrap_or_default(), Ordering::Relaxed);
    }

    pub(crate) fn add_consumed(&self, bytes: usize) {
        if bytes > 0 {
            self.consumed_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    pub(crate) fn produced_bytes(&self) -> u64 {
        self.produced_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn produced_records(&self) -> u64 {
        self.produced_records.load(Ordering::Relaxed)
    }

    pub(crate) fn consumed_bytes(&self) -> u64 {
        self.consumed_bytes.load(Ordering::Relaxed)
    }
}

/// A follower's replication lag behind its leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowerLag {
    pub(crate) replica: BrokerId,
    /// The lag in offsets; `None` until the follower has fetched in this leader epoch.
    pub(crate) offsets: Option<i64>,
    /// The time since the follower last had all of the leader's records.
    pub(crate) time: Duration,
}
