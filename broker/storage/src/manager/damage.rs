//! Damage to whole logs: those that cannot be opened, and those whose directory is gone.

use std::sync::Arc;

use wire::ids::TopicPartition;

use super::LogManager;
use crate::{PartitionError, PartitionLog};

impl LogManager {
    /// The partitions that are offline because their own files cannot be opened, each with the cause.
    #[must_use]
    pub fn unopenable(&self) -> Vec<(TopicPartition, Arc<str>)> {
        let unopened = self.logs.unopened();
        unopened.iter().filter_map(|log| Some((log.partition.clone(), log.failure.get()?.clone()))).collect()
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
