//! Lets a log that is elected as a last resort continue after the partition's records in remote storage, if it lacks
//! some of them. Its offsets would otherwise be used again.

use std::sync::Arc;

use metadata::{MetadataImage, PartitionImage};
use storage::{History, PartitionLog, ProducerSnapshot};
use tiered::{RemoteError, StoredPartition};
use wire::ids::{DirectoryId, Offset, TopicIdPartition};

use super::ReplicaManager;
use super::damage::STORE_TIMEOUT;
use super::reconcile::RETRY_DELAY;
use super::removed_directories::allows_loss;
use crate::config::is_tiered;
use crate::replica::partition::Partition;

impl ReplicaManager {
    /// Returns whether the replica may take its role.
    pub(super) async fn continue_from_store(
        &self,
        partition: &Arc<Partition>,
        wanted: &PartitionImage,
        image: &MetadataImage,
    ) -> bool {
        let log = partition.log();
        let assigned = wanted.directory_of(self.node_id());
        // A leader from the ISR or the ELR has every committed record.
        let is_last_resort = match wanted.leader {
            Some(leader) => {
                leader == self.node_id() && wanted.recovering && partition.leading(|_| ()).is_none()
            }
            None => assigned == Some(DirectoryId::LOST) && is_replacement(log),
        };
        if !is_last_resort {
            return true;
        }
        if is_replacement(log) {
            let continued = async {
                let stored = self.stored(partition.id(), image, log.start_offset()).await?;
                continue_after(partition, stored).await
            };
            let Err(error) = continued.await else { return true };
            self.retry_offline(partition.id(), assigned, &error).await;
            return false;
        }

        if allows_loss(image, partition.name()) {
            return true;
        }
        // This is every start of a partition's only replica after a crash, so a failing store must not stop it.
        let stored =
            tokio::time::timeout(STORE_TIMEOUT, self.stored(partition.id(), image, log.end_offset()));
        let Ok(Ok(stored)) = stored.await else {
            tracing::warn!(partition = %partition.name(), "leading without knowing whether remote storage has later records");
            return true;
        };
        let stored = stored.filter(|stored| extends(stored, &log.history()));
        let Err(error) = continue_after(partition, stored).await else { return true };
        self.retry_offline(partition.id(), assigned, &error).await;
        false
    }

    /// The partition's remote log, if it is tiered and the store has records at `from` or later.
    pub(super) async fn stored(
        &self,
        id: &TopicIdPartition,
        image: &MetadataImage,
        from: Offset,
    ) -> Result<Option<StoredPartition>, RemoteError> {
        let (topic_id, index) = (id.topic_id, id.topic_partition.partition);
        let Some(tier) = self.tier().filter(|_| is_tiered(image, &id.topic_partition.topic)) else {
            return Ok(None);
        };
        if !tier.reaches(topic_id, index, from).await? {
            return Ok(None);
        }
        Ok(tier.inspect(topic_id, index).await?.filter(|stored| stored.history.end > from))
    }

    pub(super) async fn retry_offline(
        &self,
        id: &TopicIdPartition,
        assigned: Option<DirectoryId>,
        error: &anyhow::Error,
    ) {
        let name = &id.topic_partition;
        if assigned != Some(DirectoryId::LOST) {
            tracing::error!(partition = %name, %error, "replica is offline until it can continue after its remote records");
        }
        self.report_offline(id, assigned);
        tokio::time::sleep(RETRY_DELAY).await;
        self.reconcile(name.clone());
    }
}

/// Whether the log may stand for a lost one: it has no record, and has never led. The checkpoint files may have told it
/// which offsets it lacks.
fn is_replacement(log: &PartitionLog) -> bool {
    log.latest_epoch().is_none()
        && log.size_bytes() == 0
        && (log.end_offset() == Offset(0) || log.has_holes())
}

/// Whether the remote log is this one with more records. Any other may be a history that the partition has left.
fn extends(stored: &StoredPartition, own: &History) -> bool {
    let has_every_record = match stored.offsets.as_slice() {
        [_] => true,
        ranges => ranges.last().is_some_and(|last| last.start <= own.local_start),
    };
    let agrees = own.epochs.is_empty() || stored.history.ends_with(own.end, own.epoch_at(own.end.plus(-1)));
    has_every_record && agrees
}

async fn continue_after(partition: &Arc<Partition>, stored: Option<StoredPartition>) -> anyhow::Result<()> {
    let Some(StoredPartition { mut history, .. }) = stored else { return Ok(()) };
    partition.stop_following().await;
    let log = partition.log();
    let known_end = log.end_offset();
    history.start = history.start.max(log.start_offset());
    let (start, end) = (history.start, history.end);
    // The producers' later batches are lost, so their sequences and open transactions do not apply.
    log.continue_after(history, ProducerSnapshot::empty()).await?;
    log.lose_until(known_end).await?;
    tracing::warn!(partition = %partition.name(), %start, %end, "continuing after remote records that no replica has");
    Ok(())
}
