//! The active segment: when an index entry is due, and when a new segment is.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::Arc;

use wire::batch::{BatchHeader, NO_TIMESTAMP};
use wire::ids::Offset;

use super::index::{OffsetEntry, TimeEntry};
use super::segment::Segment;
use super::{Log, LogConfig};
use crate::FileError;

/// A producer snapshot up to this size takes one block, as every file does.
pub(super) const SMALL_SNAPSHOT_BYTES: u64 = 4096;

/// The writer's state of the active segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tail {
    /// The bytes since the last entry of the offset index.
    pub(super) unindexed_bytes: u64,
    /// The latest time so far.
    pub(super) latest: Option<TimeEntry>,
    /// The time of the last entry of the time index.
    pub(super) indexed_timestamp_ms: i64,
    /// The time of the first batch: `segment.ms` counts from it.
    pub(super) first_timestamp_ms: Option<i64>,
    /// When the segment was made or opened.
    pub(super) created_ms: i64,
    /// The roll jitter.
    pub(super) jitter_ms: i64,
}

impl Tail {
    pub(super) fn new(config: &LogConfig, now_ms: i64) -> Self {
        let random = RandomState::new().build_hasher().finish() >> 1;
        let jitter_max_ms = config.segment_jitter_ms.min(config.segment_ms_max());
        Self {
            unindexed_bytes: 0,
            latest: None,
            indexed_timestamp_ms: NO_TIMESTAMP,
            first_timestamp_ms: None,
            created_ms: now_ms,
            jitter_ms: (random as i64).checked_rem(jitter_max_ms).unwrap_or(0),
        }
    }

    /// Takes in a batch that lies at `position` of the segment at `base_offset`; returns the index entries
    /// that are due.
    pub(super) fn add(
        &mut self,
        base_offset: Offset,
        header: &BatchHeader,
        position: u64,
        interval_bytes: u64,
    ) -> (Option<OffsetEntry>, Option<TimeEntry>) {
        let relative_offset = (header.last_offset().0 - base_offset.0) as u32;
        let timestamp_ms = header.max_timestamp_ms;
        self.first_timestamp_ms.get_or_insert(timestamp_ms);
        if timestamp_ms > self.latest.map_or(NO_TIMESTAMP, |latest| latest.timestamp_ms) {
            self.latest = Some(TimeEntry { timestamp_ms, relative_offset });
        }
        let due = self.unindexed_bytes > interval_bytes;
        if due {
            self.unindexed_bytes = 0;
        }
        self.unindexed_bytes += header.size_bytes() as u64;
        if due {
            (Some(OffsetEntry { relative_offset, position: position as u32 }), self.time_entry())
        } else {
            (None, None)
        }
    }

    /// The time index's next entry, if there is a later time than in the last one.
    pub(super) fn time_entry(&mut self) -> Option<TimeEntry> {
        let entry = self.latest.filter(|latest| latest.timestamp_ms > self.indexed_timestamp_ms)?;
        self.indexed_timestamp_ms = entry.timestamp_ms;
        Some(entry)
    }

    fn age_ms(&self, now_ms: i64, timestamp_ms: i64) -> i64 {
        match self.first_timestamp_ms {
            // Records without times, or with times of another world, age by the clock.
            Some(first) if first >= 0 && timestamp_ms >= 0 => timestamp_ms.saturating_sub(first),
            _ => now_ms.saturating_sub(self.created_ms),
        }
    }
}

/// Whether a segment's indexes can count from its first offset to `offset`.
pub(super) const fn is_countable(base_offset: Offset, offset: Offset) -> bool {
    offset.0 - base_offset.0 <= i32::MAX as i64
}

impl Log {
    /// Whether batches of `size_bytes`, the last with this header, belong into a new segment.
    pub(super) fn must_roll(
        &self,
        size_bytes: u64,
        last: &BatchHeader,
        now_ms: i64,
    ) -> Result<bool, FileError> {
        let active = self.shared.read().active.clone();
        let present_bytes = active.size_bytes();
        if present_bytes == 0 {
            return Ok(false);
        }
        let age_max_ms = self.config.segment_ms_max() - self.tail.jitter_ms;
        let index_bytes = active.offsets.size_bytes()?.max(active.times.size_bytes()?);
        Ok(present_bytes + size_bytes > self.config.segment_bytes
            || self.tail.age_ms(now_ms, last.max_timestamp_ms) > age_max_ms
            || index_bytes + 12 > self.config.segment_index_bytes)
    }

    /// Ends the active segment and begins a new one at the log's end. An empty one stays.
    ///
    /// # Errors
    /// When a file cannot be made; the log continues in the old segment.
    pub fn roll(&mut self, now_ms: i64) -> Result<(), FileError> {
        self.check_writable()?;
        let end_offset = self.shared.read().end_offset;
        self.roll_at(end_offset, now_ms)
    }

    /// As [`roll`](Self::roll), for work that is to free space. A large producer snapshot could cost more than
    /// that frees, and recovery can start from an earlier one.
    pub(super) fn roll_sparingly(&mut self, now_ms: i64) -> Result<(), FileError> {
        self.check_writable()?;
        let end_offset = self.shared.read().end_offset;
        self.begin_segment(end_offset, self.producers.snapshot_bytes() <= SMALL_SNAPSHOT_BYTES, now_ms)
    }

    /// As [`roll`](Self::roll), with a gap up to `base_offset`, where the log continues.
    pub(super) fn roll_at(&mut self, base_offset: Offset, now_ms: i64) -> Result<(), FileError> {
        self.begin_segment(base_offset, true, now_ms)
    }

    fn begin_segment(
        &mut self,
        base_offset: Offset,
        has_snapshot: bool,
        now_ms: i64,
    ) -> Result<(), FileError> {
        let (active, end_offset) = {
            let view = self.shared.read();
            (view.active.clone(), view.end_offset)
        };
        debug_assert!(base_offset >= end_offset, "a new segment overlaps the active one");
        if active.size_bytes() == 0 && active.base_offset == base_offset {
            return Ok(());
        }
        if end_offset <= self.checkpointed {
            self.flush()?;
        }
        self.finish_indexes()?;
        if has_snapshot {
            self.save_producers(base_offset)?;
        }
        if self.config.preallocate {
            // Release the space that the previous segment reserved but did not use.
            active.log.get()?.truncate(active.size_bytes())?;
        }
        self.note_roll(base_offset)?;
        let segment = Arc::new(Segment::create(&self.folder, base_offset, &self.config)?);
        let mut view = self.shared.write();
        view.push(segment);
        view.end_offset = base_offset;
        drop(view);
        self.tail = Tail::new(&self.config, now_ms);
        self.assert_invariants();
        Ok(())
    }

    /// Gives the time index the segment's latest time, which retention and searches by time go by, and writes
    /// what waits of both indexes.
    pub(super) fn finish_indexes(&mut self) -> Result<(), FileError> {
        let active = self.shared.read().active.clone();
        let mut tail = self.tail;
        let entries = active.times.len()?;
        let last = tail.time_entry();
        let finish = || {
            active.times.append(last.as_slice())?;
            active.times.write_pending()?;
            active.offsets.write_pending()
        };
        if let Err(error) = finish() {
            if let Err(worse) = active.times.truncate(entries) {
                self.poison_after(&worse);
            }
            return Err(error);
        }
        self.tail = tail;
        Ok(())
    }

    /// Writes the producers' snapshot for `offset`, the log's end, unless it is there.
    pub(super) fn save_producers(&mut self, offset: Offset) -> Result<(), FileError> {
        if self.snapshot != Some(offset) {
            self.producers.save(&self.folder, offset)?;
            self.snapshot = Some(offset);
        }
        Ok(())
    }
}
