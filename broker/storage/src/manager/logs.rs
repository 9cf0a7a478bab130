//! The broker's tables of logs.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use wire::ids::TopicPartition;

use super::duplicates::{rank, supersedes_unused};
use super::load::Unopened;
use super::scrubber::Scrubbing;
use super::strays::Strays;
use super::unopened::UnopenedLogs;
use super::vanished::VanishedLogs;
use crate::directory::LogDirectory;
use crate::{LogConfig, PartitionLog};

/// All logs of the broker, by partition.
#[derive(Debug, Default)]
pub(super) struct Logs {
    /// The logs that serve requests.
    pub(super) current: Table,
    pub(super) scrubbing: Scrubbing,
    pub(super) vanished: VanishedLogs,
    /// The future logs of moves between directories.
    pub(super) future: Table,
    /// Stray logs: present on disk, but not assigned to this broker in the cluster metadata.
    pub(super) strays: Strays,
    /// The logs that wait for free space or memory. They can still be deleted.
    unopened: Mutex<UnopenedLogs>,
    /// The number of open logs at which only those of internal topics are still opened.
    open_max: Option<usize>,
}

impl Logs {
    pub(super) fn with_limit(open_max: usize) -> Self {
        Self { open_max: Some(open_max), ..Self::default() }
    }

    /// How many more logs may be open.
    pub(super) fn room(&self) -> usize {
        self.open_max.unwrap_or(usize::MAX).saturating_sub(self.current.read().len())
    }

    pub(super) fn unopened(&self) -> MutexGuard<'_, UnopenedLogs> {
        self.unopened.lock()
    }

    /// The log of `partition`, if it is one that could not be opened.
    pub(super) fn unopened_log(&self, partition: &TopicPartition) -> Option<Unopened> {
        self.unopened().get(partition).cloned()
    }

    pub(super) fn unopened_in(&self, directory: &Arc<LogDirectory>) -> Vec<Unopened> {
        self.unopened().iter().filter(|log| Arc::ptr_eq(&log.directory, directory)).cloned().collect()
    }

    /// Retries opening the logs in `directory` that are not open yet.
    pub(super) fn open_rest(&self, directory: &Arc<LogDirectory>, defaults: &LogConfig) {
        let has_room = self.room() > 0;
        let is_due = |log: &&Unopened| Arc::ptr_eq(&log.directory, directory) && (has_room || !log.is_excess);
        let due = Vec::from_iter(self.unopened().iter().filter(is_due).cloned());
        let mut has_resolved_duplicate = false;
        for unopened in due.into_iter().filter(|log| !log.is_excess || self.room() > 0) {
            let Some(log) = unopened.open(defaults) else { continue };
            let mut waiting = self.unopened();
            let mut current = self.current.write();
            // A duplicate stays on disk for the next start-up to resolve, because a replica may be about to use the
            // open log. A newer one also stays listed, so that no replica starts with the older.
            if current.get(&unopened.partition).is_some_and(|open| supersedes_unused(&log, open)) {
                unopened
                    .failure
                    .get_or_init(|| "an older log of its partition is open; restart the broker".into());
            } else if waiting.remove(&unopened) {
                // It was not deleted while it was being opened.
                match current.entry(unopened.partition) {
                    Entry::Vacant(entry) => drop(entry.insert(log)),
                    Entry::Occupied(_) => has_resolved_duplicate = true,
                }
            }
        }
        if has_resolved_duplicate {
            // Its replica may have waited for it.
            directory.announce();
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Table(RwLock<HashMap<TopicPartition, PartitionLog>>);

impl Table {
    pub(super) fn read(&self) -> RwLockReadGuard<'_, HashMap<TopicPartition, PartitionLog>> {
        self.0.read()
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, HashMap<TopicPartition, PartitionLog>> {
        self.0.write()
    }

    pub(super) fn get(&self, partition: &TopicPartition) -> Option<PartitionLog> {
        self.read().get(partition).cloned()
    }

    /// Adds the logs found in a log directory at start-up. If another directory has the same partition, as after a
    /// move that was interrupted in its last step, the log with the higher [`rank`] is used. Returns the unused
    /// duplicates.
    pub(super) fn add(&self, logs: Vec<PartitionLog>) -> Vec<PartitionLog> {
        let mut table = self.write();
        let mut duplicates = Vec::new();
        for log in logs {
            let name = log.topic_partition().clone();
            let other = table.remove(&name);
            let (used, double) = match other {
                Some(other) if rank(&other) >= rank(&log) => (other, Some(log)),
                other => (log, other),
            };
            table.insert(name, used);
            duplicates.extend(double);
        }
        duplicates
    }

    /// The logs that are in `directory`.
    pub(super) fn within(&self, directory: &Arc<LogDirectory>) -> Vec<PartitionLog> {
        let mut logs: Vec<_> = self.read().values().filter(|log| log.is_in(directory)).cloned().collect();
        if crate::simulation::is_active() {
            // Sort for determinism: hash map order differs between runs.
            logs.sort_by(|a, b| a.topic_partition().cmp(b.topic_partition()));
        }
        logs
    }
}
