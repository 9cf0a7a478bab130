//! The limits of a split, and how much of a log it can move within them.

use wire::ids::Offset;

use crate::FileError;
use crate::log::segment::Segment;
use crate::log::segment::headers::HeaderIter;
use crate::log::{FILES_PER_SEGMENT, Log, io};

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
        (self.overhead_bytes / (FILES_PER_SEGMENT * self.block_bytes).max(1)).min(self.pieces_max)
    }

    /// The record bytes that a split can move within this budget, if its batches fill each new segment exactly.
    pub(crate) fn moved_bytes_max(&self) -> u64 {
        self.piece_bytes.saturating_mul(self.piece_count())
    }

    pub(super) fn file_bytes(&self, size_bytes: u64) -> u64 {
        size_bytes.next_multiple_of(self.block_bytes.max(1))
    }
}

impl Log {
    /// The number of segments before the one that has `offset`.
    pub(crate) fn segments_before(&self, offset: Offset) -> u64 {
        self.shared.read().segments().skip(1).take_while(|next| next.base_offset <= offset).count() as u64
    }

    /// The record bytes that a split can move from the end of the segment that has `offset`. It divides no batch,
    /// and leaves a segment that has another hard link whole.
    pub(crate) fn movable_bytes(&self, offset: Offset, budget: SplitBudget) -> Result<u64, FileError> {
        let segment = self.shared.read().segment_at(offset).0;
        if io::is_linked(&segment.log.path())? {
            return Ok(0);
        }
        self.movable_bytes_from(&segment, 0, budget)
    }

    /// The same, among the batches from the one at position `start`.
    pub(in crate::log) fn movable_bytes_from(
        &self,
        segment: &Segment,
        start: u64,
        budget: SplitBudget,
    ) -> Result<u64, FileError> {
        let size_bytes = segment.size_bytes();
        if size_bytes <= budget.piece_bytes && budget.piece_count() > 0 {
            return Ok(size_bytes.saturating_sub(start));
        }

        let from = size_bytes.saturating_sub(budget.moved_bytes_max()).max(start);
        let positions = batch_positions(segment, start, from, budget.piece_bytes / ENTRIES_PER_PIECE_MIN)?;
        let mut cut = size_bytes;
        for _ in 0..budget.piece_count() {
            let first =
                positions.partition_point(|position| *position < cut.saturating_sub(budget.piece_bytes));
            match positions.get(first) {
                Some(position) if *position < cut => cut = *position,
                _ => break,
            }
        }
        Ok(size_bytes - cut)
    }

    /// Whether a split is expected to move the last `kept_bytes` of `segment`. This is polled, so to spare most logs all
    /// reads, it assumes that `max.message.bytes` was never above the size of a piece. No trim is planned from it.
    pub(in crate::log) fn expects_to_move(
        &self,
        segment: &Segment,
        kept_bytes: u64,
        budget: SplitBudget,
    ) -> Result<bool, FileError> {
        // Any two adjacent pieces hold more than `piece_bytes` together.
        if self.config.max_message_bytes as u64 <= budget.piece_bytes
            && segment.size_bytes() <= budget.piece_bytes.saturating_mul(budget.piece_count() / 2)
        {
            return Ok(true);
        }
        Ok(kept_bytes <= self.movable_bytes_from(segment, 0, budget)?)
    }
}

/// Positions of a segment's batches, from about `from` on and about `gap_bytes` apart where the batches are smaller.
/// The headers before the one at `start` may be damaged.
fn batch_positions(segment: &Segment, start: u64, from: u64, gap_bytes: u64) -> Result<Vec<u64>, FileError> {
    let entries = segment.offsets.tail(|entry| u64::from(entry.position) <= from)?;
    let mut indexed: Vec<_> = entries.iter().map(|entry| start.max(entry.position.into())).collect();
    if indexed.first().is_none_or(|first| *first > from) {
        indexed.insert(0, start);
    }
    indexed.push(segment.size_bytes());

    let mut positions = Vec::new();
    for (&first, &end) in indexed.iter().zip(indexed.iter().skip(1)) {
        positions.push(first);
        if end.saturating_sub(first) <= gap_bytes {
            continue;
        }
        segment.log.with(|file| {
            for found in HeaderIter::new(file, first, end).map_while(Result::ok) {
                if positions.last().is_some_and(|last| found.end() > last + gap_bytes) {
                    positions.push(found.position);
                }
            }
            Ok(())
        })?;
    }
    Ok(positions)
}
