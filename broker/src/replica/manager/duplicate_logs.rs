//! Keeps the log that a move has left in its source directory from standing in for the current one.
//!
//! The storage layer compares the logs of a partition that it can open. If it cannot open one, only the directory
//! assignment in the metadata tells whether the open log is the current one.

use std::sync::atomic::Ordering;

use metadata::PartitionImage;
use wire::ids::{DirectoryId, TopicIdPartition, TopicPartition};

use super::ReplicaManager;
use super::log_report::may_be_offline;

impl ReplicaManager {
    /// The assigned directory of a replica that has not started yet, if its open log is in another one.
    fn assigned_elsewhere(&self, name: &TopicPartition, wanted: &PartitionImage) -> Option<DirectoryId> {
        if self.get(name.topic.as_str(), name.partition).is_some() {
            return None;
        }
        let assigned = wanted.directory_of(self.node_id())?;
        if self.logs.get(name)?.directory().is_named_by(assigned) { None } else { Some(assigned) }
    }

    /// Whether the replica has an open log, but its current one may be another that cannot be opened.
    pub(super) fn may_have_newer_log(&self, name: &TopicPartition, wanted: &PartitionImage) -> bool {
        let Some(assigned) = self.assigned_elsewhere(name, wanted) else { return false };
        self.logs.unopened_path(name).is_some() || may_be_offline(&self.logs.directories(), assigned)
    }

    /// Whether the replica has an open log, but its current one may have been in a directory that was removed or
    /// replaced. An operator may have moved the log by hand, so it is used, but other replicas must not truncate to it.
    pub(super) fn may_have_removed_log(&self, name: &TopicPartition, wanted: &PartitionImage) -> bool {
        if wanted.replicas.len() == 1 || self.may_have_newer_log(name, wanted) {
            return false;
        }
        match self.assigned_elsewhere(name, wanted) {
            None | Some(DirectoryId::UNASSIGNED | DirectoryId::MIGRATING) => false,
            Some(DirectoryId::LOST) => self.has_removed_directories.load(Ordering::Relaxed),
            Some(assigned) => !self.has_directory(assigned),
        }
    }

    /// Keeps a replica offline for which [`may_have_newer_log`](Self::may_have_newer_log) holds.
    pub(super) fn await_newer_log(&self, id: &TopicIdPartition, wanted: &PartitionImage) {
        let name = &id.topic_partition;
        let Some(assigned) = wanted.directory_of(self.node_id()) else { return };
        // The directory stays assigned, so that the next start-up knows where the log is.
        if may_be_offline(&self.logs.directories(), assigned) {
            return tracing::error!(
                partition = %name,
                "replica is offline: an offline directory may have a newer log. Repair that directory, or remove it \
                 from log.dirs to use the open log"
            );
        }
        if let Some(path) = self.logs.unopened_path(name)
            && (assigned != DirectoryId::LOST || !*self.ready.borrow())
        {
            tracing::error!(
                partition = %name, path = %path.display(),
                "replica is offline: a log that is not open may be newer. Repair it, or move it away to use the open \
                 log, and restart"
            );
        }
        self.report_offline(id, Some(assigned));
    }
}
