//! Decides whether to compact a log or split one of its segments to free space when its directory is saturated
//! (full).

use std::sync::Arc;

use wire::ids::Offset;

use super::{Compaction, Extent, Split, SplitBudget, Trial, bytes_before};
use crate::FileError;
use crate::log::Log;
use crate::log::io::account::BLOCK_BYTES;
use crate::log::segment::Segment;

/// Compacting or splitting a log is always worthwhile if it frees at least this many bytes.
const LARGE_BYTES: u64 = 1 << 20;
/// Compacting or splitting a log is worthwhile if it frees at least this many bytes, and also at least a quarter as
/// many bytes as it has to rewrite.
const SMALL_BYTES: u64 = 64 << 10;
/// The most blocks that a roll takes: the last of two indexes, a small producer snapshot, and the unused rest of the
/// segment's last block.
const ROLL_BLOCKS: u64 = 4;
/// The most bytes that are copied to free one byte of deleted records.
const COPY_RATIO_MAX: u64 = 16;

/// Work that frees space.
#[derive(Debug)]
pub(crate) enum Reclamation {
    /// Splits a segment at the log start offset, so that the part holding only deleted records can be removed.
    Split(Split),
    /// Compacts the log if a trial shows a gain.
    Compact(Trial),
}

/// The inputs for deciding whether compacting or splitting a log on a full disk frees enough space to be
/// worthwhile.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReclamationPolicy {
    /// `log.cleaner.enable`.
    pub(crate) may_compact: bool,
    /// Whether the full directory's reserved space is nearly used up, in which case even small gains are worthwhile.
    pub(crate) is_urgent: bool,
    /// Whether the log belongs to an internal topic, such as `__consumer_offsets`.
    pub(crate) is_internal: bool,
    /// The filesystem's unit of allocation.
    pub(crate) block_bytes: u64,
}

impl ReclamationPolicy {
    /// Whether freeing `gain_bytes` is worth rewriting the `other_bytes` that stay in the log. On a full disk, this
    /// check takes the place of `min.cleanable.dirty.ratio`.
    const fn is_worthwhile(self, gain_bytes: u64, other_bytes: u64) -> bool {
        gain_bytes >= LARGE_BYTES
            || gain_bytes >= SMALL_BYTES && gain_bytes >= other_bytes / 4
            || gain_bytes >= BLOCK_BYTES && self.is_urgent
    }
}

impl Log {
    /// Plans a segment split or a compaction to free space on a full disk, or returns `None` if neither is
    /// worthwhile. If the segment to split is the active one, it is rolled first.
    pub(crate) fn plan_reclamation(
        &mut self,
        policy: ReclamationPolicy,
        now_ms: i64,
    ) -> Result<Option<Reclamation>, FileError> {
        if !self.reader().damage().is_empty() {
            return Ok(None);
        }
        if let Some(split) = self.plan_trim(policy, now_ms)? {
            return Ok(Some(Reclamation::Split(split)));
        }
        if self.config.compact && policy.may_compact {
            Ok(self.plan_trial(policy, now_ms)?.map(Reclamation::Compact))
        } else {
            Ok(None)
        }
    }

    /// Plans to split a segment at the log start offset, so that the deleted records before it can be freed.
    /// Retention deletes only whole segments, and one segment may fill the disk.
    fn plan_trim(&mut self, policy: ReclamationPolicy, now_ms: i64) -> Result<Option<Split>, FileError> {
        let Some((segment, deleted_bytes)) = self.worthwhile_trim(policy)? else { return Ok(None) };
        let start_offset = self.shared.read().start_offset;
        if Arc::ptr_eq(&segment, &self.shared.read().active) {
            self.roll_to_free_space(now_ms)?;
        }
        Ok(Some(self.plan_split(segment.base_offset, start_offset, deleted_bytes)))
    }

    /// The segment that has the log start offset, and its bytes before that offset, if a split there is worthwhile.
    fn worthwhile_trim(&self, policy: ReclamationPolicy) -> Result<Option<(Arc<Segment>, u64)>, FileError> {
        let (segment, start_offset) = {
            let view = self.shared.read();
            let (segment, _) = view.segment_at(view.start_offset);
            if view.start_offset <= segment.base_offset || view.start_offset >= view.end_offset {
                return Ok(None);
            }
            (segment, view.start_offset)
        };
        let deleted_bytes = bytes_before(&segment, start_offset)?;
        let kept_bytes = segment.size_bytes() - deleted_bytes;
        let is_active = Arc::ptr_eq(&segment, &self.shared.read().active);
        let cost_blocks = if is_active { ROLL_BLOCKS } else { 0 };
        let is_worthwhile = policy.is_worthwhile(deleted_bytes, kept_bytes)
            && deleted_bytes >= (kept_bytes / COPY_RATIO_MAX).max((cost_blocks + 1) * policy.block_bytes);
        Ok(is_worthwhile.then_some((segment, deleted_bytes)))
    }

    /// The bytes that a saturated directory will free by a split at the log start offset.
    pub(in crate::log) fn trimmable_bytes(&self, budget: SplitBudget) -> Result<u64, FileError> {
        if !self.reader().damage().is_empty() {
            return Ok(0);
        }
        let policy = ReclamationPolicy {
            may_compact: false,
            is_urgent: false,
            is_internal: false,
            block_bytes: BLOCK_BYTES,
        };
        Ok(match self.worthwhile_trim(policy)? {
            Some((segment, bytes))
                if self.expects_to_move(&segment, segment.size_bytes() - bytes, budget)? =>
            {
                bytes.saturating_sub(segment.shared_bytes()?)
            }
            _ => 0,
        })
    }

    /// Plans a trial if the records that compaction has not read yet could free enough.
    fn plan_trial(&self, policy: ReclamationPolicy, now_ms: i64) -> Result<Option<Trial>, FileError> {
        // Compact partly committed segments too. Waiting for the whole segment to be committed could take forever,
        // because a replica that stopped fetching on a full disk gets no more high watermark updates.
        let extent = if policy.is_internal { Extent::PastOpenTransactions } else { Extent::UpToStable };
        if self.compactable_end(extent) == self.examined.decided_end {
            return Ok(None);
        }
        let Some(plan) = self.plan_over(extent, true, now_ms)? else { return Ok(None) };
        let new_bytes = self.new_bytes(&plan)?;
        let size_bytes = self.reader().size_bytes();
        // A few tombstones can make a whole log obsolete. A coordinator's records are of similar sizes, and its log is
        // not read again after each of them.
        let gain_bytes_max = if policy.is_internal || new_bytes == 0 { new_bytes } else { size_bytes };
        if !policy.is_worthwhile(gain_bytes_max, size_bytes.saturating_sub(gain_bytes_max)) {
            return Ok(None);
        }
        let gain_bytes_min = (self.cost_blocks(&plan) + 1) * policy.block_bytes;
        Ok(Some(Trial { plan, extent, gain_bytes_min }))
    }

    /// The blocks of the files that the log has after this compaction, and does not have now.
    fn cost_blocks(&self, plan: &Compaction) -> u64 {
        let lacks_epochs = self.lacks_epochs_file();
        let view = self.shared.read();
        let rolls = plan.end_offset > view.active.base_offset;
        // The rolled segment is merged into a small one before it, and takes the place of that one's files.
        let is_merged = view.older.last().is_some_and(|last| last.size_bytes() <= SMALL_BYTES);
        let roll_blocks = if rolls && !is_merged { ROLL_BLOCKS } else { 0 };
        let lacks_holes = view.gaps_until == Offset(0);
        roll_blocks + u64::from(lacks_epochs) + u64::from(lacks_holes)
    }

    /// The size of the records in `plan` that no earlier compaction or trial has read. This can be less than the
    /// dirty size, because records after an open transaction stay dirty, as do those that a trial has read.
    fn new_bytes(&self, plan: &Compaction) -> Result<u64, FileError> {
        let from = if plan.open.is_empty() { self.examined.decided_end } else { self.examined.end };
        // A truncation may have removed what was read.
        if from <= plan.first_dirty || from > self.shared.read().end_offset {
            return Ok(plan.dirty_bytes);
        }
        let between = |segment: &Arc<Segment>| {
            let seen_bytes = bytes_before(segment, from)?;
            Ok(bytes_before(segment, plan.end_offset)?.saturating_sub(seen_bytes))
        };
        let first = plan.segments.partition_point(|segment| segment.base_offset <= from).saturating_sub(1);
        plan.segments.iter().skip(first).map(between).sum()
    }
}
