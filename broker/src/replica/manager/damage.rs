//! The role of a replica with a damaged log, and the task that repairs it.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use metadata::{MetadataImage, PartitionImage};
use storage::{Damage, PartitionError, PartitionLog};
use wire::ids::{BrokerId, DirectoryId, Offset, TopicIdPartition};

use super::ReplicaManager;
use crate::network::Backoff;
use crate::replica::partition::Partition;
use crate::replica::repair::{RepairError, Repairer, Unavailable};
use crate::replica::repair_source::RepairSource;

/// Each running repair holds a second copy of a segment on disk.
pub(super) const REPAIRS_MAX: usize = 2;
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// The roles that a replica's log is fit for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fitness {
    /// It is intact, or no replica is better.
    Any,
    /// It leaves the leadership to another replica.
    Follower,
    /// Its end is lost, so a fetch from there would acknowledge records that it lacks.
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
        let (me, log) = (self.config.node_id, partition.log());
        let is_idle = partition.following().is_none() && partition.leading(|_| ()).is_none();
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
        let is_successor = |broker: BrokerId| {
            broker != me
                && wanted.directory_of(broker) != Some(DirectoryId::LOST)
                && (is_tail(&damage) || image.broker(broker).is_some_and(|broker| !broker.fenced))
        };
        match (electable(wanted).any(is_successor), is_tail(&damage)) {
            (false, _) => Fitness::Any,
            (true, false) => Fitness::Follower,
            (true, true) => Fitness::None,
        }
    }

    /// Has the controller move the leadership away from a replica whose log cannot be opened.
    pub(super) fn report_offline(&self, id: &TopicIdPartition, assigned: Option<DirectoryId>) {
        self.assign_directory(id, assigned, DirectoryId::LOST);
    }

    /// Keeps a replica whose directory was missing at start-up from leading as if it had always been empty.
    pub(super) async fn note_lost_directory(&self, log: &PartitionLog, wanted: &PartitionImage) {
        let may_lead = wanted.leader.is_none() || electable(wanted).any(|it| it == self.config.node_id);
        let is_starting = !*self.ready.borrow();
        if is_starting
            && may_lead
            && let Err(error) = self.logs.restore_lost_offsets(log).await
        {
            tracing::error!(partition = %log.topic_partition(), %error, "cannot record the loss of a partition's directory");
        }
    }

    fn assignment_of(&self, partition: &Partition) -> Option<PartitionImage> {
        let metadata = self.metadata.borrow();
        let found = metadata.image.partition(partition.id().topic_id, partition.name().partition);
        found.filter(|found| found.replicas.contains(&self.config.node_id)).cloned()
    }

    /// A failed repair is retried for as long as there are other replicas.
    fn needs_repair(&self, partition: &Partition) -> bool {
        partition.log().damage().iter().any(|damage| {
            self.assignment_of(partition).is_some_and(|it| it.replicas.len() > 1 || !damage.is_unrepairable)
        })
    }

    fn start_repair(self: &Arc<Self>, partition: &Arc<Partition>) {
        let Ok(running) = Arc::clone(&partition.repairing).try_lock_owned() else { return };
        let (manager, partition) = (Arc::clone(self), Arc::clone(partition));
        self.spawn(async move {
            let mut backoff = Backoff::up_to(BACKOFF_MAX);
            while manager.needs_repair(&partition) {
                let result = manager.repair(&partition).await;
                backoff.wait().await;
                match result {
                    Ok(()) => {}
                    Err(PartitionError::Closed) => break,
                    Err(error) => {
                        tracing::warn!(partition = %partition.name(), %error, "cannot repair the log now")
                    }
                }
            }
            drop(running);
            manager.reconcile(partition.name().clone());
        });
    }

    /// Tries each damaged range once.
    async fn repair(self: &Arc<Self>, partition: &Partition) -> Result<(), PartitionError> {
        let _permit = self.repairs.acquire().await;
        let (name, mut repairer) = (partition.name(), self.repairer(partition, Unavailable::Keep));
        for Damage { offsets, .. } in partition.log().damage() {
            let (first_offset, last_offset) = (offsets.start.0, offsets.end.0 - 1);
            match repairer.repair(&offsets).await {
                Ok(()) => {
                    tracing::info!(partition = %name, first_offset, last_offset, "repaired damaged records")
                }
                Err(RepairError::Log(error)) => return Err(error),
                Err(RepairError::NoCopy(unreachable)) => {
                    let assignment = self.assignment_of(partition);
                    let is_pending =
                        assignment.is_some_and(|it| electable(&it).any(|id| unreachable.contains(&id)));
                    if !is_pending && partition.log().mark_unrepairable(&offsets) {
                        tracing::error!(
                            partition = %name, first_offset, last_offset, ?unreachable,
                            "no reachable replica has these damaged records: reading them fails, the rest is served. \
                             `plimsoll log-dirs` lists the options"
                        );
                        self.reconcile(name.clone());
                    }
                }
            }
        }
        Ok(())
    }

    /// Repairs what the other replicas can supply and drops the rest. Returns the dropped ranges, also on
    /// failure.
    pub(crate) async fn drop_damaged(
        &self,
        partition: &Partition,
        unavailable: Unavailable,
    ) -> (Vec<Range<Offset>>, Result<(), RepairError>) {
        let (mut repairer, mut result) = (self.repairer(partition, unavailable), Ok(()));
        for damage in partition.log().damage() {
            result = result.and(repairer.repair(&damage.offsets).await);
        }
        for dropped in &repairer.dropped {
            let (partition, first_offset, last_offset) =
                (partition.name(), dropped.start.0, dropped.end.0 - 1);
            tracing::warn!(%partition, first_offset, last_offset, "dropped damaged records at an operator's request");
        }
        (repairer.dropped, result)
    }

    fn repairer<'a>(&self, partition: &'a Partition, unavailable: Unavailable) -> Repairer<'a> {
        let replicas = self.assignment_of(partition).map(|mut it| {
            it.replicas.sort_by_key(|replica| !it.isr.contains(replica));
            it.replicas
        });
        let others = replicas.into_iter().flatten().filter(|replica| *replica != self.config.node_id);
        let source = |id| {
            RepairSource::new(
                id,
                partition.id().clone(),
                self.endpoint(id, &self.config.fetcher.listener),
                self.connector().clone(),
            )
        };
        Repairer {
            log: partition.log(),
            sources: others.map(source).collect(),
            unavailable,
            dropped: Vec::new(),
        }
    }
}

/// The replicas that the controller may elect because it takes them to have every committed record.
fn electable(partition: &PartitionImage) -> impl Iterator<Item = BrokerId> {
    let last_known = partition.last_eligible.iter().filter(|_| partition.leader.is_none());
    partition.isr.iter().chain(&partition.eligible).chain(last_known).copied()
}
