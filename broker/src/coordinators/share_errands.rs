//! Background tasks of the group and share coordinators.

use std::sync::Arc;

use coordinator::group::{ErrandKind, Groups};
use coordinator::share::ShareStates;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::ShareKeeper;
use super::shard::Shard;
use crate::replica::Partition;

/// Does what groups ask for, for as long as their coordinator leads.
pub(super) async fn run(shard: Arc<Shard<Groups>>, keeper: Arc<ShareKeeper>) {
    let mut under_way = FuturesUnordered::new();
    loop {
        for errand in shard.with(|groups, _| groups.take_errands()) {
            let keeper = &keeper;
            under_way.push(async move {
                let outcome = match &errand.kind {
                    ErrandKind::Initialize { state_epoch, partitions } => {
                        keeper.initialize(&errand.group_id, *state_epoch, partitions).await
                    }
                    ErrandKind::Forget { partitions } => keeper.forget(&errand.group_id, partitions).await,
                };
                (errand, outcome)
            });
        }
        tokio::select! {
            () = shard.errands.notified() => {}
            Some((errand, outcome)) = under_way.next() => {
                shard.step(|groups, now| groups.returned(errand, outcome, now));
            }
        }
    }
}

/// Deletes what the share states' log does not need any more.
pub(super) async fn cut_log(shard: Arc<Shard<ShareStates>>, replica: Arc<Partition>) {
    loop {
        if let Some(start) = shard.with(|states, _| states.take_redundant())
            && let Err(error) = replica.set_start_offset(start).await
        {
            tracing::debug!(partition = %replica.name(), %error, "cannot advance the start offset of the share state log");
        }
        shard.errands.notified().await;
    }
}
