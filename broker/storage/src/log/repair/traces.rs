//! Finds out from a log's batches how far it is compacted. Its checkpoint does not tell what another replica compacted
//! before this log replicated the batches.

use std::ops::Range;

use wire::batch::Batch;
use wire::ids::Offset;

use super::Patch;
use crate::log::write::filler;

/// The traces of compaction in the batches after a damaged range. A repair keeps them from one patch to the next, so
/// that it does not read those batches again.
#[derive(Clone, Debug)]
pub(crate) struct Traces {
    /// The offsets that were read.
    pub(super) offsets: Range<Offset>,
    /// The end of the last trace.
    pub(super) compacted_end: Offset,
    /// Whether the last batch that was read is intact.
    follows_batch: bool,
    /// The log's truncation count.
    generation: u64,
}

impl Traces {
    /// Starts after the damaged range of `patch`.
    pub(super) fn after(patch: &Patch) -> Self {
        let from = patch.hole.offsets.end;
        let generation = patch.shared.read().generation;
        Self { offsets: from..from, compacted_end: Offset(0), follows_batch: false, generation }
    }

    /// The same traces for the next `patch`. `None` if they do not include the first batches after it, or the log was
    /// truncated.
    pub(super) fn reused_for(self, patch: &Patch) -> Option<Self> {
        let from = patch.hole.offsets.end;
        if !self.offsets.contains(&from) || self.generation != patch.shared.read().generation {
            return None;
        }
        Some(Self { offsets: from..self.offsets.end, ..self })
    }

    /// Examines the next batch, or passes a damaged range if there is none.
    pub(super) fn add(&mut self, patch: &Patch, batch: Option<&Batch>) {
        let Some(Batch { header, .. }) = batch else {
            self.follows_batch = false;
            return;
        };
        let follows_gap = self.follows_batch && self.offsets.end < header.base_offset;
        // Unless the topic is compacted, ignore an offset gap at a segment boundary, because it can have causes other
        // than compaction.
        let begins_segment =
            || patch.shared.read().segment_at(header.base_offset).0.base_offset == header.base_offset;
        if filler::is_compacted(header) || header.delete_horizon_ms().is_some() {
            self.compacted_end = header.next_offset();
        } else if follows_gap && (patch.config.compact || !begins_segment()) {
            self.compacted_end = header.base_offset;
        }
        self.follows_batch = true;
        self.offsets.end = header.next_offset();
    }
}
