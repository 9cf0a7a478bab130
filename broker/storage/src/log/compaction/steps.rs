//! Compacts a log in steps of bounded size, so that it needs little free space. Each step's output is installed
//! before the next is written.
//!
//! The steps go from the log's start to its end, so a tombstone or a marker is removed only after the records
//! that it applies to.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use wire::ids::Offset;

use super::filter::Filter;
use super::keys::Keys;
use super::transactions::Transactions;
use super::{Compacted, Compaction, CompactionError, Extent, Group, for_each_batch};
use crate::FileError;
use crate::log::Log;
use crate::log::segment::output::Output;
use crate::log::segment::tail::fits_index;
use crate::log::segment::{Segment, swap};

/// The state of a compaction that runs in steps of bounded size. Its key map has already been built.
#[derive(Debug)]
pub(crate) struct Steps {
    /// The compaction plan, with its segment list cleared so that open files do not pin the space of deleted
    /// segments.
    plan: Compaction,
    keys: Keys,
    /// The transaction state at `next_offset`.
    transactions: Transactions,
    /// The base offset of the next segment to compact.
    next_offset: Offset,
    /// The log's truncation count when the key map was built. A later truncation invalidates the map.
    generation: u64,
}

/// The space that one step may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StepRoom {
    /// The most record bytes that a step merges into one segment.
    pub(crate) bytes_max: u64,
    /// The most record bytes that a step writes for a single segment, which would otherwise have to be split.
    pub(crate) segment_bytes_max: u64,
    /// The most by which a step may write more than it frees, as it does when a backup shares the old segment.
    pub(crate) growth_bytes_max: u64,
}

/// The result of one step.
#[derive(Debug)]
pub(crate) enum Step {
    /// The step's compacted output, which must be installed before the next step.
    Written(Compacted),
    /// The next segment must be split first, or [skipped](Steps::skip).
    TooLarge(Oversized),
    /// The next segment must be [skipped](Steps::skip), because a backup shares it and there is no room for both.
    Shared(Oversized),
    Done,
}

/// A segment that is too large to compact in one step, because the records to retain exceed the step's size limit.
#[derive(Debug)]
pub(crate) struct Oversized {
    pub(crate) base_offset: Offset,
    pub(crate) size_bytes: u64,
    /// The size of the records that compaction would remove from the segment.
    pub(crate) gain_bytes: u64,
    next_offset: Offset,
    /// The transaction state at the end of the segment.
    transactions: Transactions,
}

/// The records whose keys did not fit into the map of a pass that has left earlier records dirty.
#[derive(Debug)]
pub(crate) struct Unread {
    extent: Extent,
    offsets: Range<Offset>,
}

/// The predicted result of compacting one segment.
struct Estimate {
    size_bytes: u64,
    is_changed: bool,
    /// The transaction state at the end of the segment.
    transactions: Transactions,
    /// Whether the later segments must keep their tombstones.
    keeps_tombstones: bool,
}

impl Log {
    /// Plans a pass that removes what the `unread` records supersede. It does not compare the dirty records before
    /// them, so it keeps all tombstones and leaves those records dirty.
    pub(crate) fn plan_unread(&self, unread: &Unread, now_ms: i64) -> Result<Option<Compaction>, FileError> {
        let Some(mut plan) = self.plan(unread.extent, now_ms)? else { return Ok(None) };
        plan.wanted = unread.offsets.start.max(plan.first_dirty)..unread.offsets.end.min(plan.end_offset);
        if plan.wanted.is_empty() {
            return Ok(None);
        }
        plan.leave_dirty();
        Ok(Some(plan))
    }
}

impl Compaction {
    /// Prepares for superseded records that stay in the log.
    fn leave_dirty(&mut self) {
        self.keeps_tombstones = true;
        self.clean_end = self.clean_end.min(self.first_dirty);
    }

    /// Builds the key map within `memory_bytes`, and prepares to compact step by step.
    pub(crate) fn into_steps(
        mut self,
        memory_bytes: usize,
        stop: &AtomicBool,
    ) -> Result<Steps, CompactionError> {
        let generation = self.shared.read().generation;
        // Read the aborted transactions up to the end of the last segment, even if compaction stops partway through
        // it. The whole segment is rewritten, and its new transaction index must also have the entries beyond the
        // compacted range.
        let (_, end_offset) = self.shared.read().segment_at(self.end_offset.plus(-1));
        self.read_transactions(end_offset)?;
        let keys = self.read_keys(memory_bytes, stop)?;
        let segments = std::mem::take(&mut self.segments);
        let next_offset = segments.first().map_or(self.end_offset, |first| first.base_offset);
        Ok(Steps {
            transactions: Transactions::new(&self.aborted, &self.open),
            plan: self,
            keys,
            next_offset,
            generation,
        })
    }
}

impl Steps {
    /// Compacts the next few segments into a single segment.
    pub(crate) fn next(&mut self, room: StepRoom, stop: &AtomicBool) -> Result<Step, CompactionError> {
        let base_offset = self.next_offset;
        if base_offset >= self.plan.end_offset {
            return Ok(Step::Done);
        }
        let (first, next_offset) = self.segment_at(base_offset)?;
        let excess_bytes = first.shared_bytes()?.saturating_sub(room.growth_bytes_max);
        if first.size_bytes() > room.bytes_max || excess_bytes > 0 {
            let Estimate { size_bytes, is_changed, transactions, keeps_tombstones } =
                self.estimate(&first, u64::MAX, stop)?;
            if !is_changed {
                self.plan.keeps_tombstones = keeps_tombstones;
                self.transactions = transactions;
                self.next_offset = next_offset;
                return Ok(self.written(Vec::new()));
            }
            let gain_bytes = first.size_bytes().saturating_sub(size_bytes);
            let segment = Oversized {
                base_offset,
                size_bytes: first.size_bytes(),
                gain_bytes,
                next_offset,
                transactions,
            };
            if excess_bytes > gain_bytes {
                return Ok(Step::Shared(segment));
            }
            if size_bytes > room.segment_bytes_max {
                return Ok(Step::TooLarge(segment));
            }
        }
        let group = self.write_group(room, stop).inspect_err(|_| {
            // Ignore a cleanup failure: leftover files are removed when the log is next opened.
            let _ = swap::discard(&self.plan.dir, [base_offset]);
        })?;
        debug_assert!(self.next_offset > base_offset, "a compaction step makes no progress");
        Ok(self.written(vec![group]))
    }

    /// Skips a segment without compacting it. Because its superseded records remain, later tombstones and transaction
    /// markers must be retained too, and the next compaction has to process the same dirty range again.
    pub(crate) fn skip(&mut self, segment: Oversized) {
        debug_assert_eq!(segment.base_offset, self.next_offset, "only the next segment can be skipped");
        self.plan.leave_dirty();
        self.transactions = segment.transactions;
        self.next_offset = segment.next_offset;
    }

    /// Ends the pass. After a skipped segment or an open transaction, an ordinary next pass would fill its map with
    /// the same keys. The result then says which records it would never reach.
    pub(crate) fn finish(self) -> Option<Unread> {
        let Compaction { extent, wanted, clean_end, end_offset, .. } = self.plan;
        if clean_end >= end_offset || end_offset >= wanted.end {
            return None;
        }
        Some(Unread { extent, offsets: end_offset..wanted.end })
    }

    fn written(&self, groups: Vec<Group>) -> Step {
        Step::Written(self.plan.result(groups, self.next_offset.min(self.plan.end_offset)))
    }

    fn write_group(&mut self, room: StepRoom, stop: &AtomicBool) -> Result<Group, CompactionError> {
        let base_offset = self.next_offset;
        let bytes_max = room.bytes_max.min(self.plan.config.segment_bytes);
        let mut output = Output::create(&self.plan.dir, base_offset, &self.plan.config)?;
        let mut replaced = Vec::new();
        while self.next_offset < self.plan.end_offset {
            let (segment, next_offset) = self.segment_at(self.next_offset)?;
            let left_bytes = bytes_max.saturating_sub(output.size_bytes());
            let fits = replaced.is_empty()
                || fits_index(base_offset, next_offset)
                    && (bytes_max <= room.growth_bytes_max || segment.shared_bytes()? == 0)
                    && (segment.size_bytes() <= left_bytes
                        || self.estimate(&segment, left_bytes, stop)?.size_bytes <= left_bytes);
            if !fits {
                break;
            }
            let mut filter = self.filter();
            let _: ControlFlow<()> = for_each_batch(&self.plan.shared, &segment, stop, |batch| {
                let (batch, aborted) = filter.apply(batch);
                batch.map_or(Ok(()), |batch| output.add(&batch, aborted))?;
                Ok(ControlFlow::Continue(()))
            })?;
            let Filter { transactions, keeps_tombstones, .. } = filter;
            self.plan.keeps_tombstones = keeps_tombstones;
            self.transactions = transactions;
            self.next_offset = next_offset;
            replaced.push(segment);
        }
        Ok(Group { base_offset, replaced, has_aborted: output.finish()? })
    }

    /// Estimates a segment's compacted size with a dry run, which stops once the size exceeds `bytes_max`.
    fn estimate(
        &self,
        segment: &Arc<Segment>,
        bytes_max: u64,
        stop: &AtomicBool,
    ) -> Result<Estimate, CompactionError> {
        let mut filter = self.filter();
        let mut size_bytes = 0;
        let mut is_changed = false;
        let _: ControlFlow<()> = for_each_batch(&self.plan.shared, segment, stop, |batch| {
            let (kept, _) = filter.apply(batch);
            size_bytes += kept.as_ref().map_or(0, |kept| kept.len() as u64);
            is_changed |= kept.as_ref() != Some(&batch.bytes);
            Ok(if size_bytes > bytes_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        let Filter { transactions, keeps_tombstones, .. } = filter;
        Ok(Estimate { size_bytes, is_changed, transactions, keeps_tombstones })
    }

    fn filter(&self) -> Filter<'_> {
        self.plan.filter(&self.keys, self.transactions.clone())
    }

    /// The closed segment with this base offset, and the base offset of the next one.
    fn segment_at(&self, base_offset: Offset) -> Result<(Arc<Segment>, Offset), CompactionError> {
        let view = self.plan.shared.read();
        let (segment, next_offset) = view.segment_at(base_offset);
        let is_as_planned = view.generation == self.generation
            && segment.base_offset == base_offset
            && !Arc::ptr_eq(&segment, &view.active);
        if is_as_planned { Ok((segment, next_offset)) } else { Err(CompactionError::Stopped) }
    }
}
