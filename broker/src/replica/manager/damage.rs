//! Decides whether a replica with a damaged log may lead or follow.

use std::sync::Arc;
use std::time::Duration;

use metadata::{MetadataImage, PartitionImage};
use storage::{Damage, PartitionError};
use wire::ids::{BrokerId, DirectoryId, TopicId, TopicIdPartition, TopicPartition};

use super::ReplicaManager;
use crate::replica::partition::Partition;

/// How long a partition's only replica waits, after a power loss, to learn whether remote storage has the records
/// that it lost. The replica cannot become leader while it waits.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a replica may lead or follow, given the damage to its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fitness {
    /// The replica may lead or follow: its log is intact, or no better replica is available.
    Any,
    /// The replica may follow, but another replica must lead.
    Follower,
    /// The replica may neither lead nor follow, because the records just below its log end offset are lost. A fetch
    /// from that offset would tell the leader that this replica has them.
    None,
}

impl ReplicaManager {
    /// Starts the repair of a damaged log, and decides which roles it may take meanwhile.
    pub(super) async fn handle_damage(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        wanted: &PartitionImage,
        image: &MetadataImage,
    ) -> Fitness {
        let me = self.config.node_id;
        let log = partition.log();
        let is_idle = partition.following().is_none() && partition.leading(|_| ()).is_none();
        if is_idle
            && wanted.replicas == [me]
            && log.has_holes()
            && let Err(error) = self.truncate_unsynced(partition, wanted).await
        {
            tracing::warn!(partition = %partition.name(), %error, "cannot truncate the log after a power loss");
        }

        let is_tail = |damage: &Damage| is_idle && damage.offsets.end == log.end_offset();
        if log.damage().last().is_some_and(is_tail)
            && wanted.leader.is_some()
            && !electable(wanted).any(|it| it == me)
        {
            tracing::info!(partition = %partition.name(), "fetching the lost end of the log from the leader");
            if let Err(error) = log.truncate_damaged_tail().await {
                tracing::warn!(partition = %partition.name(), %error, "cannot truncate the damaged end of the log");
            }
        }

        if self.needs_repair(partition) {
            self.start_repair(partition);
        }

        let Some(damage) = log.damage().into_iter().rfind(|damage| !damage.is_unrepairable) else {
            return Fitness::Any;
        };
        let is_successor = |id: BrokerId| {
            let Some((broker, directory)) = image.broker(id).zip(wanted.directory_of(id)) else {
                return false;
            };
            // Decide whether replica `id` could lead instead of this damaged one. Normally its broker must be active.
            // If the damage is at the end of this log, a fenced broker is also worth waiting for, because it may
            // still have the lost records. A replica on a failed disk never counts.
            let is_available =
                is_tail(&damage) && broker.fenced || broker.is_active() && broker.has_directory(directory);
            id != me && directory != DirectoryId::LOST && is_available
        };
        match (electable(wanted).any(is_successor), is_tail(&damage)) {
            (false, _) => Fitness::Any,
            (true, false) => Fitness::Follower,
            (true, true) => Fitness::None,
        }
    }

    /// Truncates a partition's only replica at the first gap left by a power loss. If remote storage may have the
    /// missing records, the gap is left to be repaired instead.
    async fn truncate_unsynced(
        &self,
        partition: &Partition,
        wanted: &PartitionImage,
    ) -> Result<(), PartitionError> {
        let Some(hole) = partition.log().first_unsynced_hole().await? else { return Ok(()) };
        if let Some(remote) = self.remote_copies(partition) {
            let copied_end = tokio::time::timeout(STORE_TIMEOUT, remote.confirmed_end()).await;
            if !matches!(copied_end, Ok(Ok(end)) if end <= hole) {
                return Ok(());
            }
        }
        partition.log().truncate_unsynced(wanted.leader_epoch).await.map(drop)
    }

    /// Assigns a replica whose log cannot be opened to the LOST directory, so that the controller elects
    /// another leader.
    pub(super) fn report_offline(&self, id: &TopicIdPartition, assigned: Option<DirectoryId>) {
        self.assign_directory(id, assigned, DirectoryId::LOST);
    }

    /// If the partition's directory was missing at start-up, its checkpointed offsets are needed for as long as this
    /// replica could be elected. It would otherwise use them again.
    pub(super) fn reconcile_lost_offsets(
        &self,
        name: &TopicPartition,
        wanted: Option<(TopicId, &PartitionImage)>,
        image: &MetadataImage,
    ) {
        if self.logs.lost_end(name).is_none() {
            return;
        }
        // A checkpoint has no topic id, and other replicas can begin a new topic while this broker is down.
        let may_be_of_earlier_topic =
            |it: &PartitionImage| it.replicas.len() > 1 && image.removals().was_deleted(&name.topic);
        let may_lead =
            |it: &PartitionImage| it.leader.is_none() || electable(it).any(|id| id == self.node_id());
        let topic_id = match wanted {
            Some((topic_id, partition)) if may_lead(partition) && !may_be_of_earlier_topic(partition) => {
                Some(topic_id)
            }
            _ => None,
        };
        self.logs.keep_lost_offsets_for(name, topic_id);
    }
}

/// The replicas that the controller may elect, because it assumes that they have every committed record.
pub(super) fn electable(partition: &PartitionImage) -> impl Iterator<Item = BrokerId> {
    let last_known = partition.last_eligible.iter().filter(|_| partition.leader.is_none());
    partition.isr.iter().chain(&partition.eligible).chain(last_known).copied()
}
