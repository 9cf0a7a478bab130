//! Reading, beside the writer.

use std::ops::{ControlFlow, Range};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use rustix::io::Errno;
use wire::batch::{Batches, Record, RecordError};
use wire::ids::{LeaderEpoch, Offset};

use super::aborted;
use super::damage::{Damage, overlap};
use super::io::DiskFile;
use super::segment::Segment;
use super::segment_view::SegmentView;
use super::transaction_index::AbortedTransaction;
use super::verified::{Found, Read};
use super::view::{Offsets, Shared};
use crate::FileError;

/// Why nothing was read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The disk: the directory decides what follows.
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
    /// A batch that must be decoded cannot be.
    #[error(transparent)]
    Records(#[from] RecordError),
}

/// Reads a log; cheap to clone.
#[derive(Clone, Debug)]
pub struct LogReader(pub(super) Arc<Shared>);

/// Batches in a file, found but not read yet.
#[derive(Clone, Debug, Default)]
pub struct Slice {
    segment: Option<Arc<Segment>>,
    /// The segment's, when they were found.
    cuts: u64,
    position: u64,
    size_bytes: usize,
    /// No batch from this offset on is transactional; `None` if none is.
    pub(crate) transactional_end: Option<Offset>,
    /// The offset after the last batch, if they were verified.
    next_offset: Option<Offset>,
    /// The read that verified them, if it can be shared, and the offset up to which its reader may read.
    shared: Option<(Arc<Read>, Offset)>,
}

/// A record found by its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedOffset {
    /// The record's time.
    pub timestamp_ms: i64,
    /// Its offset.
    pub offset: Offset,
    /// The epoch of the leader that wrote it.
    pub leader_epoch: LeaderEpoch,
}

/// Why a slice was not sent whole. The connection has to be closed: its reader waits for the rest.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The reader is gone.
    #[error("cannot send: {0}")]
    Socket(std::io::Error),
    /// The records were truncated before they were sent.
    #[error("the log was truncated meanwhile")]
    Truncated,
}

/// The most that is inflated to find one record by its time.
const INFLATED_BYTES_MAX: usize = 128 << 20;

/// A read up to this size is verified even if its batches are fresh: that costs less than finding them.
const ALWAYS_VERIFIED_BYTES: usize = 64 << 10;

impl LogReader {
    pub(super) const fn new(shared: Arc<Shared>) -> Self {
        Self(shared)
    }

    /// Repeats a read during which a segment was split, since it may have missed the batches that moved.
    pub(crate) fn consistently<T>(&self, read: impl Fn(&Self) -> T) -> T {
        loop {
            let before = self.0.split_count.load(Ordering::Acquire);
            let result = read(self);
            if self.0.split_count.load(Ordering::Acquire) == before {
                return result;
            }
        }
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

    /// Moves the high watermark, within the log's start and end; returns where it is now.
    pub fn set_high_watermark(&self, offset: Offset) -> Offset {
        let mut view = self.0.write();
        view.high_watermark = offset.max(view.start_offset).min(view.end_offset);
        let high_watermark = view.high_watermark;
        view.transactions.replicated_up_to(high_watermark);
        view.tail_cache.release(high_watermark);
        high_watermark
    }

    /// The first offset of a transaction that is undecided, or the high watermark: readers of committed
    /// records stop there.
    #[must_use]
    pub fn last_stable_offset(&self) -> Offset {
        let view = self.0.read();
        view.transactions.last_stable_offset(view.high_watermark).max(view.start_offset)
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

    pub(crate) fn damage_count(&self) -> u64 {
        self.0.damage_count.load(Ordering::Relaxed)
    }

    /// Whether the damage changed since the last call.
    pub(crate) fn take_damage_change(&self) -> bool {
        let changed = &self.0.has_damage_changed;
        changed.load(Ordering::Relaxed) && changed.swap(false, Ordering::AcqRel)
    }

    /// Notes that no replica could supply `offsets`. True if that is new.
    pub(crate) fn mark_unrepairable(&self, offsets: &Range<Offset>) -> bool {
        let mut view = self.0.write();
        let damage = view.damage.0.iter_mut().find(|damage| overlap(&damage.offsets, offsets));
        damage.is_some_and(|damage| !std::mem::replace(&mut damage.is_unrepairable, true))
    }

    /// Tolerates gaps between segments until the topic's settings are known.
    pub(crate) fn assume_compacted(&self) {
        self.0.write().may_be_compacted = true;
    }

    /// Stops reporting damage, because the files are about to be deleted.
    pub(crate) fn retire(&self) {
        self.0.write().begin_truncation();
    }

    /// The offsets to checkpoint.
    #[must_use]
    pub fn offsets(&self) -> Offsets {
        self.0.read().offsets()
    }

    /// The offset up to which both logs have the same records, as far as both have any: the leaders of their
    /// epochs wrote them.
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
    /// When a sync fails. It must not be tried again.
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

    /// The batches from the one that holds `from` up to `upto`, which must be the offset after a batch. Of
    /// more than `max_bytes` only the first batch, which may be larger alone: the caller knows whether it
    /// wants it anyway. The batches are verified, and end before any damage.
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
            let (segment, is_fresh, shared) = {
                let view = self.0.read();
                let (start_offset, end_offset) = (view.start_offset, view.end_offset);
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
                let (segment, is_intact) = (view.view_at(at), view.damage.0.is_empty());
                let is_shared = is_intact && !is_fresh && max_bytes > ALWAYS_VERIFIED_BYTES;
                let shared = is_shared.then(|| view.fresh.reads.join(&segment, at, max_bytes, now));
                (segment, is_fresh && is_intact, shared)
            };
            if is_fresh && let Some(slice) = find_unverified(&segment, at, max_bytes, upto)? {
                return Ok(slice);
            }
            let slice = match shared {
                Some(read) => self.find_shared(&segment, read, at, upto)?,
                None => self.find_verified(&segment, at, max_bytes, upto)?,
            };
            if slice.size_bytes > 0 || segment.is_truncated(&self.0.read()) {
                return Ok(slice);
            }
            // Compaction left nothing of the segment from there on.
            at = segment.bounds.offsets.end;
        }
    }

    /// Like [`Self::find_verified`], but uses the result of `read` if another reader has begun it.
    fn find_shared(
        &self,
        view: &SegmentView,
        read: Arc<Read>,
        from: Offset,
        upto: Offset,
    ) -> Result<Slice, ReadError> {
        let (verify, mut own) = (|| self.find_verified(view, from, read.max_bytes, upto), None);
        let found = *read.found.get_or_init(|| {
            let &mut Ok(Slice { position, size_bytes, transactional_end, next_offset, .. }) =
                own.insert(verify())
            else {
                return None;
            };
            // With a later `upto` or a longer log, a read that reached either end would find more.
            let is_limited = |next: &Offset| *next < upto.min(view.bounds.offsets.end);
            let next_offset =
                next_offset.filter(|next| is_limited(next) && size_bytes > ALWAYS_VERIFIED_BYTES)?;
            Some(Found { position, size_bytes, next_offset, transactional_end })
        });
        let Some(found) = found.filter(|found| found.next_offset <= upto) else {
            return own.unwrap_or_else(verify);
        };
        Ok(Slice {
            segment: Some(view.segment.clone()),
            cuts: view.cuts,
            position: found.position,
            size_bytes: found.size_bytes,
            transactional_end: found.transactional_end,
            next_offset: Some(found.next_offset),
            shared: Some((read, upto)),
        })
    }

    fn find_verified(
        &self,
        view: &SegmentView,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
    ) -> Result<Slice, ReadError> {
        // The file stays open for sending.
        view.segment.log.get()?;
        let mut slice = Slice { segment: Some(view.segment.clone()), cuts: view.cuts, ..Slice::default() };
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
            // Large batches tend to have one size, and verifying one that does not fit would double the work.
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

    /// The result of [`read`](Self::read) if it is in the tail cache, or else nothing. It never blocks.
    #[must_use]
    pub fn read_recent(
        &self,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
        at_least_one: bool,
    ) -> Vec<Bytes> {
        self.0.read().tail_cache.read(from, max_bytes, upto, at_least_one)
    }

    /// The first record from `timestamp_ms` on.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn offset_for_timestamp(&self, timestamp_ms: i64) -> Result<Option<TimedOffset>, ReadError> {
        for view in self.0.views_from(self.start_offset()) {
            let segment = &view.segment;
            let near = if segment.latest_time()?.is_some_and(|latest| latest.timestamp_ms >= timestamp_ms) {
                // All batches up to this entry's are older.
                let entry = segment.times.last_up_to(timestamp_ms.saturating_sub(1))?;
                segment.offset_of(entry.filter(|entry| entry.timestamp_ms < timestamp_ms))?
            } else if self.may_end_later(&view, timestamp_ms)? {
                view.bounds.offsets.end.plus(-1)
            } else {
                continue;
            };
            let found = self.search(&view, near.max(self.start_offset()), self.start_offset(), |time| {
                time >= timestamp_ms
            })?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Whether records from `timestamp_ms` on may be missing at the end of a segment whose batches are all
    /// older.
    fn may_end_later(&self, view: &SegmentView, timestamp_ms: i64) -> Result<bool, FileError> {
        let Some(next) = self.0.views_from(view.bounds.offsets.end).next() else { return Ok(true) };
        Ok(next.segment.latest_time()?.is_none_or(|latest| latest.timestamp_ms >= timestamp_ms))
    }

    /// The record with the latest time, the first if there are several.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn latest_record(&self) -> Result<Option<TimedOffset>, ReadError> {
        if let Some(damage) = self.damage().pop() {
            return Err(damage.into());
        }
        let mut latest = None;
        for segment in self.0.views_from(self.start_offset()) {
            if let Some(time) = segment.segment.latest_time()?
                && latest.as_ref().is_none_or(|(_, known): &(_, i64)| time.timestamp_ms > *known)
            {
                latest = Some((segment, time.timestamp_ms));
            }
        }
        let Some((segment, timestamp_ms)) = latest else { return Ok(None) };
        // As in Kafka, the record may be before the log start offset.
        self.search(&segment, segment.bounds.offsets.start, Offset(0), |time| time == timestamp_ms)
    }

    /// The aborted transactions that have records from `from` up to `upto`.
    ///
    /// # Errors
    /// When an index cannot be read.
    pub fn aborted_transactions(
        &self,
        from: Offset,
        upto: Offset,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        Ok(aborted::between(&self.0, from, upto)?)
    }

    /// The first record from `start_offset` on whose time is `wanted`, in the batch at `near` or after it.
    fn search(
        &self,
        view: &SegmentView,
        near: Offset,
        start_offset: Offset,
        wanted: impl Fn(i64) -> bool,
    ) -> Result<Option<TimedOffset>, ReadError> {
        view.visit(&self.0, near, |verified| {
            let (_, batch) = verified?;
            let leader_epoch = batch.header.leader_epoch;
            // The latest time tells whether it is worth inflating the batch. As in Kafka, markers count.
            if wanted(batch.header.max_timestamp_ms) {
                for record in batch.read_records(INFLATED_BYTES_MAX)? {
                    let Record { offset, timestamp_ms, .. } = record?;
                    if offset >= start_offset && wanted(timestamp_ms) {
                        return Ok(ControlFlow::Break(TimedOffset { timestamp_ms, offset, leader_epoch }));
                    }
                }
            }
            Ok(ControlFlow::Continue(()))
        })
    }
}

/// Finds fresh batches by their headers alone; `None` if they are few enough to verify.
fn find_unverified(
    view: &SegmentView,
    from: Offset,
    max_bytes: usize,
    upto: Offset,
) -> Result<Option<Slice>, FileError> {
    let (segment, size_bytes) = (&view.segment, view.bounds.size_bytes);
    let near = segment.entry_up_to(from)?.map_or(0, |entry| entry.position.into());
    if max_bytes.min(size_bytes.saturating_sub(near) as usize) <= ALWAYS_VERIFIED_BYTES {
        return Ok(None);
    }
    let Some(first) = segment.find(from)?.filter(|first| first.header.base_offset <= from) else {
        return Ok(None);
    };
    let end = if upto >= view.bounds.offsets.end {
        Some(size_bytes)
    } else {
        segment.find(upto)?.map(|it| it.position)
    };
    Ok(end.map(|end| {
        let available = end.min(size_bytes).saturating_sub(first.position) as usize;
        Slice {
            segment: Some(segment.clone()),
            cuts: view.cuts,
            position: first.position,
            size_bytes: available.min(max_bytes.max(first.header.size_bytes())),
            transactional_end: Some(upto),
            ..Slice::default()
        }
    }))
}

impl Slice {
    /// The size; the last batch may be cut off in it, which clients know.
    #[must_use]
    pub const fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// The arguments of the [read](LogReader::read) that is expected next, if that is worth verifying now.
    pub(crate) fn claim_read_ahead(&self) -> Option<(Offset, usize, Offset)> {
        let (read, upto) = self.shared.as_ref()?;
        Some((read.claim_read_ahead()?, read.max_bytes, *upto))
    }

    /// Whether the batches may be [sent](Self::send) from their file. Otherwise they must be read.
    pub(crate) fn begin_sending(&self) -> bool {
        self.segment.as_ref().is_some_and(|segment| segment.sending.begin())
    }

    /// Sends from `sent` bytes on until the socket takes no more for now. Says how much it took.
    ///
    /// # Errors
    /// When the file cannot be read; inside, when the socket is gone or the log was cut.
    pub fn send(&self, socket: impl AsFd, sent: usize) -> Result<Result<usize, SendError>, FileError> {
        let Some(segment) = &self.segment else { return Ok(Ok(0)) };
        let file = segment.log.get()?;
        let sent = segment.unless_cut(self.cuts, || self.send_from(file, socket, sent));
        sent.unwrap_or(Ok(Err(SendError::Truncated)))
    }

    /// Reads up to `max_bytes` after the first `skipped_bytes`, regardless of batch boundaries.
    pub(crate) fn read_part(
        &self,
        skipped_bytes: usize,
        max_bytes: usize,
    ) -> Result<Result<Bytes, SendError>, FileError> {
        let Some(segment) = &self.segment else { return Ok(Err(SendError::Truncated)) };
        let (file, length) =
            (segment.log.get()?, max_bytes.min(self.size_bytes.saturating_sub(skipped_bytes)));
        let read =
            segment.unless_cut(self.cuts, || file.read_at(self.position + skipped_bytes as u64, length));
        Ok(read
            .transpose()?
            .filter(|bytes| bytes.len() == length)
            .map(Bytes::from)
            .ok_or(SendError::Truncated))
    }

    fn send_from(
        &self,
        file: &DiskFile,
        socket: impl AsFd,
        sent: usize,
    ) -> Result<Result<usize, SendError>, FileError> {
        let mut at = self.position + sent as u64;
        let end = self.position + self.size_bytes as u64;
        while at < end {
            let left_bytes = (end - at) as usize;
            match rustix::fs::sendfile(&socket, file, Some(&mut at), left_bytes) {
                Ok(0) => return Ok(Err(SendError::Truncated)),
                Ok(_) | Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => break,
                // Report the bytes already sent, or they would be sent twice. The next call gets the error.
                Err(_) if at > self.position + sent as u64 => break,
                Err(errno @ (Errno::IO | Errno::STALE)) => {
                    return Err(file.error("send from", errno));
                }
                Err(errno) => return Ok(Err(SendError::Socket(errno.into()))),
            }
        }
        Ok(Ok((at - self.position) as usize - sent))
    }

    /// Reads the batches into memory, whole ones only; none when the log was cut meanwhile.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn read(&self) -> Result<Bytes, FileError> {
        let Some(segment) = &self.segment else { return Ok(Bytes::new()) };
        let file = segment.log.get()?;
        let read = segment.unless_cut(self.cuts, || file.read_at(self.position, self.size_bytes));
        let bytes = Bytes::from(read.transpose()?.unwrap_or_default());
        let mut batches = Batches::new(bytes.clone());
        batches.by_ref().for_each(drop);
        Ok(bytes.slice(..bytes.len() - batches.rest().len()))
    }
}
