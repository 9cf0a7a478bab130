//! Lets a log that is elected as a last resort continue after the partition's records in remote storage, if it lacks
//! some of them. Its offsets would otherwise be used again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use metadata::{MetadataImage, PartitionImage};
use storage::{History, PartitionLog, ProducerSnapshot};
use tiered::{RemoteError, StoredPartition, Tier};
use wire::ids::{BrokerId, DirectoryId, Offset, TopicIdPartition, TopicName};

use super::ReplicaManager;
use super::damage::STORE_TIMEOUT;
use crate::config::is_tiered;
use crate::replica::partition::Partition;

impl ReplicaManager {
    /// Returns whether a tiered `log` without records was created for a partition that may have had some. A new log is
    /// marked on disk, because nothing else tells it from one that was never written to.
    pub(super) async fn note_replacement(
        &self,
        log: &PartitionLog,
        is_new: bool,
        wanted: &PartitionImage,
    ) -> bool {
        let me = self.node_id();
        let image = Arc::clone(&self.metadata.borrow().image);
        if self.tier_of(&image, &log.topic_partition().topic).is_none() || !is_blank(log) {
            return false;
        }
        // The directory is reported after the mark is made, so this also covers a crash before that.
        let assigned = wanted.directory_of(me);
        let was_elsewhere = is_elsewhere(log, assigned) || assigned == Some(DirectoryId::LOST);
        if is_complete(wanted, me) && !was_elsewhere {
            return false;
        }
        if !is_new && !was_elsewhere {
            return !matches!(log.is_replacement().await, Ok(false));
        }
        if let Err(error) = log.set_replacement(true).await {
            tracing::warn!(partition = %log.topic_partition(), %error, "cannot mark the log as a replacement");
        }
        true
    }

    /// Returns whether the replica may take its role.
    pub(super) async fn continue_from_store(
        &self,
        partition: &Arc<Partition>,
        wanted: &PartitionImage,
        image: &MetadataImage,
    ) -> bool {
        let me = self.node_id();
        let assigned = wanted.directory_of(me);
        let is_waiting = assigned == Some(DirectoryId::LOST) && is_replacement(partition);
        // A leader from the ISR or the ELR has every committed record.
        let is_last_resort = match wanted.leader {
            Some(leader) => leader == me && wanted.recovering && partition.leading(|_| ()).is_none(),
            None => is_waiting,
        };
        let continued = if !is_last_resort && is_waiting && wanted.recovering {
            // The leader may be waiting for the store too. If this replica came online meanwhile, they would be
            // elected in turn for as long as the store fails.
            self.stored(partition.id(), image, Offset(0)).await.map(drop).map_err(Into::into)
        } else if !is_last_resort {
            Ok(())
        } else if is_replacement(partition) {
            self.continue_replacement(partition, image).await
        } else {
            self.continue_stale(partition, wanted, image).await
        };
        if let Err(error) = continued {
            self.retry_offline(partition.id(), assigned, "continue after its remote records", &error).await;
            return false;
        }

        if (wanted.leader == Some(me) || is_complete(wanted, me))
            && !is_elsewhere(partition.log(), assigned)
            && partition.remote.is_replacement.swap(false, Ordering::Relaxed)
            && let Err(error) = partition.log().set_replacement(false).await
        {
            tracing::warn!(partition = %partition.name(), %error, "cannot remove the mark of a replacement");
        }
        true
    }

    /// Fails while the store does, because only the store knows which offsets are used.
    async fn continue_replacement(
        &self,
        partition: &Arc<Partition>,
        image: &MetadataImage,
    ) -> anyhow::Result<()> {
        let log = partition.log();
        let stored = self.stored(partition.id(), image, log.start_offset()).await?;
        let Some(StoredPartition { mut history, .. }) = stored else { return Ok(()) };
        partition.stop_following().await;
        history.start = history.start.max(log.start_offset());
        // The producers' later batches are lost, so their sequences and open transactions do not apply.
        continue_after(partition, history, ProducerSnapshot::empty()).await
    }

    /// This is every start of a partition's only replica after a crash, so a failing store must not stop it. It fails
    /// only once the store has shown that the log is stale, and the topic does not allow unclean elections.
    async fn continue_stale(
        &self,
        partition: &Arc<Partition>,
        wanted: &PartitionImage,
        image: &MetadataImage,
    ) -> anyhow::Result<()> {
        let (name, log) = (partition.name(), partition.log());
        let known_end = log.end_offset();
        let from = match tokio::time::timeout(STORE_TIMEOUT, self.stale_from(partition, image)).await {
            Ok(Ok(Some(from))) => from,
            Ok(Ok(None)) => return Ok(()),
            Ok(Err(_)) | Err(_) => {
                tracing::warn!(partition = %name, "leading without knowing whether remote storage has later records");
                return Ok(());
            }
        };

        let Some(remote) = partition.remote_log() else { return Ok(()) };
        partition.stop_following().await;
        if from < known_end {
            log.truncate_to(from).await?;
        }
        let own = self.logs.directories().into_iter().find(|it| it.id == Some(log.directory()));
        let room_bytes = own.map_or(0, |it| it.usable_bytes / 2);
        let caught_up = remote.catch_up(wanted.leader_epoch, room_bytes).await;
        let end = log.end_offset();
        if end > from {
            tracing::warn!(partition = %name, start = %from, %end, "appended remote records that no replica has");
        }
        if end < known_end {
            log.lose_until(known_end).await?;
        }
        match caught_up {
            Ok(Some(restart)) => continue_after(partition, restart.history, restart.producers).await,
            Ok(None) => Ok(()),
            Err(error) if error.is_loss() || self.allows_loss(image, name) => {
                tracing::warn!(partition = %name, %error, "leading without the later records in remote storage");
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// The offset from which the store has later records or transaction outcomes than the log, if it has any.
    async fn stale_from(
        &self,
        partition: &Partition,
        image: &MetadataImage,
    ) -> Result<Option<Offset>, RemoteError> {
        let (name, log) = (partition.name(), partition.log());
        let Some(tier) = self.tier_of(image, &name.topic) else { return Ok(None) };
        let end = log.end_offset();
        // Lost records at the log's end count as its last known epoch. No repair accepts copies of a later one.
        if let Some(lost) = log.damage().pop()
            && lost.offsets.end == end
            && let Some(stored) = self.stored(partition.id(), image, lost.offsets.start).await?
        {
            let last = end.min(stored.history.end).plus(-1);
            if Some(stored.history.epoch_at(last)) > log.latest_epoch() {
                return Ok(Some(lost.offsets.start));
            }
        }
        // A log that has every remote record may still lack the markers of their transactions.
        let first_needed = log.first_open_transaction().map_or(end, |start| start.max(log.start_offset()));
        let is_stale = tier.reaches(partition.id().topic_id, name.partition, first_needed).await?;
        Ok(is_stale.then_some(end))
    }

    /// The store, if the topic is tiered.
    fn tier_of(&self, image: &MetadataImage, topic: &TopicName) -> Option<&Tier> {
        if is_tiered(image, topic) { self.tier() } else { None }
    }

    /// The partition's remote log, if it is tiered and the store has or had records at `from` or later.
    async fn stored(
        &self,
        id: &TopicIdPartition,
        image: &MetadataImage,
        from: Offset,
    ) -> Result<Option<StoredPartition>, RemoteError> {
        let (topic_id, index) = (id.topic_id, id.topic_partition.partition);
        let Some(tier) = self.tier_of(image, &id.topic_partition.topic) else { return Ok(None) };
        if !tier.reaches(topic_id, index, from).await? {
            return Ok(None);
        }
        Ok(tier.inspect(topic_id, index).await?.filter(|stored| stored.history.end > from))
    }
}

/// Whether the replica is known to have every committed record, as those of a new partition do.
fn is_complete(partition: &PartitionImage, replica: BrokerId) -> bool {
    partition.leader.is_some() && !partition.recovering && partition.isr.contains(&replica)
}

/// Whether what the metadata says about the replica is about a log in another directory.
fn is_elsewhere(log: &PartitionLog, assigned: Option<DirectoryId>) -> bool {
    match assigned {
        None | Some(DirectoryId::UNASSIGNED | DirectoryId::LOST) => false,
        Some(assigned) => !log.directory().is_named_by(assigned),
    }
}

/// Whether the log stands for a lost one, and has no record yet. The checkpoint files may have told it which offsets it
/// lacks.
fn is_replacement(partition: &Partition) -> bool {
    let log = partition.log();
    let is_marked = partition.remote.is_replacement.load(Ordering::Relaxed) && is_blank(log);
    log.latest_epoch().is_none() && log.size_bytes() == 0 && (is_marked || log.has_holes())
}

/// Whether the log has no local or remote record, and nothing shows that it had one. It may know a leader's start.
fn is_blank(log: &PartitionLog) -> bool {
    let has_no_history = log.latest_epoch().is_none() && log.size_bytes() == 0;
    log.end_offset() == Offset(0) || (has_no_history && log.start_offset() == log.end_offset())
}

async fn continue_after(
    partition: &Partition,
    history: History,
    producers: ProducerSnapshot,
) -> anyhow::Result<()> {
    let log = partition.log();
    let known_end = log.end_offset();
    let (start, end) = (history.start, history.end);
    log.continue_after(history, producers).await?;
    log.lose_until(known_end).await?;
    tracing::warn!(partition = %partition.name(), %start, %end, "continuing after remote records that no replica has");
    Ok(())
}
