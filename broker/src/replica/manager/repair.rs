//! Repairs damaged logs, and drops damaged records at an operator's request.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use metadata::PartitionImage;
use storage::{Damage, PartitionError, RepairError, Repairer, Unsupplied};
use tiered::{Mode, RemoteLog};
use wire::ids::{BrokerId, Offset};

use super::ReplicaManager;
use super::damage::electable;
use crate::config::TopicTiering;
use crate::network::Backoff;
use crate::replica::partition::Partition;
use crate::replica::repair_source::{Copies, OtherReplica};

/// The maximum number of concurrent repairs. Each holds a second copy of a segment on disk.
pub(super) const REPAIRS_MAX: usize = 2;
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// The reason why an operator's request to drop damaged records failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DropError {
    #[error(
        "the records may still exist on {}, which did not respond. The repair is automatic once it is back. \
         Only if its data is gone for good, add --force",
        .0.join(" and ")
    )]
    Unreachable(Vec<String>),
    #[error(
        "{0}. With --force, each of those takes the outcome of its producer's next transaction, so consumers may get \
         aborted records"
    )]
    Undecidable(RepairError),
    #[error(transparent)]
    Other(RepairError),
}

/// One attempt to repair a log.
struct Attempt<'a> {
    repairer: Repairer<'a, Copies>,
    brokers: Vec<BrokerId>,
}

impl Attempt<'_> {
    /// The repair sources that did not respond. Each is a broker id, or `None` for remote storage.
    fn unreachable(&self) -> impl Iterator<Item = Option<BrokerId>> {
        self.repairer.unreachable().iter().map(|source| self.brokers.get(*source).copied())
    }

    fn unreachable_names(&self) -> Vec<String> {
        self.unreachable()
            .map(|id| id.map_or_else(|| "remote storage".to_owned(), |id| format!("broker {id}")))
            .collect()
    }
}

impl ReplicaManager {
    fn assignment_of(&self, partition: &Partition) -> Option<PartitionImage> {
        let metadata = self.metadata.borrow();
        let found = metadata.image.partition(partition.id().topic_id, partition.name().partition);
        found.filter(|found| found.replicas.contains(&self.config.node_id)).cloned()
    }

    /// The remote log, if it may hold copies of the partition's records.
    pub(crate) fn remote_copies(&self, partition: &Partition) -> Option<Arc<RemoteLog>> {
        let log = partition.log();
        let is_tiered =
            TopicTiering::mode(&self.metadata.borrow().image, &partition.name().topic) != Mode::Off;
        if is_tiered || log.start_offset() < log.local_start_offset() {
            partition.remote_log().cloned()
        } else {
            None
        }
    }

    /// Whether to attempt a repair of the partition's log. A failed repair is retried as long as other copies
    /// exist, or the disk may return the records after all.
    pub(super) fn needs_repair(&self, partition: &Partition) -> bool {
        let damage = partition.log().damage();
        if damage.is_empty() {
            return false;
        }
        let Some(assignment) = self.assignment_of(partition) else { return false };
        assignment.replicas.len() > 1
            || self.remote_copies(partition).is_some()
            || damage.iter().any(|damage| !damage.is_unrepairable || damage.is_unreadable)
    }

    pub(super) fn start_repair(self: &Arc<Self>, partition: &Arc<Partition>) {
        let Ok(running) = Arc::clone(&partition.repairing).try_lock_owned() else { return };
        let manager = Arc::clone(self);
        let partition = Arc::clone(partition);
        self.spawn(async move {
            let mut backoff = Backoff::up_to(BACKOFF_MAX);
            while manager.needs_repair(&partition) {
                let result = manager.repair(&partition).await;
                // Re-evaluate this replica's role after each repair attempt. A damaged replica leaves leadership to
                // another replica only while one is available, and that replica may have failed in the meantime.
                manager.reconcile(partition.name().clone());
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

    /// Tries once to repair each damaged range. Records that every replica lost in a power loss are dropped, but only
    /// the leader makes that decision, so that all replicas drop the same ranges.
    async fn repair(&self, partition: &Partition) -> Result<(), PartitionError> {
        let _permit = self.repairs.acquire().await;
        let assignment = self.assignment_of(partition);
        let decides = partition.leading(|_| ()).is_some()
            || assignment.as_ref().is_some_and(|it| it.replicas.len() == 1);
        let mut attempt =
            self.attempt(partition, if decides { Unsupplied::DropUnsynced } else { Unsupplied::Keep });
        let name = partition.name();
        let mut outcome = Ok(());
        let is_awaited = |source: Option<BrokerId>| {
            source
                .is_none_or(|id| assignment.as_ref().is_some_and(|it| electable(it).any(|other| other == id)))
        };

        for Damage { offsets, .. } in partition.log().damage_in_repair_order() {
            let dropped_before = attempt.repairer.dropped().len();
            let result = attempt.repairer.repair(&offsets).await;
            let dropped = attempt.repairer.dropped().get(dropped_before..).unwrap_or_default();
            log_dropped(
                partition,
                dropped,
                "gave up unsynced records that a power loss has taken from every copy",
            );

            let first_offset = offsets.start.0;
            let last_offset = offsets.end.0 - 1;
            match result {
                Ok(()) => {
                    tracing::info!(partition = %name, first_offset, last_offset, "repaired damaged records")
                }
                // Keep the first error, such as a lack of space, and try the remaining ranges.
                Err(RepairError::Log(error)) => outcome = outcome.and(Err(error)),
                Err(_) if attempt.unreachable().any(is_awaited) => {}
                Err(_) if partition.log().mark_unrepairable(&offsets) => tracing::error!(
                    partition = %name, first_offset, last_offset, unreachable = ?attempt.unreachable_names(),
                    "no reachable replica has these damaged records: reading them fails, the rest is served. \
                     `plimsoll log-dirs` lists the options"
                ),
                Err(_) => {}
            }
        }
        outcome
    }

    /// Repairs damaged records from other replicas or remote storage, and drops those that cannot be repaired.
    /// Returns the dropped offset ranges, even on failure.
    pub(crate) async fn drop_damaged(
        &self,
        partition: &Partition,
        force: bool,
    ) -> (Vec<Range<Offset>>, Result<(), DropError>) {
        let mut attempt =
            self.attempt(partition, if force { Unsupplied::ForceDrop } else { Unsupplied::Drop });
        let mut result = Ok(());
        for damage in partition.log().damage_in_repair_order() {
            result = result.and(attempt.repairer.repair(&damage.offsets).await);
        }
        log_dropped(
            partition,
            attempt.repairer.dropped(),
            "dropped damaged records at an operator's request",
        );
        let result = result.map_err(|error| match error {
            RepairError::NoCopy => DropError::Unreachable(attempt.unreachable_names()),
            RepairError::Undecidable(_) => DropError::Undecidable(error),
            error => DropError::Other(error),
        });
        let mut dropped = attempt.repairer.dropped().to_vec();
        dropped.sort_by_key(|offsets| offsets.start);
        (dropped, result)
    }

    fn attempt<'a>(&self, partition: &'a Partition, unsupplied: Unsupplied) -> Attempt<'a> {
        let mut brokers = Vec::new();
        if let Some(PartitionImage { replicas, isr, .. }) = self.assignment_of(partition) {
            brokers.extend(replicas.into_iter().filter(|id| *id != self.config.node_id));
            brokers.sort_by_key(|id| !isr.contains(id));
        }
        let replica =
            |id: &BrokerId| OtherReplica::new(*id, self.endpoint(*id, &self.config.fetcher.listener));
        let copies = Copies {
            partition: partition.id().clone(),
            connector: self.connector().clone(),
            replicas: brokers.iter().map(replica).collect(),
            remote: self.remote_copies(partition),
            is_remote_listed: false,
        };
        Attempt { repairer: Repairer::new(partition.log(), copies, unsupplied), brokers }
    }
}

fn log_dropped(partition: &Partition, dropped: &[Range<Offset>], message: &str) {
    for Range { start, end } in dropped {
        tracing::warn!(partition = %partition.name(), first_offset = start.0, last_offset = end.0 - 1, "{message}");
    }
}
