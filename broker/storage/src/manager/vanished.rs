//! The offsets of logs that are checkpointed, but had no directory at start-up.
//!
//! They stay in the checkpoints until a new log has taken them over, which a full disk can delay across restarts.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use wire::ids::{TopicId, TopicIdPartition, TopicPartition};

use crate::directory::LogDirectory;
use crate::directory::checkpoint::Checkpointed;
use crate::log::Offsets;

#[derive(Debug, Default)]
pub(super) struct VanishedLogs(Mutex<BTreeMap<TopicPartition, Vanished>>);

#[derive(Debug)]
struct Vanished {
    offsets: Offsets,
    /// The directory whose checkpoints list them.
    listed_in: Option<Arc<LogDirectory>>,
    /// A checkpoint has no topic id, so this comes from the metadata.
    topic_id: Option<TopicId>,
}

impl Vanished {
    fn unlist(&mut self) {
        if let Some(directory) = self.listed_in.take() {
            directory.outdate_checkpoints();
        }
    }
}

impl VanishedLogs {
    pub(super) fn add(&self, name: TopicPartition, offsets: Offsets, directory: &Arc<LogDirectory>) {
        let mut all = self.0.lock();
        // The checkpoints of a move's source and target both list the log.
        if all.get(&name).is_none_or(|known| known.offsets.used().end < offsets.used().end) {
            all.insert(name, Vanished { offsets, listed_in: Some(Arc::clone(directory)), topic_id: None });
        }
    }

    pub(super) fn names(&self) -> Vec<TopicPartition> {
        self.0.lock().keys().cloned().collect()
    }

    pub(super) fn get(&self, name: &TopicPartition) -> Option<Offsets> {
        Some(self.0.lock().get(name)?.offsets)
    }

    pub(super) fn listed_in(&self, directory: &Arc<LogDirectory>) -> Checkpointed {
        let is_listed = |log: &Vanished| log.listed_in.as_ref().is_some_and(|it| Arc::ptr_eq(it, directory));
        let all = self.0.lock();
        all.iter().filter(|(_, log)| is_listed(log)).map(|(name, log)| (name.clone(), log.offsets)).collect()
    }

    /// Records the log's topic unless one is known, and returns whether that is `topic_id`.
    pub(super) fn identify(&self, name: &TopicPartition, topic_id: TopicId) -> bool {
        self.0.lock().get_mut(name).is_some_and(|log| *log.topic_id.get_or_insert(topic_id) == topic_id)
    }

    /// Takes the offsets out of the checkpoints, unless they are known to be those of `partition`.
    pub(super) fn unlist_unless_of(&self, partition: &TopicIdPartition) {
        if let Some(log) = self.0.lock().get_mut(&partition.topic_partition)
            && log.topic_id != Some(partition.topic_id)
        {
            log.unlist();
        }
    }

    pub(super) fn forget(&self, name: &TopicPartition) {
        if let Some(mut log) = self.0.lock().remove(name) {
            log.unlist();
        }
    }
}
