//! Damage to whole logs: those that cannot be opened, and those whose directory is gone.

use std::sync::Arc;

use wire::ids::{Offset, TopicPartition};

use super::{LogManager, Stray};
use crate::{PartitionError, PartitionLog};

impl LogManager {
    /// The partitions that are offline because their own files cannot be opened, each with the cause.
    #[must_use]
    pub fn unopenable(&self) -> Vec<(TopicPartition, Arc<str>)> {
        let unopened = self.logs.unopened();
        unopened.iter().filter_map(|log| Some((log.partition.clone(), log.failure.get()?.clone()))).collect()
    }

    /// Whether `stray` has none of the offsets that are checkpointed for `partition`, which had no directory at
    /// start-up. That is no reason to delete it: a checkpoint has no topic id, so it may describe another topic's log.
    pub async fn precedes_lost_log(&self, stray: &Stray, partition: &TopicPartition) -> bool {
        let lost_start = self.logs.vanished.lock().get(partition).map(|offsets| offsets.start);
        let Some(lost_start @ Offset(1..)) = lost_start else { return false };
        self.stray_end(stray).await.is_ok_and(|(_, end)| end <= lost_start)
    }

    /// If the partition had checkpointed offsets but no directory at start-up, marks those offsets as damaged that
    /// `log` lacks, which is new or an adopted stray. Call this only for a replica that is known to have existed before.
    ///
    /// # Errors
    /// When the damaged range cannot be persisted.
    pub async fn restore_lost_offsets(&self, log: &PartitionLog) -> Result<(), PartitionError> {
        let lost = self.logs.vanished.lock().remove(log.topic_partition());
        match lost {
            Some(offsets) => log.declare_lost(offsets.start..offsets.recovery_point).await,
            None => Ok(()),
        }
    }
}
