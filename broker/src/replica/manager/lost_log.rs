//! Keeps a partition whose logs are gone from starting again at offset 0.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use metadata::image::ConfigResource;
use metadata::{MetadataImage, PartitionImage};
use storage::ProducerSnapshot;
use tiered::{RemoteError, StoredPartition};
use wire::ids::{DirectoryId, Offset, TopicIdPartition, TopicPartition};

use super::ReplicaManager;
use super::reconcile::RETRY_DELAY;
use crate::config::is_tiered;
use crate::replica::partition::Partition;

const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";

/// Stands for the directories that have left `log.dirs`. It is called when every replica has a log again, to forget
/// them. It may block.
pub(crate) type RemovedDirectories = Box<dyn FnOnce() + Send>;

impl ReplicaManager {
    /// Whether a replica that has no log may get an empty one.
    pub(super) async fn may_create_log(
        &self,
        id: &TopicIdPartition,
        wanted: &PartitionImage,
        image: &MetadataImage,
    ) -> bool {
        let name = &id.topic_partition;
        if !self.may_be_in_removed_directory(wanted) || allows_loss(image, name) {
            return true;
        }
        let stored = self.stored(id, image).await;
        if matches!(stored, Ok(Some(_))) {
            return true;
        }
        let assigned = wanted.directory_of(self.node_id());
        if let Err(error) = stored {
            self.retry_offline(id, assigned, &error.into()).await;
        } else if assigned != Some(DirectoryId::LOST) || !*self.ready.borrow() {
            tracing::error!(
                partition = %name,
                "replica is offline: its log may be in a directory that was removed from log.dirs, and no other \
                 replica leads. Add the directory again, or set {UNCLEAN_ELECTION}=true on the topic to start it empty"
            );
            self.report_offline(id, assigned);
        }
        false
    }

    /// Whether the only records may be in a directory that has left `log.dirs`.
    fn may_be_in_removed_directory(&self, wanted: &PartitionImage) -> bool {
        let me = self.node_id();
        let needs_leader = wanted.leader.is_none_or(|leader| leader == me) && !wanted.adding.contains(&me);
        if !needs_leader || !self.has_removed_directories.load(Ordering::Relaxed) {
            return false;
        }
        match wanted.directory_of(me) {
            // A new partition has no directory yet either, but it has its first leader.
            None | Some(DirectoryId::UNASSIGNED) => wanted.leader.is_none() || wanted.recovering,
            Some(assigned) => {
                !self.logs.directories().iter().filter_map(|it| it.id).any(|own| own.is_named_by(assigned))
            }
        }
    }

    /// Call this once the metadata has caught up.
    pub(super) async fn forget_removed_directories(self: Arc<Self>, forget: RemovedDirectories) {
        let mut reconciled = self.reconciled.subscribe();
        while !self.has_every_log() {
            if reconciled.changed().await.is_err() {
                return;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.has_removed_directories.store(false, Ordering::Relaxed);
        // Ignore the result: it fails only when the broker is stopping, and the next start tries again.
        let _ = tokio::task::spawn_blocking(forget).await;
    }

    fn has_every_log(&self) -> bool {
        let image = Arc::clone(&self.metadata.borrow().image);
        let mut replicas = image.partitions_of(self.node_id());
        replicas.all(|(topic, partition, _)| {
            self.logs.contains(&TopicPartition { topic: topic.name.clone(), partition })
        })
    }

    /// Makes an empty log that is about to lead continue after the partition's records in remote storage. Returns
    /// whether the replica may take its role.
    pub(super) async fn continue_from_store(
        &self,
        partition: &Partition,
        wanted: &PartitionImage,
        image: &MetadataImage,
    ) -> bool {
        let log = partition.log();
        let assigned = wanted.directory_of(self.node_id());
        // A log that has led has an epoch, and one that is elected from the ISR has every record.
        let is_blank = log.end_offset() == Offset(0) && log.latest_epoch().is_none();
        let is_last_resort = match wanted.leader {
            Some(leader) => leader == self.node_id() && wanted.recovering,
            None => assigned == Some(DirectoryId::LOST),
        };
        if !is_blank || !is_last_resort {
            return true;
        }
        let continued = async {
            if let Some(StoredPartition { history, .. }) = self.stored(partition.id(), image).await? {
                let (start, end) = (history.start, history.end);
                // The producers' later batches are lost, so their sequences and open transactions do not apply.
                log.continue_after(history, ProducerSnapshot::empty()).await?;
                tracing::warn!(
                    partition = %partition.name(), %start, %end,
                    "no replica has a log; continuing after the records in remote storage"
                );
            }
            anyhow::Ok(())
        };
        let Err(error) = continued.await else { return true };
        self.retry_offline(partition.id(), assigned, &error).await;
        false
    }

    async fn stored(
        &self,
        id: &TopicIdPartition,
        image: &MetadataImage,
    ) -> Result<Option<StoredPartition>, RemoteError> {
        match self.tier() {
            Some(tier) if is_tiered(image, &id.topic_partition.topic) => {
                tier.inspect(id.topic_id, id.topic_partition.partition).await
            }
            _ => Ok(None),
        }
    }

    async fn retry_offline(
        &self,
        id: &TopicIdPartition,
        assigned: Option<DirectoryId>,
        error: &anyhow::Error,
    ) {
        let name = &id.topic_partition;
        if assigned != Some(DirectoryId::LOST) {
            tracing::error!(partition = %name, %error, "replica is offline until its history can be read from remote storage");
        }
        self.report_offline(id, assigned);
        tokio::time::sleep(RETRY_DELAY).await;
        self.reconcile(name.clone());
    }
}

fn allows_loss(image: &MetadataImage, name: &TopicPartition) -> bool {
    let own = image.config(&ConfigResource::Topic(name.topic.clone()), UNCLEAN_ELECTION);
    let value = own.or_else(|| image.config(&ConfigResource::Broker(None), UNCLEAN_ELECTION));
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
