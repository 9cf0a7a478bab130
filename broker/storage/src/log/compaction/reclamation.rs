//! Decides whether to compact a log or split one of its segments to free space when its directory is saturated
//! (full).

use std::sync::Arc;

use super::{Compaction, Extent, Split, bytes_before};
use crate::FileError;
use crate::log::Log;
use crate::log::segment::Segment;

/// Compacting or splitting a log is always worthwhile if it frees at least this many bytes.
const LARGE_BYTES: u64 = 1 << 20;
/// Compacting or splitting a log is worthwhile if it frees at least this many bytes, and also at least a quarter as
/// many bytes as it has to rewrite.
const SMALL_BYTES: u64 = 64 << 10;
/// The smallest gain worth reclaiming: removing less than one filesystem block frees no space.
const BLOCK_BYTES: u64 = 4096;
/// The most bytes that are copied to free one byte of deleted records.
const COPY_RATIO_MAX: u64 = 16;

/// Work that frees space.
#[derive(Debug)]
pub(crate) enum Reclamation {
    /// Splits a segment at the log start offset, so that the part holding only deleted records can be removed.
    Split(Split),
    Compact(Compaction),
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
    /// worthwhile. If the records to remove are in the active segment, it is rolled first.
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
            self.plan_urgent_compaction(policy, now_ms)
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
        let is_worthwhile =
            policy.is_worthwhile(deleted_bytes, kept_bytes) && deleted_bytes >= kept_bytes / COPY_RATIO_MAX;
        Ok(is_worthwhile.then_some((segment, deleted_bytes)))
    }

    /// The bytes that a saturated directory will free by a split at the log start offset, if it can copy
    /// `moved_bytes_max`.
    pub(in crate::log) fn trimmable_bytes(&self, moved_bytes_max: u64) -> Result<u64, FileError> {
        if !self.reader().damage().is_empty() {
            return Ok(0);
        }
        let policy = ReclamationPolicy { may_compact: false, is_urgent: false, is_internal: false };
        Ok(match self.worthwhile_trim(policy)? {
            Some((segment, bytes)) if segment.size_bytes() - bytes <= moved_bytes_max => bytes,
            _ => 0,
        })
    }

    fn plan_urgent_compaction(
        &mut self,
        policy: ReclamationPolicy,
        now_ms: i64,
    ) -> Result<Option<Reclamation>, FileError> {
        // Compact partly committed segments too. Waiting for the whole segment to be committed could take forever,
        // because a replica that stopped fetching on a full disk gets no more high watermark updates.
        let extent = if policy.is_internal { Extent::PastOpenTransactions } else { Extent::UpToStable };
        let end_offset = self.compactable_end(extent);
        let plan = self.plan(extent, now_ms)?;
        let active = self.shared.read().active.clone();
        let active_bytes =
            if end_offset > active.base_offset { bytes_before(&active, end_offset)? } else { 0 };

        let new_bytes = plan.as_ref().map_or(Ok(0), |plan| self.new_bytes(plan))?;
        let gain_bytes = new_bytes + active_bytes;
        if !policy.is_worthwhile(gain_bytes, self.reader().size_bytes().saturating_sub(gain_bytes)) {
            return Ok(None);
        }
        if active_bytes == 0 {
            return Ok(plan.map(Reclamation::Compact));
        }
        self.roll_to_free_space(now_ms)?;
        Ok(self.plan(extent, now_ms)?.map(Reclamation::Compact))
    }

    /// The size of the records in `plan` that no earlier compaction has read. This can be less than the dirty
    /// size, because records after an open transaction stay dirty.
    fn new_bytes(&self, plan: &Compaction) -> Result<u64, FileError> {
        if plan.open.is_empty() || self.compacted_until <= plan.first_dirty {
            return Ok(plan.dirty_bytes);
        }
        let between = |segment: &Arc<Segment>| {
            let seen_bytes = bytes_before(segment, self.compacted_until)?;
            Ok(bytes_before(segment, plan.end_offset)?.saturating_sub(seen_bytes))
        };
        plan.segments.iter().map(between).sum()
    }
}
