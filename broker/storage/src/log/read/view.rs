//! The state that the writer publishes to readers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use wire::ids::Offset;

use super::recent_appends::RecentAppends;
use super::tail_cache::TailCache;
use crate::log::epochs::Epochs;
use crate::log::segment::Segment;
use crate::log::state::damage::{Damage, DamageList};
use crate::log::state::replay::Remember;
use crate::log::state::transactions::Transactions;

/// A log's checkpointed offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offsets {
    /// The offset up to which the log is synced to disk, as stored in `recovery-point-offset-checkpoint`.
    pub recovery_point: Offset,
    /// The first record that can be read: `log-start-offset-checkpoint`.
    pub start: Offset,
    /// The offset up to which every in-sync replica has the log, as stored in `replication-offset-checkpoint`.
    pub high_watermark: Offset,
    /// The offset up to which the log is compacted: `cleaner-offset-checkpoint`.
    pub first_dirty: Offset,
}

impl Offsets {
    /// The offsets that the log is known to have had, synced or not.
    pub(crate) fn used(&self) -> std::ops::Range<Offset> {
        self.start..self.recovery_point.max(self.high_watermark)
    }
}

/// The state that a log's writer shares with its readers. The lock on `view` is never held during I/O.
#[derive(Debug)]
pub(crate) struct Shared {
    view: RwLock<View>,
    /// Set when the list of damaged ranges changes, and cleared when the log directory notifies its watchers.
    pub(crate) has_damage_changed: AtomicBool,
    /// The number of damaged ranges found since the log was opened.
    pub(crate) damage_count: AtomicU64,
    /// The number of segment splits, each of which moves batches to a new segment. A reader retries if it changes
    /// during a read.
    pub(crate) split_count: AtomicU64,
    /// The number of segments that compaction has replaced. It rises while `view` is locked for that change.
    pub(crate) compaction_count: AtomicU64,
    /// The same for repairs, including their removal of earlier records. It rises again when a repair has replaced the
    /// state that was derived from the segment.
    pub(crate) repair_count: AtomicU64,
    /// The number of copies of this log in progress. While nonzero, compaction keeps tombstones and transaction
    /// markers.
    pub(crate) tombstone_holds: AtomicU64,
    /// The bytes that compactions and splits have read, and that uploads have stored.
    pub(crate) processed_bytes: AtomicU64,
}

#[derive(Debug)]
pub(crate) struct View {
    /// The segments that are no longer written, by base offset.
    pub(crate) older: Vec<Arc<Segment>>,
    pub(crate) active: Arc<Segment>,
    /// The first offset that can be read from these segments.
    pub(crate) start_offset: Offset,
    /// The log start offset, if the records before `start_offset` are in remote storage.
    pub(crate) remote_start: Option<Offset>,
    pub(crate) end_offset: Offset,
    pub(crate) high_watermark: Offset,
    /// The offset up to which the log is synced to disk.
    pub(crate) recovery_point: Offset,
    /// The offset up to which the log is compacted.
    pub(crate) first_dirty: Offset,
    pub(crate) epochs: Epochs,
    pub(crate) transactions: Transactions,
    pub(crate) tail_cache: TailCache,
    pub(crate) fresh: RecentAppends,
    pub(crate) damage: DamageList,
    /// Whether the topic is compacted, or its settings are not known yet.
    pub(crate) may_be_compacted: bool,
    pub(crate) producer_expiration_ms: i64,
    /// Up to this offset, gaps between segments are intentional and do not count as lost records.
    pub(crate) gaps_until: Offset,
    /// The number of truncations so far. Readers check it to avoid mistaking a concurrent truncation for corruption.
    pub(crate) generation: u64,
    pub(crate) is_truncating: bool,
    /// Whether the producer snapshot at the local log start offset of a tiered log may be missing, for example
    /// because the disk was too full to write it.
    pub(crate) lacks_start_snapshot: bool,
}

impl Shared {
    pub(crate) fn new(view: View) -> Self {
        let damage_count = AtomicU64::new(view.damage.0.len() as u64);
        Self {
            view: RwLock::new(view),
            has_damage_changed: AtomicBool::new(false),
            damage_count,
            split_count: AtomicU64::new(0),
            compaction_count: AtomicU64::new(0),
            repair_count: AtomicU64::new(0),
            tombstone_holds: AtomicU64::new(0),
            processed_bytes: AtomicU64::new(0),
        }
    }

    /// What a replay remembers if its state is to become that of the log.
    pub(crate) fn remember_for_log(&self) -> Remember {
        let View { high_watermark, producer_expiration_ms, .. } = *self.read();
        Remember::for_log(high_watermark, producer_expiration_ms)
    }

    /// What any other replay remembers.
    pub(crate) fn remember_for_scan(&self) -> Remember {
        Remember::no_ended_transaction(self.read().producer_expiration_ms)
    }

    /// Adds `damage` to the list of damaged ranges, and logs it if it is new. Returns the range with its current
    /// repair status.
    pub(crate) fn report(&self, damage: Damage) -> Damage {
        if self.write().damage.add(damage.clone()) {
            damage.log();
            self.damage_count.fetch_add(1, Ordering::Relaxed);
            self.note_damage_change();
        }
        self.read().damage.find(&damage.offsets).cloned().unwrap_or(damage)
    }

    /// A value that changes whenever a compaction, a repair or a split replaces a segment.
    pub(crate) fn rewrite_count(&self) -> u64 {
        let counts = [&self.compaction_count, &self.repair_count, &self.split_count];
        counts.iter().map(|count| count.load(Ordering::Acquire)).sum()
    }

    /// A value that changes whenever a segment is replaced or truncated.
    pub(crate) fn segments_version(&self) -> u64 {
        self.read().generation + self.rewrite_count()
    }

    pub(crate) fn note_damage_change(&self) {
        self.has_damage_changed.store(true, Ordering::Release);
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, View> {
        // This lock is not poisoned by a panic. That is safe, because no writer can panic partway through a change to
        // the view.
        self.view.read()
    }

    /// Swaps this log's state with that of `other`. The truncation count is incremented, so that reads in progress
    /// notice the change and do not mistake it for corruption.
    pub(crate) fn replace(&self, other: &Self) {
        let mut view = self.write();
        let mut other = other.write();
        other.generation = view.generation + 1;
        if view.damage != other.damage {
            self.note_damage_change();
        }
        std::mem::swap(&mut *view, &mut *other);
        other.close_files_once_unlinked();
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, View> {
        self.view.write()
    }
}

impl View {
    /// The log start offset, as clients see it.
    pub(crate) fn log_start(&self) -> Offset {
        self.remote_start.map_or(self.start_offset, |start| start.min(self.start_offset))
    }

    /// The end of the records that are only in remote storage, if there are any.
    pub(crate) fn offloaded_end(&self) -> Option<Offset> {
        (self.log_start() < self.start_offset).then_some(self.start_offset)
    }

    /// The offset up to which compaction may have removed batches.
    pub(crate) fn compacted_end(&self) -> Offset {
        self.first_dirty.max(self.gaps_until)
    }

    pub(crate) fn set_remote_start(&mut self, offset: Offset) {
        self.remote_start = (offset < self.start_offset).then_some(offset);
    }

    /// Forgets the epochs before the log's start. True when anything changed.
    pub(crate) fn trim_epochs(&mut self) -> bool {
        self.epochs.advance_start(self.log_start())
    }

    pub(crate) fn offsets(&self) -> Offsets {
        Offsets {
            recovery_point: self.recovery_point,
            start: self.log_start(),
            high_watermark: self.high_watermark,
            first_dirty: self.first_dirty,
        }
    }

    /// The damaged ranges, excluding those that retention has already deleted.
    pub(crate) fn current_damage(&self) -> DamageList {
        self.damage.within(self.start_offset..self.end_offset)
    }

    /// Marks a truncation as in progress, so that readers do not mistake the shrinking files for damage.
    pub(crate) fn begin_truncation(&mut self) {
        self.generation += 1;
        self.is_truncating = true;
        self.fresh = RecentAppends::default();
    }

    /// All segments.
    pub(crate) fn segments(&self) -> impl DoubleEndedIterator<Item = &Arc<Segment>> {
        self.older.iter().chain([&self.active])
    }

    /// The segment that `offset` is in, and those after it.
    pub(crate) fn segments_from(&self, offset: Offset) -> Vec<Arc<Segment>> {
        let before = self.older.partition_point(|segment| segment.base_offset <= offset);
        if self.active.base_offset <= offset {
            return vec![self.active.clone()];
        }
        self.segments().skip(before.saturating_sub(1)).cloned().collect()
    }

    /// The segment that `offset` is in, and its end offset.
    pub(crate) fn segment_at(&self, offset: Offset) -> (Arc<Segment>, Offset) {
        let after = self.older.partition_point(|segment| segment.base_offset <= offset);
        let next = self.older.get(after).unwrap_or(&self.active);
        match self.older.get(after.saturating_sub(1)) {
            Some(segment) if next.base_offset > offset => (segment.clone(), next.base_offset),
            _ => (self.active.clone(), self.end_offset),
        }
    }

    /// Advances the log start offset to `offset`, if that is above the local log start offset. Any records that are
    /// only in remote storage are then below the log start offset, so the log forgets them.
    pub(crate) fn start_at(&mut self, offset: Offset) {
        if offset.min(self.end_offset) > self.start_offset {
            (self.start_offset, self.remote_start) = (offset.min(self.end_offset), None);
        }
        self.high_watermark = self.high_watermark.max(self.start_offset);
    }

    /// Call this when all segments leave the log.
    pub(super) fn close_files_once_unlinked(&self) {
        self.segments().for_each(|segment| segment.close_once_unlinked());
    }

    /// Replaces `old` with `new`, which has the same records.
    pub(crate) fn exchange(&mut self, old: &Arc<Segment>, new: Arc<Segment>) {
        old.close_once_unlinked();
        if Arc::ptr_eq(&self.active, old) {
            self.active = new;
        } else if let Some(place) = self.older.iter_mut().find(|segment| Arc::ptr_eq(segment, old)) {
            *place = new;
        }
    }

    /// Makes `segment` the active one.
    pub(crate) fn push(&mut self, segment: Arc<Segment>) {
        // Drop cached committed records, because compaction and retention may now change the closed segment.
        self.tail_cache.release_committed();
        debug_assert!(segment.base_offset > self.active.base_offset, "two segments would have one name");
        self.older.push(std::mem::replace(&mut self.active, segment));
    }

    /// Makes the segment that holds `offset` the active one; returns those after it.
    pub(crate) fn keep_up_to(&mut self, offset: Offset) -> Vec<Arc<Segment>> {
        if self.active.base_offset <= offset {
            return Vec::new();
        }
        let kept = self.older.partition_point(|segment| segment.base_offset <= offset);
        let mut dropped = self.older.split_off(kept);
        dropped.push(self.active.clone());
        if let Some(active) = self.older.pop() {
            self.active = active;
        }
        dropped
    }

    /// Lowers the log end offset. True if that removed leader epochs.
    pub(crate) fn end_at(&mut self, end_offset: Offset) -> bool {
        debug_assert!(self.is_truncating, "the log shrinks without warning its readers");
        self.end_offset = end_offset;
        self.is_truncating = false;
        self.damage = self.current_damage();
        self.tail_cache.clear();
        self.high_watermark = self.high_watermark.min(end_offset);
        self.start_offset = self.start_offset.min(end_offset);
        self.set_remote_start(self.log_start());
        self.recovery_point = self.recovery_point.min(end_offset);
        self.first_dirty = self.first_dirty.min(end_offset);
        self.epochs.truncate(end_offset)
    }

    /// Replaces all segments with an empty one.
    pub(crate) fn restart(&mut self, segment: Arc<Segment>) {
        debug_assert!(self.is_truncating, "the log is emptied without warning its readers");
        let offset = segment.base_offset;
        self.is_truncating = false;
        self.damage = DamageList::default();
        self.close_files_once_unlinked();
        self.older.clear();
        self.tail_cache.clear();
        self.active = segment;
        (self.start_offset, self.end_offset, self.high_watermark) = (offset, offset, offset);
        (self.recovery_point, self.first_dirty) = (offset, offset);
    }
}
