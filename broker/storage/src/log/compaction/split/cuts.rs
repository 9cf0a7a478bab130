//! Chooses where a segment is split, and whether that is worth the space of the new files.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use wire::ids::Offset;

use super::Split;
use super::budget::SplitBudget;
use crate::log::compaction::{CompactionError, bytes_before, for_each_batch_from};
use crate::log::names::Kind;
use crate::log::read::aborted;
use crate::log::segment::Segment;
use crate::log::state::producers::{Producers, SMALL_SNAPSHOT_BYTES};
use crate::log::{FILES_PER_SEGMENT, io};

/// Limits the space that a split spends on large producer snapshots. Such a snapshot is written only if the records
/// since the previous one are at least this many times its size.
const BYTES_PER_SNAPSHOT_BYTE: u64 = 256;

/// A split point: the offset and byte position at which a new segment starts.
#[derive(Debug)]
pub(super) struct Cut {
    pub(super) offset: Offset,
    pub(super) position: u64,
    /// The producer snapshot to write at this offset. If `None`, the producer state is replayed from an earlier
    /// snapshot when it is needed.
    pub(super) producers: Option<Producers>,
}

impl Split {
    /// Chooses the split points. Returns false if there are none, or the new segments would exceed `budget` or use
    /// more space than the split frees.
    pub(crate) fn prepare(
        &mut self,
        budget: SplitBudget,
        stop: &AtomicBool,
    ) -> Result<bool, CompactionError> {
        let segment = self.segment()?;
        if io::is_linked(&segment.log.path())? {
            return Ok(false);
        }
        if let Some(gain_bytes) = self.gain_bytes
            && segment.shared_bytes()? >= gain_bytes.max(1)
        {
            return Ok(false);
        }
        // Give up early if the split clearly exceeds the budget, so that a large segment is not scanned on every
        // attempt.
        let moved_bytes = segment.size_bytes().saturating_sub(bytes_before(&segment, self.boundary)?);
        if moved_bytes.saturating_sub(budget.piece_bytes.saturating_mul(2)) > budget.moved_bytes_max() {
            return Ok(false);
        }
        if !self.find_cuts(&segment, budget.piece_bytes, stop)? || self.cuts.len() as u64 > budget.pieces_max
        {
            return Ok(false);
        }
        if !self.is_affordable(budget) {
            let needed = usize::from(self.is_front_deleted());
            self.cuts.iter_mut().skip(needed).for_each(|cut| cut.producers = None);
        }
        Ok(!self.cuts.is_empty() && self.is_affordable(budget))
    }

    /// Scans the segment for split points. Returns false if a single batch exceeds the size limit of a new
    /// segment.
    fn find_cuts(
        &mut self,
        segment: &Arc<Segment>,
        piece_bytes_max: u64,
        stop: &AtomicBool,
    ) -> Result<bool, CompactionError> {
        // Track the producer state during the scan, so that the new segments can get producer snapshots. Skip this if
        // the split prepares a repair (`gain_bytes` is `None`), because the state after a damaged range is unknown.
        let (from, mut state) = if self.gain_bytes.is_some() {
            (self.base_offset, Some(aborted::state_at(&self.shared, self.base_offset)?))
        } else {
            let view = self.shared.read().view_at(self.base_offset);
            self.aborted = aborted::recorded(&self.shared, &view)?.entries;
            (self.boundary, None)
        };

        let start_offset = self.shared.read().start_offset;
        let remember = self.shared.remember_for_scan();
        let mut previous_end = (0, from);
        let mut piece_bytes = 0;
        let mut snapshot_position = 0;

        let found = for_each_batch_from(&self.shared, segment, from, stop, |position, batch| {
            let size_bytes = batch.bytes.len() as u64;
            if batch.header.last_offset() >= self.boundary {
                if size_bytes > piece_bytes_max {
                    return Ok(ControlFlow::Break(()));
                }
                if position > 0 && (piece_bytes == 0 || piece_bytes + size_bytes > piece_bytes_max) {
                    // A new segment normally starts at the offset where the previous batch ended. If a damaged range
                    // precedes this batch, start at the batch's own base offset instead, so that the missing offsets
                    // stay in the old segment.
                    let offset =
                        if position == previous_end.0 { previous_end.1 } else { batch.header.base_offset };
                    let producers = state.as_ref().map(|state| &state.producers).filter(|producers| {
                        offset <= start_offset || is_snapshot_due(producers, position - snapshot_position)
                    });
                    snapshot_position = if producers.is_some() { position } else { snapshot_position };
                    self.cuts.push(Cut { offset, position, producers: producers.cloned() });
                    piece_bytes = 0;
                }
                piece_bytes += size_bytes;
            }
            self.aborted.extend(state.as_mut().and_then(|state| state.add(batch, remember)));
            previous_end = (position + size_bytes, batch.header.next_offset());
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found.is_continue())
    }

    /// Whether the split ends by deleting the original segment. The first new segment's producer snapshot then
    /// replaces the original's.
    fn is_front_deleted(&self) -> bool {
        self.cuts.first().is_some_and(|cut| cut.offset <= self.shared.read().start_offset)
    }

    fn is_affordable(&self, budget: SplitBudget) -> bool {
        let files_bytes = FILES_PER_SEGMENT * budget.block_bytes;
        let cost = |cut: &Cut| {
            files_bytes + cut.producers.as_ref().map_or(0, |it| budget.file_bytes(it.snapshot_bytes()))
        };
        let overhead_bytes: u64 = self.cuts.iter().map(cost).sum();
        let Some(gain_bytes) = self.gain_bytes else { return overhead_bytes <= budget.overhead_bytes };
        if !self.is_front_deleted() {
            return overhead_bytes <= budget.overhead_bytes && overhead_bytes < gain_bytes;
        }

        // A split works backwards, so the first split point is processed last. Leave its overhead out of the budget
        // check, because the original segment is deleted immediately afterwards, which frees space.
        let held_bytes = overhead_bytes - self.cuts.first().map_or(0, cost);
        let old_snapshot = io::size_bytes(&Kind::Snapshot.path(&self.dir, self.base_offset));
        let replaced_bytes = files_bytes + budget.file_bytes(old_snapshot.unwrap_or(0));
        held_bytes <= budget.overhead_bytes && overhead_bytes < gain_bytes + replaced_bytes
    }
}

fn is_snapshot_due(producers: &Producers, bytes_since_last: u64) -> bool {
    let size_bytes = producers.snapshot_bytes();
    size_bytes <= SMALL_SNAPSHOT_BYTES || bytes_since_last / BYTES_PER_SNAPSHOT_BYTE >= size_bytes
}
