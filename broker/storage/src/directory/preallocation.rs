//! Keeps preallocated segments from filling a log directory.

use std::sync::atomic::Ordering;

use super::{LogDirectory, State};
use crate::space::Space;

impl LogDirectory {
    pub(crate) fn set_watermark_bytes(&self, bytes: u64) {
        self.watermark_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The free space at which the directory begins to be short of it.
    fn shortage_bytes(&self) -> u64 {
        self.watermark_bytes.load(Ordering::Relaxed).max(self.ballast.size_bytes())
    }

    /// Whether `bytes` can be preallocated without coming near the low watermark.
    pub(super) fn has_room_to_preallocate(&self, bytes: u64) -> bool {
        let wanted_bytes = self.shortage_bytes().saturating_mul(2).saturating_add(bytes);
        self.state() == State::Online
            && Space::of(&self.path).is_ok_and(|space| space.usable_bytes >= wanted_bytes)
    }

    /// Whether preallocated space must be given back. That happens before the low watermark is reached.
    pub(crate) fn needs_preallocated_space(&self, space: &Space) -> bool {
        space.usable_bytes < self.shortage_bytes() / 2 * 3
    }
}
