//! Background tasks of the group and share coordinators.

use std::sync::Arc;
use std::time::Duration;

use coordinator::group::{Groups, PersisterOperation};
use coordinator::share::ShareStates;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use metadata::MetadataImage;
use tokio::sync::watch;
use wire::ids::DirectoryId;

use super::Persister;
use super::shard::Shard;
use crate::lifecycle::Metadata;
use crate::replica::Partition;

/// The interval between advances of the log start offset while a disk is full. Each advance costs an fsync.
const SHORT_TRIM_INTERVAL: Duration = Duration::from_millis(500);

/// Sends a group coordinator's share state requests to the share coordinators. Runs while this broker leads the group
/// coordinator's partition.
pub(super) async fn run(shard: Arc<Shard<Groups>>, persister: Arc<Persister>) {
    let mut under_way = FuturesUnordered::new();
    loop {
        for persister_request in shard.with(|groups, _| groups.take_persister_requests()) {
            let persister = &persister;
            under_way.push(async move {
                let outcome = match &persister_request.kind {
                    PersisterOperation::Initialize { state_epoch, partitions } => {
                        persister.initialize(&persister_request.group_id, *state_epoch, partitions).await
                    }
                    PersisterOperation::Forget { partitions } => {
                        persister.forget(&persister_request.group_id, partitions).await
                    }
                };
                (persister_request, outcome)
            });
        }
        tokio::select! {
            () = shard.background_work.notified() => {}
            Some((persister_request, outcome)) = under_way.next() => {
                shard.step(|groups, now| groups.returned(persister_request, outcome, now));
            }
        }
    }
}

/// Advances the start offset of a share state log past its redundant records.
pub(super) async fn trim_log(
    shard: Arc<Shard<ShareStates>>,
    replica: Arc<Partition>,
    mut metadata: watch::Receiver<Metadata>,
) {
    let mut was_short = false;
    loop {
        let is_short = has_saturated_replica(&replica, &metadata.borrow_and_update().image);
        if is_short || was_short {
            shard.step(|states, now| states.set_short_of_space(is_short, now));
        }
        was_short = is_short;

        if let Some(start) = shard.with(|states, _| states.take_redundant())
            && let Err(error) = replica.set_start_offset(start).await
        {
            tracing::debug!(partition = %replica.name(), %error, "cannot advance the start offset of the share state log");
        }
        if is_short {
            tokio::time::sleep(SHORT_TRIM_INTERVAL).await;
            continue;
        }
        tokio::select! {
            () = shard.background_work.notified() => {}
            // Also wake on metadata changes, because the log must be trimmed more often once a follower's disk is
            // full. This broker learns of that from a change in the follower's directory assignment.
            changed = metadata.changed() => if changed.is_err() { return },
        }
    }
}

fn has_saturated_replica(replica: &Partition, image: &MetadataImage) -> bool {
    let assigned = image.partition(replica.id().topic_id, replica.name().partition);
    replica.log().is_saturated()
        || assigned.is_some_and(|it| {
            it.replicas.iter().filter_map(|id| it.directory_of(*id)).any(DirectoryId::is_reserve)
        })
}
