//! The limits of a split, and how much of a log it can move within them.

use crate::FileError;
use crate::log::Log;
use crate::log::segment::Segment;
use crate::log::segment::headers::{HeaderIter, LocatedHeader};

/// The number of files in each new segment: the log file and two indexes. Each may waste part of a block.
pub(super) const FILES_PER_PIECE: u64 = 3;
/// The number of segments in which a trim for a full disk is likely to end.
const OLDEST_SEGMENTS: usize = 4;
/// Where the offset index has fewer entries than this for the size of one new segment, batch headers are read.
const ENTRIES_PER_PIECE_MIN: u64 = 16;

/// The limits of a split.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SplitBudget {
    /// The maximum size of the records in each new segment.
    pub(crate) piece_bytes: u64,
    pub(crate) pieces_max: u64,
    /// The maximum space that the new segments may use in addition to their records, for indexes, producer snapshots
    /// and partly filled blocks.
    pub(crate) overhead_bytes: u64,
    /// The filesystem's unit of allocation.
    pub(crate) block_bytes: u64,
}

impl SplitBudget {
    fn piece_count(&self) -> u64 {
        (self.overhead_bytes / (FILES_PER_PIECE * self.block_bytes).max(1)).min(self.pieces_max)
    }

    /// The record bytes that a split can move within this budget, if its batches fill each new segment exactly.
    pub(super) fn moved_bytes_max(&self) -> u64 {
        self.piece_bytes.saturating_mul(self.piece_count())
    }

    pub(super) fn file_bytes(&self, size_bytes: u64) -> u64 {
        size_bytes.next_multiple_of(self.block_bytes.max(1))
    }

    /// The record bytes that a split can move from the end of `segment`, given that it cannot divide a batch.
    fn moved_bytes_of(&self, segment: &Segment) -> Result<u64, FileError> {
        let size_bytes = segment.size_bytes();
        // Any two adjacent pieces hold more than `piece_bytes` together.
        if self.piece_count() <= 1 || size_bytes <= self.piece_bytes.saturating_mul(self.piece_count() / 2) {
            return Ok(self.moved_bytes_max());
        }

        let from = size_bytes.saturating_sub(self.moved_bytes_max());
        let mut positions = Vec::new();
        for (start, end) in index_gaps(segment, from)? {
            positions.push(start);
            if end.saturating_sub(start) > self.piece_bytes / ENTRIES_PER_PIECE_MIN {
                segment.log.with(|file| {
                    let headers = HeaderIter::new(file, start, end).map_while(Result::ok);
                    positions.extend(headers.map(|found| found.end()).filter(|position| *position >= from));
                    Ok(())
                })?;
            }
        }

        let mut cut = size_bytes;
        for _ in 0..self.piece_count() {
            let first =
                positions.partition_point(|position| *position < cut.saturating_sub(self.piece_bytes));
            cut = positions.get(first).map_or(cut, |position| cut.min(*position));
        }
        Ok(if cut == 0 { self.moved_bytes_max() } else { size_bytes - cut })
    }
}

impl Log {
    /// The most record bytes that a split of one of the oldest segments, or of a damaged one, can move. That is none if
    /// they have a batch that does not fit into a step.
    pub(crate) fn split_bytes_max(&self, budget: SplitBudget) -> Result<u64, FileError> {
        let damage = self.reader().damage();
        let view = self.shared.read();
        let damaged = damage.iter().map(|damage| view.segment_at(damage.offsets.start).0);
        let mut segments: Vec<_> = view.segments().take(OLDEST_SEGMENTS).cloned().chain(damaged).collect();
        drop(view);
        segments.sort_by_key(|segment| segment.base_offset);
        segments.dedup_by_key(|segment| segment.base_offset);

        let allows_larger_batches = self.config.max_message_bytes as u64 > budget.piece_bytes;
        let mut bytes_max = budget.moved_bytes_max();
        for segment in segments {
            if allows_larger_batches && has_batch_above(&segment, budget.piece_bytes)? {
                return Ok(0);
            }
            bytes_max = bytes_max.min(budget.moved_bytes_of(&segment)?);
        }
        Ok(bytes_max)
    }
}

/// The byte ranges between the offset index's entries, from the one that holds the position `from`.
fn index_gaps(segment: &Segment, from: u64) -> Result<Vec<(u64, u64)>, FileError> {
    let entries = segment.offsets.tail(|entry| u64::from(entry.position) <= from)?;
    let mut starts: Vec<u64> = entries.iter().map(|entry| entry.position.into()).collect();
    if starts.first().is_none_or(|first| *first > from) {
        starts.insert(0, 0);
    }
    let ends = starts.iter().copied().skip(1).chain([segment.size_bytes()]);
    Ok(starts.iter().copied().zip(ends).collect())
}

/// Whether a batch has more than `size_bytes`. It reads only where the offset index has a gap of that size.
fn has_batch_above(segment: &Segment, size_bytes: u64) -> Result<bool, FileError> {
    for (from, to) in index_gaps(segment, 0)? {
        if to.saturating_sub(from) <= size_bytes {
            continue;
        }
        let is_large = |found: LocatedHeader| found.header.size_bytes() as u64 > size_bytes;
        if segment.log.with(|file| Ok(HeaderIter::new(file, from, to).map_while(Result::ok).any(is_large)))? {
            return Ok(true);
        }
    }
    Ok(false)
}
