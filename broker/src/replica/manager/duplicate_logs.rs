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
        self.assigned_elsewhere(name, wanted)
            .is_some_and(|assigned| self.logs.has_unopened(name) || self.is_offline(assigned))
    }

    /// Whether the replica's open log is not in its assigned directory, and that has left `log.dirs`. An operator may
    /// have moved the log by hand, so it is used, but other replicas must not truncate to it.
    pub(super) fn may_have_removed_log(&self, name: &TopicPartition, wanted: &PartitionImage) -> bool {
        if !self.has_removed_directories.load(Ordering::Relaxed) || wanted.replicas.len() == 1 {
            return false;
        }
        let Some(assigned) = self.assigned_elsewhere(name, wanted) else { return false };
        let mut own_ids = self.logs.directories().into_iter().filter_map(|it| it.id);
        is_directory(assigned) && !own_ids.any(|own| own.is_named_by(assigned))
    }

    /// Keeps a replica offline for which [`may_have_newer_log`](Self::may_have_newer_log) holds.
    pub(super) fn await_newer_log(&self, id: &TopicIdPartition, wanted: &PartitionImage) {
        let assigned = wanted.directory_of(self.node_id());
        tracing::error!(
            partition = %id.topic_partition,
            "replica is offline: its current log may be in another directory, where it cannot be opened. Repair that \
             directory and restart, or remove it from log.dirs to use the older log"
        );
        // An offline directory's id stays assigned, so that the next start-up knows where the log is.
        if !assigned.is_some_and(|assigned| self.is_offline(assigned)) {
            self.report_offline(id, assigned);
        }
    }

    fn is_offline(&self, assigned: DirectoryId) -> bool {
        is_directory(assigned) && may_be_offline(&self.logs.directories(), assigned)
    }
}

/// Whether the id names a directory, and not a state of the replica.
const fn is_directory(id: DirectoryId) -> bool {
    !matches!(id, DirectoryId::UNASSIGNED | DirectoryId::MIGRATING | DirectoryId::LOST)
}
