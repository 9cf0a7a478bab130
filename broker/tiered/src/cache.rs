//! The cache of remote blocks, including downloads in progress. It bounds the memory of all remote reads.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;

use crate::RemoteError;
use crate::layout::UploadId;

const BYTES_MAX: u64 = 48 << 20;
/// The minimum size charged to the cache for a download. It bounds the number of small entries.
const WEIGHT_BYTES_MIN: u64 = 256 << 10;
/// Blocks that no reader has used for this long may be evicted.
pub(crate) const RESERVED_FOR: Duration = Duration::from_secs(2);
const KEPT_FOR: Duration = Duration::from_secs(30);

pub(crate) type Download = Shared<BoxFuture<'static, Result<Bytes, RemoteError>>>;

/// Consecutive blocks of one remote data object, downloaded with a single request.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) blocks: Range<usize>,
    pub(crate) download: Download,
}

#[derive(Debug)]
struct Entry {
    segment: UploadId,
    run: Run,
    weight_bytes: u64,
    used_at: Instant,
    /// Whether a reader has read to the end of this entry's blocks.
    is_read: bool,
}

impl Entry {
    fn is_needed(&self) -> bool {
        self.run.download.peek().is_none() || !self.is_read && self.used_at.elapsed() < RESERVED_FOR
    }

    fn has(&self, segment: UploadId, block: usize) -> bool {
        self.segment == segment && self.run.blocks.contains(&block)
    }
}

/// The reason for a download.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// A reader is waiting for the blocks.
    Now,
    /// The blocks are being prefetched.
    Ahead,
}

#[derive(Debug)]
pub(crate) struct BlockCache {
    /// The cache entries, ordered from least to most recently used.
    entries: Mutex<Vec<Entry>>,
    bytes_max: AtomicU64,
}

impl Default for BlockCache {
    fn default() -> Self {
        Self { entries: Mutex::default(), bytes_max: BYTES_MAX.into() }
    }
}

impl BlockCache {
    pub(crate) fn limit(&self, bytes: u64) {
        self.bytes_max.fetch_min(bytes, Ordering::Relaxed);
    }

    /// Returns the cached download that contains the first of `blocks`. On a miss, calls `download` to fetch all of
    /// `blocks`, whose total size is `bytes`. Returns `None` if they do not fit into the cache.
    pub(crate) fn get_or_download(
        &self,
        segment: UploadId,
        (blocks, bytes): (Range<usize>, u64),
        need: Need,
        download: impl FnOnce() -> BoxFuture<'static, Result<Bytes, RemoteError>>,
    ) -> Option<Run> {
        let mut entries = self.entries.lock();
        entries.retain(|entry| !matches!(entry.run.download.peek(), Some(Err(_))));
        if let Some(index) = entries.iter().position(|entry| entry.has(segment, blocks.start)) {
            let entry = Entry { used_at: Instant::now(), ..entries.remove(index) };
            let run = entry.run.clone();
            entries.push(entry);
            return Some(run);
        }
        let weight_bytes = bytes.max(WEIGHT_BYTES_MIN);
        let needed_bytes: u64 = entries.iter().filter(|it| it.is_needed()).map(|it| it.weight_bytes).sum();
        let bytes_max = self.bytes_max.load(Ordering::Relaxed);
        // Limit prefetching to half of the cache, so that the rest stays available for blocks that are needed now.
        let limit = if need == Need::Now { bytes_max } else { bytes_max / 2 };
        // Reject a download that does not fit, unless a reader is waiting for it and no other entry is in use. The
        // exception lets a block larger than the cache be read.
        if needed_bytes + weight_bytes > limit && (need == Need::Ahead || needed_bytes > 0) {
            return None;
        }
        let mut total_bytes = weight_bytes + entries.iter().map(|entry| entry.weight_bytes).sum::<u64>();
        entries.retain(|entry| {
            let is_kept = total_bytes <= bytes_max || entry.is_needed();
            total_bytes -= if is_kept { 0 } else { entry.weight_bytes };
            is_kept
        });
        let run = Run { blocks, download: download().shared() };
        tokio::spawn(run.download.clone());
        entries.push(Entry {
            segment,
            run: run.clone(),
            weight_bytes,
            used_at: Instant::now(),
            is_read: false,
        });
        Some(run)
    }

    /// Marks the cache entry that contains `block` as fully read, which allows its eviction.
    pub(crate) fn mark_read(&self, segment: UploadId, block: usize) {
        self.entries
            .lock()
            .iter_mut()
            .filter(|entry| entry.has(segment, block))
            .for_each(|entry| entry.is_read = true);
    }

    /// Frees the blocks that nobody has used for a while.
    pub(crate) fn trim(&self) {
        self.entries.lock().retain(|entry| entry.is_needed() || entry.used_at.elapsed() < KEPT_FOR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(cache: &BlockCache, block: usize, need: Need) -> Option<Run> {
        cache.get_or_download(UploadId::default(), (block..block + 1, 4 << 20), need, || {
            std::future::pending().boxed()
        })
    }

    #[tokio::test]
    async fn downloads_are_bounded_and_reading_ahead_leaves_room_for_waiting_readers() {
        let cache = BlockCache::default();
        assert_eq!((0..20).filter_map(|block| start(&cache, block, Need::Ahead)).count(), 6);
        assert_eq!((20..40).filter_map(|block| start(&cache, block, Need::Now)).count(), 6);
        assert!(start(&cache, 3, Need::Now).is_some());
    }

    #[tokio::test]
    async fn a_cache_smaller_than_a_block_downloads_one_at_a_time() {
        let cache = BlockCache::default();
        cache.limit(1 << 20);
        assert!(start(&cache, 0, Need::Ahead).is_none());
        assert_eq!((0..20).filter_map(|block| start(&cache, block, Need::Now)).count(), 1);
    }

    #[tokio::test]
    async fn blocks_that_were_read_make_room() {
        let cache = BlockCache::default();
        let id = UploadId::default();
        for block in 0..100 {
            let download = || std::future::ready(Ok(Bytes::new())).boxed();
            let run = cache.get_or_download(id, (block..block + 1, 4 << 20), Need::Now, download).unwrap();
            run.download.await.unwrap();
            cache.mark_read(id, block);
        }
        assert_eq!(cache.entries.lock().len(), 12);
    }
}
