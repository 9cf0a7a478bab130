//! Caches a log's newest records in memory for followers and caught-up consumers. Their fetches bypass the log
//! directory's I/O threads, so they do not queue behind disk reads.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use wire::batch::{Batch, HEADER_BYTES};
use wire::ids::Offset;

use crate::log::segment::budgets::CachedBytes;

/// The limit on the total size of all logs' tail caches.
static KEPT_BYTES_MAX: AtomicUsize = AtomicUsize::new(64 << 20);
/// The largest append that is copied into the cache. Beyond this size, reading from the file costs the same.
const COPY_BYTES_MAX: usize = 256 << 10;
/// Batches below this size are always copied into the cache, because small requests share one receive buffer
/// (`wire::frame`), which a cached slice would pin.
const COPY_BYTES_MIN: usize = 16 << 10;
/// The limit on cached bytes below the high watermark, per log. Batches this small are always copied, so they
/// never pin a request buffer.
const COMMITTED_BYTES_MAX: usize = COPY_BYTES_MIN;
/// Records below the high watermark are cached only while the total size of all tail caches is within this limit.
const KEPT_FOR_CONSUMERS_BYTES_MAX: usize = 4 << 20;

/// Lowers the limit on the total memory that the logs of this process use to cache their newest records. The initial
/// limit is 64 MiB.
pub fn limit_tail_caches(bytes: usize) {
    KEPT_BYTES_MAX.fetch_min(bytes, Ordering::Relaxed);
}

/// An in-memory cache of a log's most recent appends, for followers and caught-up consumers.
#[derive(Debug, Default)]
pub(crate) struct TailCache {
    total: CachedBytes,
    appends: VecDeque<Append>,
    /// The number of appends that are below the high watermark, and their size.
    committed: usize,
    committed_bytes: usize,
    /// Whether to cache appends for followers. It is set by a read above the high watermark, and cleared when the
    /// high watermark passes a cached append that was never read.
    is_followed: AtomicBool,
    /// Whether to cache appends for consumers. It is set when a consumer catches up, and cleared by
    /// [`release_committed`](Self::release_committed).
    is_consumed: AtomicBool,
    /// Whether a consumer has read since the last [`sweep`](Self::sweep).
    was_consumed_recently: AtomicBool,
}

/// The batches of one append, as they are in the file.
#[derive(Debug)]
pub(crate) struct Append {
    total: CachedBytes,
    first_offset: Offset,
    next_offset: Offset,
    pieces: Vec<Bytes>,
    size_bytes: usize,
    held_bytes: usize,
    was_read: AtomicBool,
}

impl Drop for Append {
    fn drop(&mut self) {
        let kept_bytes = self.total.0.fetch_sub(self.held_bytes, Ordering::Relaxed);
        debug_assert!(kept_bytes >= self.held_bytes, "more memory is released than was counted");
    }
}

impl Append {
    /// Creates a cache entry for `batches`, which arrived in a request buffer of `held_bytes` bytes. Returns `None`
    /// if caching them would exceed a size limit.
    pub(crate) fn new(batches: &[Batch], held_bytes: usize, total: CachedBytes) -> Option<Self> {
        let size_bytes: usize = batches.iter().map(|batch| batch.bytes.len()).sum();
        let first = batches.first()?;
        let last = batches.last()?;
        // A batch that fills most of its request shares the request's buffer. Others are copied, so that they
        // do not keep a large buffer allocated.
        let stays = batches.len() == 1 && size_bytes >= COPY_BYTES_MIN.max(held_bytes / 2);
        let held_bytes = if stays { held_bytes } else { size_bytes };
        if !stays && size_bytes > COPY_BYTES_MAX
            || total.0.load(Ordering::Relaxed).saturating_add(held_bytes)
                > KEPT_BYTES_MAX.load(Ordering::Relaxed)
        {
            return None;
        }
        let pieces = if stays {
            // Encode the header again: the log has set fields such as the base offset since the request was read.
            let header = Bytes::copy_from_slice(&first.header.to_bytes());
            vec![header, first.bytes.slice(HEADER_BYTES..)]
        } else {
            vec![copy(batches, size_bytes)?]
        };
        total.0.fetch_add(held_bytes, Ordering::Relaxed);
        Some(Self {
            total,
            first_offset: first.header.base_offset,
            next_offset: last.header.next_offset(),
            pieces,
            size_bytes,
            held_bytes,
            was_read: AtomicBool::new(false),
        })
    }
}

fn copy(batches: &[Batch], size_bytes: usize) -> Option<Bytes> {
    let mut copy = BytesMut::with_capacity(size_bytes);
    for batch in batches {
        copy.extend_from_slice(&batch.header.to_bytes());
        copy.extend_from_slice(batch.bytes.get(HEADER_BYTES..)?);
    }
    Some(copy.freeze())
}

impl TailCache {
    pub(crate) fn new(total: CachedBytes) -> Self {
        Self { total, ..Self::default() }
    }

    /// The budget for an append of `size_bytes`, if it is worth caching because a follower or consumer is expected
    /// to fetch it.
    pub(crate) fn budget_for(&self, size_bytes: usize) -> Option<CachedBytes> {
        self.wants(size_bytes).then(|| self.total.clone())
    }

    fn wants(&self, size_bytes: usize) -> bool {
        self.is_followed.load(Ordering::Relaxed) || self.keeps_committed(size_bytes)
    }

    fn keeps_committed(&self, size_bytes: usize) -> bool {
        self.is_consumed.load(Ordering::Relaxed)
            && size_bytes < COMMITTED_BYTES_MAX
            && self.total.0.load(Ordering::Relaxed) <= KEPT_FOR_CONSUMERS_BYTES_MAX
    }

    /// Records that a consumer has caught up, with a read of `size_bytes`.
    pub(crate) fn note_caught_up(&self, size_bytes: usize) {
        if size_bytes < COMMITTED_BYTES_MAX {
            self.is_consumed.store(true, Ordering::Relaxed);
            self.was_consumed_recently.store(true, Ordering::Relaxed);
        }
    }

    /// Notes that a follower reads above the high watermark.
    pub(crate) fn follow(&self) {
        self.is_followed.store(true, Ordering::Relaxed);
    }

    pub(crate) fn push(&mut self, append: Append) {
        self.appends.push_back(append);
    }

    /// Notes that the high watermark has reached `offset`.
    pub(crate) fn release(&mut self, offset: Offset) {
        while let Some(append) = self.appends.get(self.committed).filter(|it| it.next_offset <= offset) {
            if !append.was_read.load(Ordering::Relaxed) {
                self.is_followed.store(false, Ordering::Relaxed);
            }
            self.committed += 1;
            self.committed_bytes += append.size_bytes;
        }
        self.trim();
    }

    /// Drops the cached records below the high watermark, and caches no more of them until a consumer catches up
    /// again.
    pub(crate) fn release_committed(&mut self) {
        self.is_consumed.store(false, Ordering::Relaxed);
        self.trim();
    }

    /// Evicts the appends below the high watermark. Caching for consumers continues only if one has read since the
    /// last call.
    pub(crate) fn sweep(&mut self) {
        self.release_committed();
        *self.is_consumed.get_mut() = self.was_consumed_recently.swap(false, Ordering::Relaxed);
    }

    fn trim(&mut self) {
        while self.committed > 0
            && !self.keeps_committed(self.committed_bytes)
            && let Some(append) = self.appends.pop_front()
        {
            self.committed -= 1;
            self.committed_bytes -= append.size_bytes;
            debug_assert!(
                self.committed > 0 || self.committed_bytes == 0,
                "bytes are counted without an append"
            );
        }
    }

    pub(crate) fn clear(&mut self) {
        self.appends.clear();
        (self.committed, self.committed_bytes) = (0, 0);
    }

    /// Returns the cached appends in `from..upto`, up to `max_bytes`, or nothing if `from` is not cached. With
    /// `at_least_one`, the first append may exceed the limit. A read below the high watermark also returns nothing
    /// unless it reaches `upto`, so that the caller reads the file instead. A partial result could make a consumer
    /// with `fetch.min.bytes` wait for records that the log already has.
    pub(crate) fn read(
        &self,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
        at_least_one: bool,
    ) -> Vec<Bytes> {
        let Ok(at) = self.appends.binary_search_by_key(&from, |append| append.first_offset) else {
            return Vec::new();
        };
        let mut found = Vec::new();
        let mut next_offset = from;
        let mut left_bytes = max_bytes;
        for append in self.appends.range(at..) {
            // Stop at `upto`, or at the gap left by an append that was too large to cache.
            if append.first_offset != next_offset || append.next_offset > upto {
                break;
            }
            let left = left_bytes.checked_sub(append.size_bytes);
            let Some(left) = left.or_else(|| (at_least_one && found.is_empty()).then_some(0)) else { break };
            (next_offset, left_bytes) = (append.next_offset, left);
            append.was_read.store(true, Ordering::Relaxed);
            found.extend_from_slice(&append.pieces);
        }
        if at < self.committed {
            if next_offset < upto {
                return Vec::new();
            }
            self.was_consumed_recently.store(true, Ordering::Relaxed);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use wire::batch::{BatchBuilder, Batches};

    use super::*;

    fn cached(batches: &[Batch], held_bytes: usize) -> Option<Append> {
        Append::new(batches, held_bytes, CachedBytes::default())
    }

    fn batches(first_offset: i64, value: &[u8]) -> Vec<Batch> {
        let mut builder = BatchBuilder::new(Offset(first_offset));
        (0..2).for_each(|_| builder.append(0, None, Some(value)));
        Batches::new(builder.build()).map(Result::unwrap).collect()
    }

    fn append(first_offset: i64) -> Append {
        cached(&batches(first_offset, b"value"), 1 << 20).unwrap()
    }

    #[test]
    fn contiguous_appends_are_read_together() {
        let mut tail_cache = TailCache::default();
        [0, 2, 6].map(append).into_iter().for_each(|append| tail_cache.push(append));
        let count =
            |from, max_bytes, upto| tail_cache.read(Offset(from), max_bytes, Offset(upto), false).len();
        assert_eq!([count(0, 1 << 20, 8), count(2, 1 << 20, 8), count(6, 1 << 20, 8)], [2, 1, 1]);
        assert_eq!(
            [count(1, 1 << 20, 8), count(4, 1 << 20, 8), count(0, 10, 8), count(0, 1 << 20, 3)],
            [0, 0, 0, 1]
        );
        assert_eq!(tail_cache.read(Offset(0), 10, Offset(8), true).len(), 1);
    }

    #[test]
    fn a_batch_is_copied_unless_it_is_most_of_its_request() {
        let mut batches = batches(0, &[7; 200_000]);
        batches[0].header.base_offset = Offset(5);
        let size_bytes = batches[0].bytes.len();
        let same_memory = |append: &Append| {
            append.pieces.iter().any(|piece| batches[0].bytes.as_ptr_range().contains(&piece.as_ptr()))
        };
        let whole = cached(&batches, size_bytes + 100).unwrap();
        assert!(same_memory(&whole) && whole.held_bytes == size_bytes + 100);
        let written = [&batches[0].header.to_bytes()[..], &batches[0].bytes[HEADER_BYTES..]].concat();
        assert_eq!(whole.pieces.concat(), written);
        // The batch is not cached: it is too large to copy, and too small a part of its request to share the
        // buffer.
        assert!(cached(&batches, 10 * size_bytes).is_none());
        let small = self::batches(5, b"value");
        let copied = cached(&small, small[0].bytes.len()).unwrap();
        assert_eq!((copied.pieces.len(), copied.held_bytes), (1, small[0].bytes.len()));
        assert_eq!(copied.pieces.concat(), small[0].bytes);
    }

    #[test]
    fn nothing_is_kept_that_nobody_reads() {
        let mut tail_cache = TailCache::default();
        assert!(!tail_cache.wants(1));
        tail_cache.follow();
        [0, 2].map(append).into_iter().for_each(|append| tail_cache.push(append));
        assert_eq!(tail_cache.read(Offset(0), 1 << 20, Offset(2), false).len(), 1);
        tail_cache.release(Offset(2));
        assert!(tail_cache.wants(1 << 20));
        tail_cache.release(Offset(4));
        assert!(!tail_cache.wants(1) && tail_cache.appends.is_empty());
    }

    #[test]
    fn the_newest_committed_appends_stay_for_a_consumer_that_has_caught_up() {
        let mut tail_cache = TailCache::default();
        tail_cache.note_caught_up(COMMITTED_BYTES_MAX);
        assert!(!tail_cache.wants(1));
        tail_cache.note_caught_up(100);
        assert!(tail_cache.wants(100) && !tail_cache.wants(COMMITTED_BYTES_MAX));
        for offset in [0, 2, 4] {
            tail_cache.push(cached(&batches(offset, &[7; 3000]), 1 << 20).unwrap());
            tail_cache.release(Offset(offset + 2));
        }
        let count =
            |cache: &TailCache, from, upto| cache.read(Offset(from), 1 << 20, Offset(upto), true).len();
        assert_eq!([count(&tail_cache, 0, 6), count(&tail_cache, 2, 6), count(&tail_cache, 4, 6)], [0, 2, 1]);
        assert_eq!(count(&tail_cache, 4, 8), 0, "the log has more than the cache");

        tail_cache.push(append(6));
        tail_cache.release_committed();
        assert_eq!([count(&tail_cache, 4, 6), count(&tail_cache, 6, 8)], [0, 1]);
        assert!(!tail_cache.wants(1));
    }

    #[test]
    fn a_sweep_frees_committed_appends_and_forgets_only_idle_consumers() {
        let mut tail_cache = TailCache::default();
        tail_cache.note_caught_up(100);
        for offset in [0, 2, 4] {
            tail_cache.sweep();
            assert!(tail_cache.wants(100) && tail_cache.appends.is_empty());
            tail_cache.push(append(offset));
            tail_cache.release(Offset(offset + 2));
            assert_eq!(tail_cache.read(Offset(offset), 1 << 20, Offset(offset + 2), true).len(), 1);
        }
        (0..2).for_each(|_| tail_cache.sweep());
        assert!(!tail_cache.wants(100));
    }
}
