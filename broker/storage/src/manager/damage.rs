//! Damage to whole logs: those that cannot be opened, and those whose directory is gone.

use std::sync::Arc;

use wire::ids::{Offset, TopicId, TopicPartition};

use super::{LogManager, Stray};
use crate::{PartitionError, PartitionLog};

impl LogManager {
    /// The partitions that are offline because their own files cannot be opened, each with the cause.
    #[must_use]
    pub fn unopenable(&self) -> Vec<(TopicPartition, Arc<str>)> {
        let unopened = self.logs.unopened();
        unopened.iter().filter_map(|log| Some((log.partition.clone(), log.failure.get()?.clone()))).collect()
    }

    /// The partitions that had checkpointed offsets but no directory at start-up, and whose offsets are still kept.
    #[must_use]
    pub fn lost_logs(&self) -> Vec<TopicPartition> {
        self.logs.vanished.names()
    }

    /// The end offset that one of the [lost logs](Self::lost_logs) is known to have reached.
    #[must_use]
    pub fn lost_end(&self, partition: &TopicPartition) -> Option<Offset> {
        Some(self.logs.vanished.get(partition)?.used().end)
    }

    /// Says which topic needs the offsets of one of the [lost logs](Self::lost_logs). They are forgotten if none does,
    /// or if an earlier call has named another.
    pub fn keep_lost_offsets_for(&self, partition: &TopicPartition, topic_id: Option<TopicId>) {
        if !topic_id.is_some_and(|topic_id| self.logs.vanished.identify(partition, topic_id)) {
            self.logs.vanished.forget(partition);
        }
    }

    /// Whether `stray` has none of the offsets that are checkpointed for `partition`, which had no directory at
    /// start-up. That is no reason to delete it: a checkpoint has no topic id, so it may describe another topic's log.
    pub async fn precedes_lost_log(&self, stray: &Stray, partition: &TopicPartition) -> bool {
        let lost_start = self.logs.vanished.get(partition).map(|offsets| offsets.start);
        let Some(lost_start @ Offset(1..)) = lost_start else { return false };
        self.stray_end(stray).await.is_ok_and(|(_, end)| end <= lost_start)
    }

    /// If the partition had checkpointed offsets but no directory at start-up, marks those offsets as damaged that
    /// `log` lacks, which is new or an adopted stray. Call this only for a replica that is known to have existed before.
    ///
    /// # Errors
    /// When the damaged range cannot be persisted. The call can then be repeated.
    pub async fn restore_lost_offsets(&self, log: &PartitionLog) -> Result<(), PartitionError> {
        let Some(offsets) = self.logs.vanished.get(log.topic_partition()) else { return Ok(()) };
        log.declare_lost(offsets.used()).await?;
        self.logs.vanished.forget(log.topic_partition());
        Ok(())
    }
}
