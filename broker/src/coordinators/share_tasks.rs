//! Background tasks of the group and share coordinators.

use std::sync::Arc;

use coordinator::group::{Groups, PersisterOperation};
use coordinator::share::ShareStates;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::Persister;
use super::shard::Shard;
use crate::replica::Partition;

/// Does what groups ask for, for as long as their coordinator leads.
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
            () = shard.persister_requests.notified() => {}
            Some((persister_request, outcome)) = under_way.next() => {
                shard.step(|groups, now| groups.returned(persister_request, outcome, now));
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
        shard.persister_requests.notified().await;
    }
}
