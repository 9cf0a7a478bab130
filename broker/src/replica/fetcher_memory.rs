//! Bounds the memory of the responses that a broker's replica fetchers receive.
//!
//! When memory is scarce, a fetcher requests fewer bytes instead of waiting. Produce requests hold their memory until
//! they are replicated, so two brokers that follow each other would deadlock if their fetchers waited for that
//! memory. A fetcher also never waits for memory held by another fetcher, because that fetcher's leader may be idle
//! or down.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::watch;
use wire::ids::DirectoryId;

/// The minimum response size that a fetcher is allowed, however many fetchers share the memory. With smaller
/// responses, round trips would dominate replication time.
const RESPONSE_BYTES_MIN: usize = 64 << 10;

/// The memory for responses, divided evenly among the holders of a [`Share`].
#[derive(Clone, Debug)]
pub(super) struct ResponseMemory {
    bytes: usize,
    shares: Arc<AtomicUsize>,
}

/// A claim on the memory for one fetch response, released on drop.
#[derive(Debug)]
pub(super) struct Share(Arc<AtomicUsize>);

impl ResponseMemory {
    pub(super) fn new(bytes: usize) -> Self {
        Self { bytes, shares: Arc::default() }
    }

    pub(super) fn share(&self) -> Share {
        self.shares.fetch_add(1, Ordering::Relaxed);
        Share(Arc::clone(&self.shares))
    }

    /// The `max_bytes` of the next fetch: `configured_bytes`, capped at this fetcher's share of the memory. The
    /// first batch of a response may still exceed it (KIP-74).
    pub(super) fn limit(&self, configured_bytes: i32) -> i32 {
        let share_bytes = self.bytes / self.shares.load(Ordering::Relaxed).max(1);
        configured_bytes.min(share_bytes.max(RESPONSE_BYTES_MIN).try_into().unwrap_or(i32::MAX))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Tracks the log directories in which a fetcher's appends are blocked on the disk. A blocked append keeps its whole
/// fetch response in memory, so the fetcher submits no more records to that directory until the blocked appends
/// finish.
///
/// Each directory maps to a `watch` channel that serves as a reference count: every blocked append holds a receiver,
/// so the channel closes when the last one ends. The channel stores a `Share` of the fetchers' memory budget, which
/// accounts for the response that those appends keep in memory.
#[derive(Debug, Default)]
pub(super) struct BlockedDirectories(HashMap<DirectoryId, watch::Sender<Share>>);

impl BlockedDirectories {
    /// Counts `directory` as blocked until `append` ends.
    pub(super) fn track<F: Future>(
        &mut self,
        directory: DirectoryId,
        memory: &ResponseMemory,
        append: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let pending =
            self.0.entry(directory).or_insert_with(|| watch::Sender::new(memory.share())).subscribe();
        async move {
            let _pending = pending;
            append.await
        }
    }

    /// Returns a future that completes when the appends blocked in `directory` have ended; `None` if there are none.
    pub(super) fn unblocked(&self, directory: DirectoryId) -> Option<impl Future<Output = ()> + use<>> {
        let appends = self.0.get(&directory).filter(|appends| !appends.is_closed())?.clone();
        Some(async move { appends.closed().await })
    }

    /// Releases the memory shares of the directories whose blocked appends have finished.
    pub(super) fn sweep(&mut self) {
        self.0.retain(|_, appends| !appends.is_closed());
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn fetchers_divide_the_memory_and_each_can_always_fetch() {
        let memory = ResponseMemory::new(16 << 20);
        for (fetchers, expected) in [(8, 2 << 20), (1000, 64 << 10), (1, 10 << 20)] {
            let _shares = Vec::from_iter((0..fetchers).map(|_| memory.share()));
            assert_eq!(memory.limit(10 << 20), expected);
            assert_eq!(memory.limit(100), 100);
        }
        assert_eq!(ResponseMemory::new(usize::MAX).limit(i32::MAX), i32::MAX);
    }

    #[test]
    fn a_blocked_directory_holds_one_share_until_its_last_append_ends() {
        let [stalled, healthy] = [1001, 1002].map(|id| DirectoryId(uuid::Uuid::from_u128(id)));
        let memory = ResponseMemory::new(16 << 20);
        let _fetcher = memory.share();
        let mut directories = BlockedDirectories::default();
        let appends = [(); 3].map(|()| directories.track(stalled, &memory, async {}));
        assert!(directories.unblocked(healthy).is_none());

        let mut unblocked = Box::pin(directories.unblocked(stalled).unwrap());
        for append in appends {
            directories.sweep();
            assert_eq!(memory.limit(i32::MAX), 8 << 20);
            assert!((&mut unblocked).now_or_never().is_none());
            append.now_or_never().unwrap();
        }

        assert!(unblocked.now_or_never().is_some() && directories.unblocked(stalled).is_none());
        directories.sweep();
        assert_eq!(memory.limit(i32::MAX), 16 << 20);
    }
}
