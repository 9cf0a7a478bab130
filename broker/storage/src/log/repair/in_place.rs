//! Installs a patch (the batches that replace a hole, which is a damaged range) when the disk has no room for a copy
//! of the whole segment.
//!
//! First, the batches after the damaged range are moved into new segments, which leaves the damage at the end of the
//! old file. The replacement batches then become a segment of their own, and the old file is truncated where the
//! damage begins.

use std::io::IoSlice;
use std::ops::Range;

use wire::ids::Offset;

use super::{COPY_BYTES, Patch, temporary_file};
use crate::FileError;
use crate::log::compaction::Split;
use crate::log::read::segment_view::first_hole;
use crate::log::{Log, SplitBudget, io};

impl Log {
    /// Whether the segment with the `damaged` offsets can be copied within `copy_bytes_max`, or else split behind them
    /// within `budget`. The split can still be refused, as that of a linked segment is. An advised drop that fails
    /// loses no record, whereas the advice that would replace it is a trim.
    pub(crate) fn has_room_to_repair(
        &self,
        damaged: &Range<Offset>,
        copy_bytes_max: u64,
        budget: SplitBudget,
    ) -> Result<bool, FileError> {
        let Some((view, hole)) = first_hole(&self.shared, damaged)? else { return Ok(true) };
        if view.bounds.size_bytes <= copy_bytes_max {
            return Ok(true);
        }
        let moved_bytes = view.bounds.size_bytes.saturating_sub(hole.bytes.end);
        Ok(moved_bytes <= self.movable_bytes_from(&view.segment, hole.bytes.end, budget)?)
    }

    /// Plans a segment split that leaves the damaged range at the end of its file; `None` if it is already there.
    pub(crate) fn plan_split_for(&self, patch: &Patch) -> Option<Split> {
        let has_tail = patch.hole.bytes.end < patch.old.bounds.size_bytes;
        has_tail.then(|| self.plan_split_behind_hole(patch.old.segment.base_offset, patch.hole.offsets.end))
    }

    /// Turns the patch into a separate segment, after the split from `plan_split_for`. Returns false if the log
    /// has changed in any other way.
    pub(crate) fn detach_patch(&mut self, patch: &mut Patch) -> Result<bool, FileError> {
        let Some((old, hole)) = first_hole(&self.shared, &patch.hole.offsets)? else { return Ok(false) };
        let is_same = old.has_generation_of(&patch.old)
            && old.segment.base_offset == patch.old.segment.base_offset
            && (&hole.bytes, &hole.offsets) == (&patch.hole.bytes, &patch.hole.offsets)
            && hole.bytes.end == old.bounds.size_bytes;
        if !is_same || !old.segment.sending.stop() {
            return Ok(false);
        }
        patch.old = old;
        if hole.bytes.start > 0 {
            patch.drop_prefix()?;
        }
        Ok(true)
    }
}

impl Patch {
    /// True if the patch repairs damage, false if it only removes records that another replica has compacted away.
    pub(crate) const fn repairs(&self) -> bool {
        self.repairs
    }

    /// The size of the replacement batches.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.position - self.prefix_bytes()
    }

    /// The number of bytes by which the patch grows the log.
    pub(crate) fn growth_bytes(&self) -> u64 {
        self.size_bytes().saturating_sub(self.hole.bytes.end - self.hole.bytes.start)
    }

    /// Disables `sendfile` for the old segment. True once it can be truncated without corrupting a response.
    pub(crate) fn stop_sending(&self) -> bool {
        self.old.segment.sending.stop()
    }

    /// Whether the damaged bytes stay in the old segment's file, which must then be truncated.
    pub(super) fn leaves_hole(&self) -> bool {
        self.base_offset != self.old.segment.base_offset && !self.hole.bytes.is_empty()
    }

    /// Moves the replacement batches to the start of a new file.
    fn drop_prefix(&mut self) -> Result<(), FileError> {
        let bytes = self.prefix_bytes()..self.position;
        let new = temporary_file(self.old.segment.log.folder(), self.hole.offsets.start)?;
        let old = std::mem::replace(&mut self.file, new);
        io::remove(old.path())?;
        for position in bytes.clone().step_by(COPY_BYTES) {
            let piece = old.read_at(position, COPY_BYTES.min((bytes.end - position) as usize))?;
            self.file.write_at(&mut [IoSlice::new(&piece)], position - bytes.start)?;
        }
        self.base_offset = self.hole.offsets.start;
        self.position = bytes.end - bytes.start;
        Ok(())
    }
}
