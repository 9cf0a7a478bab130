//! Keeps a partition from going on without the records in a directory that has left `log.dirs`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use metadata::image::ConfigResource;
use metadata::{MetadataImage, PartitionImage};
use wire::ids::{DirectoryId, TopicIdPartition, TopicPartition};

use super::ReplicaManager;
use super::reconcile::RETRY_DELAY;

const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";

/// Stands for the directories that have left `log.dirs`. It is called when every replica has a log again, to forget
/// them. It may block.
pub(crate) type RemovedDirectories = Box<dyn FnOnce() + Send>;

impl ReplicaManager {
    /// Whether a replica that has no log may get an empty one.
    pub(super) fn may_create_log(
        &self,
        id: &TopicIdPartition,
        wanted: &PartitionImage,
        image: &MetadataImage,
    ) -> bool {
        let name = &id.topic_partition;
        if !self.waits_for_removed_directory(name, wanted, image) {
            return true;
        }
        let assigned = wanted.directory_of(self.node_id());
        if assigned != Some(DirectoryId::LOST) || !*self.ready.borrow() {
            tracing::error!(
                partition = %name,
                "replica is offline: its log may be in a directory that was removed from log.dirs or is not mounted, \
                 and no other replica leads. Add or mount the directory again, or set {UNCLEAN_ELECTION}=true on the \
                 topic to give up its local records"
            );
            self.report_offline(id, assigned);
        }
        false
    }

    pub(super) fn waits_for_removed_directory(
        &self,
        name: &TopicPartition,
        wanted: &PartitionImage,
        image: &MetadataImage,
    ) -> bool {
        self.may_be_in_removed_directory(wanted) && !self.allows_loss(image, name)
    }

    /// Whether the only records may be in a directory that has left `log.dirs`.
    pub(super) fn may_be_in_removed_directory(&self, wanted: &PartitionImage) -> bool {
        let me = self.node_id();
        let needs_leader = wanted.leader.is_none_or(|leader| leader == me) && !wanted.adding.contains(&me);
        if !needs_leader || !self.has_removed_directories.load(Ordering::Relaxed) {
            return false;
        }
        match wanted.directory_of(me) {
            // A new partition has no directory yet either, but it has its first leader.
            None | Some(DirectoryId::UNASSIGNED) => wanted.leader.is_none() || wanted.recovering,
            Some(assigned) => !self.has_directory(assigned),
        }
    }

    /// Whether `assigned` names a directory in `log.dirs`.
    pub(super) fn has_directory(&self, assigned: DirectoryId) -> bool {
        self.logs.directories().iter().filter_map(|it| it.id).any(|own| own.is_named_by(assigned))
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

    /// Whether the operator has chosen availability over the topic's records.
    pub(super) fn allows_loss(&self, image: &MetadataImage, name: &TopicPartition) -> bool {
        let of_topic = image.config(&ConfigResource::Topic(name.topic.clone()), UNCLEAN_ELECTION);
        let value = of_topic.or_else(|| self.dynamic_config(image, UNCLEAN_ELECTION));
        value.map_or(self.is_unclean_by_default, |value| value.trim().eq_ignore_ascii_case("true"))
    }
}
