//! Runs remote reads in the background, so that a slow object store does not delay the other partitions of a
//! fetch.

use std::collections::HashMap;
use std::sync::Arc;
use std::task::Poll;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use wire::ids::Offset;

use super::read::select;
use super::{RemoteLog, RemoteRecords};
use crate::RemoteError;
use crate::cache::RESERVED_FOR;

type Reading = Shared<BoxFuture<'static, Result<RemoteRecords, RemoteError>>>;

/// Background remote reads whose results no fetch has picked up yet, keyed by start offset.
#[derive(Debug, Default)]
pub(super) struct PendingReads(Mutex<HashMap<Offset, Reading>>);

impl RemoteLog {
    /// A non-blocking [`read`](Self::read). Returns the records if they are already in memory. Otherwise continues
    /// the read in the background, and calls `wake` when the result is ready to be polled.
    pub fn poll_read(
        self: &Arc<Self>,
        from: Offset,
        max_bytes: usize,
        wake: impl FnOnce() + Send + 'static,
    ) -> Poll<Result<RemoteRecords, RemoteError>> {
        let mut pending = self.pending.0.lock();
        if let Some(reading) = pending.get(&from) {
            let Some(result) = reading.peek().cloned() else { return Poll::Pending };
            pending.remove(&from);
            return Poll::Ready(result.map(|records| limited(records, from, max_bytes)));
        }
        let log = Arc::clone(self);
        let reading = async move { log.read(from, max_bytes).await }.boxed().shared();
        if let Some(result) = reading.clone().now_or_never() {
            return Poll::Ready(result);
        }
        // If too many remote reads are in flight, start no new read. The client's next fetch retries.
        let Ok(permit) = Arc::clone(&self.tier.reads).try_acquire_owned() else { return Poll::Pending };
        pending.insert(from, reading.clone());
        let log = Arc::clone(self);
        tokio::spawn(async move {
            let identity = reading.downgrade();
            drop(reading.await);
            drop(permit);
            wake();
            tokio::time::sleep(RESERVED_FOR).await;
            // If no fetch has collected the result by now, assume that the client is gone and discard it.
            if identity.and_then(|identity| identity.upgrade()).is_some() {
                log.pending.0.lock().remove(&from);
            }
        });
        Poll::Pending
    }
}

/// Trims `records` to `max_bytes`: the fetch that collects a read may have a lower limit than the one that started
/// it.
fn limited(records: RemoteRecords, from: Offset, max_bytes: usize) -> RemoteRecords {
    let (batches, next_offset) = select(&records.batches, &(from..records.next_offset), max_bytes);
    RemoteRecords { batches, next_offset: next_offset.unwrap_or(records.next_offset), ..records }
}
