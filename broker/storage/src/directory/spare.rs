//! Keeps preallocation, compaction and moves from filling an online log directory.

use std::sync::atomic::Ordering;

use super::{LogDirectory, State};
use crate::log::StepRoom;
use crate::space::{MARGIN_BYTES, Space};

impl LogDirectory {
    pub(crate) fn set_watermark_bytes(&self, bytes: u64) {
        self.watermark_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The free space at which the directory begins to be short of it.
    fn shortage_bytes(&self) -> u64 {
        self.watermark_bytes.load(Ordering::Relaxed).max(self.ballast.size_bytes())
    }

    /// The free bytes beyond `kept_bytes`. A directory that is not online has none.
    fn free_bytes_beyond(&self, kept_bytes: u64) -> u64 {
        if self.state() != State::Online {
            return 0;
        }
        let space = self.stall.activity.track(|| Space::of(&self.path));
        space.map_or(0, |space| space.usable_bytes.saturating_sub(kept_bytes))
    }

    fn bytes_above_watermark(&self) -> u64 {
        self.free_bytes_beyond(self.watermark_bytes.load(Ordering::Relaxed).saturating_add(MARGIN_BYTES))
    }

    /// The space that the broker can take for a longer time without coming near the low watermark.
    pub(crate) fn spare_bytes(&self) -> u64 {
        self.free_bytes_beyond(self.shortage_bytes().saturating_mul(2))
    }

    /// The limits of the next step of a compaction.
    pub(crate) fn step_room(&self) -> StepRoom {
        let bytes_max = self.step_record_bytes();
        let simulated_max = crate::simulation::current().map_or(u64::MAX, |it| it.step_bytes_max());
        // The copy may pass the low watermark, because the old segment is removed as soon as it is written.
        let segment_bytes_max =
            (self.free_bytes_beyond(MARGIN_BYTES).min(simulated_max) / 4 * 3).max(bytes_max);
        StepRoom { bytes_max, segment_bytes_max, growth_bytes_max: self.spare_bytes() }
    }

    /// Whether a move that has `left_bytes` to copy is about to fill the directory. The size alone does not tell,
    /// because the filesystem may compress, and deleted records are not copied.
    pub(crate) fn is_filled_by_move(&self, left_bytes: u64) -> bool {
        self.bytes_above_watermark() < left_bytes.min(self.ballast.size_bytes() / 2)
    }

    /// Whether preallocated space must be given back. That happens before the low watermark is reached.
    pub(crate) fn needs_preallocated_space(&self, space: &Space) -> bool {
        space.usable_bytes < self.shortage_bytes() / 2 * 3
    }
}
