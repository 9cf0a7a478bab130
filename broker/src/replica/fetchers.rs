//! Assigns followed partitions to the `num.replica.fetchers` fetchers of their leader.

use std::collections::HashMap;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use wire::ids::BrokerId;

use super::fetcher::{Fetcher, FetcherContext, Released};
use super::partition::Partition;
use super::role::Following;

const COUNT_MAX: usize = 64;

/// All fetchers of this broker.
#[derive(Debug)]
pub(super) struct Fetchers {
    pub(super) context: FetcherContext,
    count: watch::Sender<usize>,
    leaders: Mutex<HashMap<BrokerId, mpsc::UnboundedSender<Arc<Partition>>>>,
}

impl Fetchers {
    pub(super) fn new(context: FetcherContext) -> Self {
        Self { context, count: watch::Sender::new(1), leaders: Mutex::default() }
    }

    pub(super) fn set_count(&self, count: usize) {
        let count = count.clamp(1, COUNT_MAX);
        self.count.send_if_modified(|current| std::mem::replace(current, count) != count);
    }

    /// Replicates `partition` from its current leader until that leader changes.
    pub(super) fn follow(&self, partition: &Arc<Partition>, spawn: impl FnOnce(BoxFuture<'static, ()>)) {
        let Some(Following { leader, .. }) = partition.following() else { return };
        let mut leaders = self.leaders.lock();
        let added = leaders.entry(leader).or_insert_with(|| {
            let (added, partitions) = mpsc::unbounded_channel();
            spawn(distribute(self.context.clone(), leader, self.count.subscribe(), partitions).boxed());
            added
        });
        // Ignore the result: sending fails only after the replica manager has stopped.
        let _ = added.send(Arc::clone(partition));
    }
}

/// Runs the fetchers for one leader. When `num.replica.fetchers` changes, the old fetchers all stop before the new
/// ones start, so that two fetchers never fetch the same partition.
async fn distribute(
    context: FetcherContext,
    leader: BrokerId,
    mut count: watch::Receiver<usize>,
    mut added: mpsc::UnboundedReceiver<Arc<Partition>>,
) {
    let mut unassigned = Vec::new();
    let mut blocked = JoinSet::new();
    loop {
        let mut fetchers = JoinSet::new();
        let start = |_| {
            let (sender, partitions) = mpsc::unbounded_channel();
            fetchers.spawn(Fetcher::new(context.clone(), leader, partitions).run());
            sender
        };
        let senders: Vec<_> = (0..*count.borrow_and_update()).map(start).collect();
        loop {
            unassigned.drain(..).for_each(|partition| assign(&senders, partition));
            tokio::select! {
                Some(partition) = added.recv() => unassigned.push(partition),
                Some(Ok(partitions)) = blocked.join_next() => unassigned = partitions,
                changed = count.changed() => if changed.is_ok() { break } else { return },
            }
        }
        drop(senders);
        for Released { partitions, blocked: appends } in fetchers.join_all().await {
            unassigned.extend(partitions);
            blocked.spawn(async move {
                appends.join_all().await.into_iter().map(|(state, _)| state.partition).collect()
            });
        }
    }
}

/// Assigns `partition` to a fetcher. A topic's partitions are spread round-robin over the fetchers.
fn assign(fetchers: &[mpsc::UnboundedSender<Arc<Partition>>], partition: Arc<Partition>) {
    let first = partition.id().topic_id.0.as_fields().0;
    let index = first.wrapping_add_signed(partition.name().partition) as usize % fetchers.len();
    if let Some(fetcher) = fetchers.get(index) {
        // Ignore the result: a fetcher keeps receiving until its sender is dropped.
        let _ = fetcher.send(partition);
    }
}
