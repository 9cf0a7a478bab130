//! Reads of a log, which run concurrently with its writer.

pub(super) mod aborted;
pub(super) mod cached;
pub(super) mod history;
pub(super) mod outcome;
pub(super) mod recent_appends;
pub(super) mod segment_view;
pub(super) mod slice;
pub(super) mod tail_cache;
pub(super) mod time_search;
pub(super) mod verified_reads;
pub(super) mod view;

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use wire::batch::RecordError;
use wire::ids::{LeaderEpoch, Offset};

use super::segment::batches::overlap;
use super::segment::headers::LocatedHeader;
use super::segment::transaction_index::AbortedTransaction;
use super::state::damage::Damage;
use crate::FileError;
use segment_view::SegmentView;
use slice::Slice;
use verified_reads::{Found, Read};
use view::{Offsets, Shared};

/// The reason why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// An I/O error, which may change the state of the log directory.
    #[error(transparent)]
    File(#[from] FileError),
    /// The log has no such offset (any more, or yet).
    #[error("offset {offset} is not within {start_offset} and {end_offset}")]
    OutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The log's start.
        start_offset: Offset,
        /// The log's end.
        end_offset: Offset,
    },
    /// The records are damaged in this replica.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// The records of a batch could not be decoded.
    #[error(transparent)]
    Records(#[from] RecordError),
}

/// Reads a log; cheap to clone.
#[derive(Clone, Debug)]
pub struct LogReader(pub(super) Arc<Shared>);

/// Reads up to this size always check CRCs, even for batches just appended: that is cheaper than locating the
/// batches by their headers.
const ALWAYS_VERIFIED_BYTES: usize = 64 << 10;

impl LogReader {
    pub(super) const fn new(shared: Arc<Shared>) -> Self {
        Self(shared)
    }

    /// Runs `read`, and retries it if a segment was replaced in the meantime. The read may have missed batches that
    /// moved to another segment, or have combined batches with state that was derived from other ones.
    pub(crate) fn consistently<T>(&self, read: impl Fn(&Self) -> T) -> T {
        loop {
            let before = self.0.rewrite_count();
            let result = read(self);
            if self.0.rewrite_count() == before {
                return result;
            }
        }
    }

    /// A value that changes whenever batches from `from` on may have been replaced, truncated or deleted. Two reads
    /// between which it stays the same have seen one version of them.
    pub(crate) fn version(&self, from: Offset) -> (u64, Offset) {
        let view = self.0.read();
        (view.generation + self.content_count(), view.start_offset.max(from))
    }

    /// A value that changes whenever a compaction or a repair replaces batches.
    pub(crate) fn content_count(&self) -> u64 {
        self.0.compaction_count.load(Ordering::Acquire) + self.repair_count()
    }

    /// A value that changes whenever a repair replaces a segment.
    pub(crate) fn repair_count(&self) -> u64 {
        self.0.repair_count.load(Ordering::Acquire)
    }

    /// The first offset that can be read.
    #[must_use]
    pub fn start_offset(&self) -> Offset {
        self.0.read().start_offset
    }

    /// The offset that the next record gets.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.0.read().end_offset
    }

    /// The offset up to which every in-sync replica has the log.
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.0.read().high_watermark
    }

    /// Moves the high watermark, clamped to the log's start and end, and returns its new value.
    pub fn set_high_watermark(&self, offset: Offset) -> Offset {
        let mut view = self.0.write();
        view.high_watermark = offset.max(view.start_offset).min(view.end_offset);
        let high_watermark = view.high_watermark;
        view.transactions.replicated_up_to(high_watermark);
        view.tail_cache.release(high_watermark);
        high_watermark
    }

    /// The last stable offset, where `read_committed` consumers stop: the first offset of the oldest undecided
    /// transaction, or else the high watermark.
    #[must_use]
    pub fn last_stable_offset(&self) -> Offset {
        let view = self.0.read();
        view.transactions.last_stable_offset(view.high_watermark).max(view.start_offset)
    }

    /// The first offset of the oldest transaction that has no marker.
    pub(crate) fn first_open_transaction(&self) -> Option<Offset> {
        self.0.read().transactions.open().next()
    }

    pub(crate) fn largest_segment_bytes(&self) -> u64 {
        self.0.read().segments().map(|segment| segment.size_bytes()).max().unwrap_or(0)
    }

    pub(crate) fn segment_count(&self) -> usize {
        self.0.read().older.len() + 1
    }

    /// The bytes in all segments.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.0.read().segments().map(|segment| segment.size_bytes()).sum()
    }

    /// The epoch of the last record.
    #[must_use]
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.0.read().epochs.latest()
    }

    /// The epoch of the leader that wrote the record at `offset`.
    #[must_use]
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.0.read().epochs.epoch_at(offset)
    }

    /// The damaged ranges that are known so far, ordered by offset.
    #[must_use]
    pub fn damage(&self) -> Vec<Damage> {
        self.0.read().current_damage().0
    }

    pub(crate) fn processed_bytes(&self) -> u64 {
        self.0.processed_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn add_processed(&self, bytes: u64) {
        self.0.processed_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn damage_count(&self) -> u64 {
        self.0.damage_count.load(Ordering::Relaxed)
    }

    /// Whether the list of damaged ranges has changed since the last call.
    pub(crate) fn take_damage_change(&self) -> bool {
        let changed = &self.0.has_damage_changed;
        changed.load(Ordering::Relaxed) && changed.swap(false, Ordering::AcqRel)
    }

    /// Marks the damaged range that overlaps `offsets` as unrepairable, because no replica could supply its records.
    /// Returns true if the range was newly marked.
    pub(crate) fn mark_unrepairable(&self, offsets: &Range<Offset>) -> bool {
        let mut view = self.0.write();
        let damage = view.damage.0.iter_mut().find(|damage| overlap(&damage.offsets, offsets));
        damage.is_some_and(|damage| !std::mem::replace(&mut damage.is_unrepairable, true))
    }

    /// The offset up to which compaction may have removed batches.
    pub(crate) fn compacted_end(&self) -> Offset {
        self.0.read().compacted_end()
    }

    /// Treats the log as compacted until the topic's configuration is known, so that offset gaps between segments are
    /// not reported as lost records.
    pub(crate) fn assume_compacted(&self) {
        self.0.write().may_be_compacted = true;
    }

    /// Stops reporting damage and keeping unlinked files open, because the files are about to be deleted.
    pub(crate) fn retire(&self) {
        let mut view = self.0.write();
        view.begin_truncation();
        view.close_files_once_unlinked();
    }

    /// The offsets to checkpoint.
    #[must_use]
    pub fn offsets(&self) -> Offsets {
        self.0.read().offsets()
    }

    /// The offset up to which the leader epochs of both logs agree, within the range that both have.
    #[must_use]
    pub fn common_end(&self, other: &Self) -> Offset {
        let known = |reader: &Self| {
            let view = reader.0.read();
            (view.start_offset, view.end_offset, view.epochs.clone())
        };
        let ((start, end, epochs), (other_start, other_end, other_epochs)) = (known(self), known(other));
        epochs.common_end(&other_epochs, start.max(other_start), end.min(other_end))
    }

    /// The largest epoch up to `epoch` that has records, and the offset after its last one. `None` when the
    /// log does not know.
    #[must_use]
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let view = self.0.read();
        view.epochs.end_of(epoch, view.end_offset)
    }

    /// Syncs the records that may not survive a crash yet, so that the writer's own
    /// [flush](super::Log::flush) is short.
    ///
    /// # Errors
    /// When a sync fails. Do not retry it, because a second sync can succeed even though the data was lost.
    pub fn sync(&self) -> Result<(), ReadError> {
        let unsynced = {
            let view = self.0.read();
            if view.recovery_point < view.end_offset {
                view.segments_from(view.recovery_point)
            } else {
                Vec::new()
            }
        };
        Ok(unsynced.iter().try_for_each(|segment| segment.log.get()?.sync())?)
    }

    /// Locates the batches from the one that holds `from` up to `upto`, which must be a batch boundary. The result
    /// exceeds `max_bytes` only if the first batch alone does. It contains only verified batches, and stops before
    /// any damaged range.
    ///
    /// # Errors
    /// When `from` is not in the log, or it cannot be read.
    pub fn read(&self, from: Offset, max_bytes: usize, upto: Offset) -> Result<Slice, ReadError> {
        self.read_as_of(from, max_bytes, upto, Instant::now())
    }

    pub(super) fn read_as_of(
        &self,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
        now: Instant,
    ) -> Result<Slice, ReadError> {
        let mut at = from;
        loop {
            let (segment, is_fresh, is_intact) = {
                let view = self.0.read();
                let start_offset = view.start_offset;
                let end_offset = view.end_offset;
                if at < start_offset || at > end_offset {
                    return Err(ReadError::OutOfRange { offset: at, start_offset, end_offset });
                }
                if at >= upto.min(end_offset) {
                    return Ok(Slice::default());
                }
                if from >= view.high_watermark {
                    view.tail_cache.follow();
                }
                if let Some(damage) = view.damage.find(&(at..at.plus(1))) {
                    return Err(damage.clone().into());
                }
                let is_fresh = at >= view.active.base_offset && view.fresh.covers(at, now);
                (view.view_at(at), is_fresh, view.damage.0.is_empty())
            };

            let _open = segment.segment.log.get()?;
            let may_skip_verification = is_intact && max_bytes > ALWAYS_VERIFIED_BYTES;
            if may_skip_verification {
                let find = if is_fresh { find_unverified } else { cached::find };
                if let Some(slice) = find(&segment, at, max_bytes, upto)? {
                    return Ok(slice);
                }
            }

            let slice = if may_skip_verification && !is_fresh {
                let read = self.0.read().fresh.reads.join(&segment, at, max_bytes, now);
                self.find_shared(&segment, read, at, upto)?
            } else {
                self.find_verified(&segment, at, max_bytes, upto)?
            };
            if slice.size_bytes > 0 || segment.is_truncated(&self.0.read()) {
                return Ok(slice);
            }
            // Compaction removed the rest of this segment, so continue with the next.
            at = segment.bounds.offsets.end;
        }
    }

    /// Like [`Self::find_verified`], but shares the work between readers: if another reader has already started the
    /// same `read`, waits for its result instead of checking the CRCs again.
    fn find_shared(
        &self,
        view: &SegmentView,
        read: Arc<Read>,
        from: Offset,
        upto: Offset,
    ) -> Result<Slice, ReadError> {
        let verify = || self.find_verified(view, from, read.max_bytes, upto);
        let mut own = None;
        let found = *read.found.get_or_init(|| {
            let &mut Ok(Slice { position, size_bytes, transactional_end, next_offset, .. }) =
                own.insert(verify())
            else {
                return None;
            };
            // Do not share a result that stopped at `upto` or at the end of the segment: another reader could get
            // more batches.
            let is_limited = |next: &Offset| *next < upto.min(view.bounds.offsets.end);
            let next_offset =
                next_offset.filter(|next| is_limited(next) && size_bytes > ALWAYS_VERIFIED_BYTES)?;
            Some(Found { position, size_bytes, next_offset, transactional_end })
        });
        let Some(found) = found.filter(|found| found.next_offset <= upto) else {
            return own.unwrap_or_else(verify);
        };
        Ok(Slice {
            position: found.position,
            size_bytes: found.size_bytes,
            transactional_end: found.transactional_end,
            next_offset: Some(found.next_offset),
            shared: Some((read, upto)),
            ..Slice::of(view)
        })
    }

    fn find_verified(
        &self,
        view: &SegmentView,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
    ) -> Result<Slice, ReadError> {
        let mut slice = Slice::of(view);
        view.visit(&self.0, from, |verified| {
            let is_first = slice.size_bytes == 0;
            let (position, header) = match verified {
                Ok((position, batch)) => (position, batch.header),
                Err(damage) if is_first => return Err(ReadError::from(damage)),
                Err(_) => return Ok(ControlFlow::Break(())),
            };
            if header.last_offset() >= upto || !is_first && slice.size_bytes + header.size_bytes() > max_bytes
            {
                return Ok(ControlFlow::Break(()));
            }
            if is_first {
                slice.position = position;
            }
            slice.size_bytes += header.size_bytes();
            slice.next_offset = Some(header.next_offset());
            if header.attributes.is_transactional() {
                slice.transactional_end = Some(header.next_offset());
            }
            // After a large batch, stop if another one of the same size would exceed `max_bytes`. The next batch is
            // probably just as large, so reading it and checking its CRC would be wasted work.
            let is_full =
                header.size_bytes() > ALWAYS_VERIFIED_BYTES.max(max_bytes.saturating_sub(slice.size_bytes));
            Ok(if is_full || header.next_offset() >= upto {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        })?;
        Ok(slice)
    }

    /// Like [`read`](Self::read), but reads only from the in-memory tail cache, so it never blocks on I/O. Returns
    /// nothing on a cache miss.
    #[must_use]
    pub fn read_recent(
        &self,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
        at_least_one: bool,
    ) -> Vec<Bytes> {
        let view = self.0.read();
        if from < view.start_offset {
            return Vec::new();
        }
        view.tail_cache.read(from, max_bytes, upto, at_least_one)
    }

    /// If `slice` has brought a consumer up to `upto`, tells the tail cache to keep the next appends in memory. A
    /// read whose `upto` is above the high watermark comes from a follower, and is ignored.
    pub(crate) fn note_fetched(&self, slice: &Slice, upto: Offset) {
        let view = self.0.read();
        if slice.next_offset == Some(upto) && upto <= view.high_watermark {
            view.tail_cache.note_caught_up(slice.size_bytes);
        }
    }

    /// Evicts the batches that the tail cache holds for consumers, so that the memory is freed even if the consumers
    /// have stopped fetching.
    pub(crate) fn sweep_tail_cache(&self) {
        self.0.write().tail_cache.sweep();
    }

    /// The aborted transactions that have records from `from` up to `upto`.
    ///
    /// # Errors
    /// When an index cannot be read, or the marker of a transaction in the range may be among damaged records. In the
    /// latter case, the reported damage starts at the transaction's first record.
    pub fn aborted_transactions(
        &self,
        from: Offset,
        upto: Offset,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        Ok(aborted::between(&self.0, from, upto)??)
    }
}

/// Finds the header of the batch that holds `from`, for a large read that skips the CRC check. Returns `None` if the
/// CRCs should be checked after all: the read is small, or the search would start before `trusted_start`, the file
/// position where the recently verified batches begin.
fn first_of_large_read(
    view: &SegmentView,
    from: Offset,
    max_bytes: usize,
    trusted_start: u64,
) -> Result<Option<LocatedHeader>, FileError> {
    let search_start = view.segment.entry_up_to(from)?.map_or(0, |entry| entry.position.into());
    let available_bytes = view.bounds.size_bytes.saturating_sub(search_start);
    if search_start < trusted_start || available_bytes.min(max_bytes as u64) <= ALWAYS_VERIFIED_BYTES as u64 {
        return Ok(None);
    }
    Ok(view.segment.find(from)?.filter(|first| first.header.base_offset <= from))
}

/// Locates recently appended batches by their headers, without checking CRCs; `None` if the read is small enough
/// to verify.
fn find_unverified(
    view: &SegmentView,
    from: Offset,
    max_bytes: usize,
    upto: Offset,
) -> Result<Option<Slice>, FileError> {
    let segment = &view.segment;
    let size_bytes = view.bounds.size_bytes;
    let Some(first) = first_of_large_read(view, from, max_bytes, 0)? else { return Ok(None) };
    let end = if upto >= view.bounds.offsets.end {
        Some(size_bytes)
    } else {
        segment.find(upto)?.map(|it| it.position)
    };
    Ok(end.map(|end| {
        let available = end.min(size_bytes).saturating_sub(first.position) as usize;
        Slice {
            position: first.position,
            size_bytes: available.min(max_bytes.max(first.header.size_bytes())),
            transactional_end: Some(upto),
            ..Slice::of(view)
        }
    }))
}
