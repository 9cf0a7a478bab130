//! Compares a segment's offset index and time index with its batches.

use std::collections::VecDeque;

use wire::batch::{BatchHeader, NO_TIMESTAMP};
use wire::ids::Offset;

use super::index::{OffsetEntry, TimeEntry};
use crate::log::names::Kind;

/// Checks a segment's indexes against its batches. It holds the index entries that have not been matched to a batch
/// yet.
#[derive(Debug)]
pub(crate) struct IndexCheck {
    base_offset: Offset,
    // Positions and offsets are checked separately, because an index entry written by Kafka may pair the position
    // of an append's first batch with the offset of its last batch.
    positions: VecDeque<u32>,
    offsets: VecDeque<u32>,
    times: VecDeque<TimeEntry>,
    indexed_ms: i64,
    latest_ms: i64,
}

impl IndexCheck {
    pub(crate) fn new(base_offset: Offset, offsets: &[OffsetEntry], times: Vec<TimeEntry>) -> Self {
        Self {
            base_offset,
            positions: offsets.iter().map(|entry| entry.position).collect(),
            offsets: offsets.iter().map(|entry| entry.relative_offset).collect(),
            indexed_ms: times.last().map_or(NO_TIMESTAMP, |entry| entry.timestamp_ms),
            times: times.into(),
            latest_ms: NO_TIMESTAMP,
        }
    }

    pub(crate) fn add(&mut self, header: &BatchHeader, position: u64) {
        let absolute = |relative: u32| self.base_offset.plus(relative.into());
        self.latest_ms = self.latest_ms.max(header.max_timestamp_ms);
        if self.positions.front().is_some_and(|entry| u64::from(*entry) == position) {
            self.positions.pop_front();
        }
        if self.offsets.front().is_some_and(|entry| absolute(*entry) == header.last_offset()) {
            self.offsets.pop_front();
        }
        if let Some(entry) = self.times.front()
            && entry.timestamp_ms == header.max_timestamp_ms
            && (header.base_offset..header.next_offset()).contains(&absolute(entry.relative_offset))
        {
            self.times.pop_front();
        }
    }

    /// Returns the indexes that do not match the batches. A closed segment's time index must end with its largest
    /// timestamp.
    pub(crate) fn wrong(&self, is_closed: bool) -> Vec<Kind> {
        let offsets = !self.positions.is_empty() || !self.offsets.is_empty();
        // Treat timestamp 0 like no timestamp (-1) in this comparison. A time index entry for timestamp 0 at the
        // segment's first offset is all zeros, so it cannot be told from the unused space in a preallocated index.
        let times = !self.times.is_empty() || is_closed && self.indexed_ms.max(0) != self.latest_ms.max(0);
        offsets.then_some(Kind::OffsetIndex).into_iter().chain(times.then_some(Kind::TimeIndex)).collect()
    }
}
