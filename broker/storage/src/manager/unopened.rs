//! The logs that are on disk and not open.

use std::collections::BTreeMap;

use wire::ids::TopicPartition;

use super::load::Unopened;

/// The logs by partition. A partition can have one in each directory.
#[derive(Debug, Default)]
pub(super) struct UnopenedLogs(BTreeMap<TopicPartition, Vec<Unopened>>);

impl UnopenedLogs {
    pub(super) fn add(&mut self, log: Unopened) {
        self.0.entry(log.partition.clone()).or_insert_with(|| Vec::with_capacity(1)).push(log);
    }

    pub(super) fn get(&self, partition: &TopicPartition) -> Option<&Unopened> {
        self.0.get(partition)?.first()
    }

    /// Returns whether `log` was listed.
    pub(super) fn remove(&mut self, log: &Unopened) -> bool {
        let Some(logs) = self.0.get_mut(&log.partition) else { return false };
        let Some(index) = logs.iter().position(|other| other.dir == log.dir) else { return false };
        logs.remove(index);
        if logs.is_empty() {
            self.0.remove(&log.partition);
        }
        true
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Unopened> {
        self.0.values().flatten()
    }
}
