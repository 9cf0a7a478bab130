//! The state that the writer keeps for the active segment, to decide when to add index entries.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};

use wire::batch::{BatchHeader, NO_TIMESTAMP};
use wire::ids::Offset;

use super::Segment;
use super::index::{OffsetEntry, TimeEntry};
use crate::FileError;
use crate::log::LogConfig;

/// The state that the writer keeps for the active segment, to decide when to add index entries and when to roll.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tail {
    /// The bytes since the last entry of the offset index.
    pub(crate) unindexed_bytes: u64,
    /// The largest timestamp so far.
    pub(crate) latest: Option<TimeEntry>,
    /// The time of the last entry of the time index.
    pub(crate) indexed_timestamp_ms: i64,
    /// The time of the first batch: `segment.ms` counts from it.
    pub(crate) first_timestamp_ms: Option<i64>,
    /// When the segment was made or opened.
    pub(crate) created_ms: i64,
    /// The roll jitter.
    pub(crate) jitter_ms: i64,
}

impl Tail {
    pub(crate) fn new(config: &LogConfig, now_ms: i64) -> Self {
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

    /// Accounts for a batch at `position` of the segment at `base_offset`; returns the index entries that are
    /// due.
    pub(crate) fn add(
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

    /// The next time index entry, if the largest timestamp has grown since the last one.
    pub(crate) fn time_entry(&mut self) -> Option<TimeEntry> {
        let entry = self.latest.filter(|latest| latest.timestamp_ms > self.indexed_timestamp_ms)?;
        self.indexed_timestamp_ms = entry.timestamp_ms;
        Some(entry)
    }

    pub(crate) fn age_ms(&self, now_ms: i64, timestamp_ms: i64) -> i64 {
        match self.first_timestamp_ms {
            // Fall back to the wall clock if timestamps are missing or negative.
            Some(first) if first >= 0 && timestamp_ms >= 0 => timestamp_ms.saturating_sub(first),
            _ => now_ms.saturating_sub(self.created_ms),
        }
    }
}

/// Whether `offset` fits into an index entry, relative to `base_offset`.
pub(crate) const fn fits_index(base_offset: Offset, offset: Offset) -> bool {
    offset.0 - base_offset.0 <= i32::MAX as i64
}

/// The writer's state for appending to `active`.
pub(crate) fn read_tail(active: &Segment, config: &LogConfig, now_ms: i64) -> Result<Tail, FileError> {
    let mut tail = Tail::new(config, now_ms);
    if active.size_bytes() > 0 {
        let indexed_bytes = active.offsets.last()?.map_or(0, |entry| entry.position.into());
        tail.unindexed_bytes = active.size_bytes().saturating_sub(indexed_bytes);
        tail.indexed_timestamp_ms = active.times.last()?.map_or(NO_TIMESTAMP, |entry| entry.timestamp_ms);
        tail.first_timestamp_ms = Some(active.first_ms()?.unwrap_or(NO_TIMESTAMP));
        tail.latest = active.read_latest_time()?;
    }
    active.set_latest_time(tail.latest);
    Ok(tail)
}
