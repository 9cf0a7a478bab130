//! The state of a broker's tiered storage, for metrics and `plimsoll status`.

use serde::{Deserialize, Serialize};

use super::Tiering;
use crate::replica::ReplicaManager;

/// A broker's tiered storage status. Sizes include only the partitions that it leads, so they can be summed across
/// brokers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RemoteStorageReport {
    pub(crate) url: String,
    /// The remote store's error, if it is currently failing.
    pub(crate) error: Option<String>,
    pub(crate) segments: u64,
    pub(crate) size_bytes: u64,
    /// The size of the closed segments that have no remote copy.
    pub(crate) lag_bytes: u64,
    /// The number of replicas that cannot read their remote records, or whose uploads fail for a replica-specific
    /// reason.
    pub(crate) failing_replicas: u64,
    /// The partition and error of one of the failing replicas.
    pub(crate) replica_error: Option<String>,
}

impl RemoteStorageReport {
    pub(crate) fn problem(&self) -> Option<&str> {
        self.error.as_deref().or(self.replica_error.as_deref())
    }
}

impl Tiering {
    pub(crate) fn report(&self, replicas: &ReplicaManager) -> RemoteStorageReport {
        let url = self.tier().url().to_owned();
        let error = self.tier().failure();
        let mut report = RemoteStorageReport { url, error, ..RemoteStorageReport::default() };
        for partition in replicas.partitions() {
            let Some(status) = partition.used_remote_log().map(|remote| remote.status()) else { continue };
            if partition.leading(|_| ()).is_some() {
                report.segments += status.segments as u64;
                report.size_bytes = report.size_bytes.saturating_add(status.size_bytes);
                report.lag_bytes += status.lag_bytes;
            }
            if let Some(problem) = status.problem {
                report.failing_replicas += 1;
                report.replica_error.get_or_insert_with(|| format!("{}: {problem}", partition.name()));
            }
        }
        report
    }
}
