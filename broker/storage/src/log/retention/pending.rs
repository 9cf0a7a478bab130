//! The space that a log's deleted and expired records still take.

use std::fs::Metadata;
use std::ops::AddAssign;
use std::os::unix::fs::MetadataExt as _;

use wire::ids::Offset;

use crate::FileError;
use crate::log::compaction::SplitBudget;
use crate::log::{FILES_PER_SEGMENT, Log};

/// The space that returns without any further request: files that wait for `file.delete.delay.ms`, and records that
/// wait for the next retention check or for the split of their segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingDeletions {
    /// The bytes that return.
    pub bytes: u64,
    /// The inodes that return.
    pub inodes: u64,
    /// The part of `bytes` that is still in the segments of a log.
    pub segment_bytes: u64,
    /// The part of `inodes` that is still in the segments of a log.
    pub segment_inodes: u64,
}

impl PendingDeletions {
    pub(crate) fn of_file(file: &Metadata) -> Self {
        Self { bytes: file.blocks() * 512, inodes: 1, ..Self::default() }
    }

    const fn in_segments(bytes: u64, inodes: u64) -> Self {
        Self { bytes, inodes, segment_bytes: bytes, segment_inodes: inodes }
    }
}

impl AddAssign for PendingDeletions {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.inodes += other.inodes;
        self.segment_bytes += other.segment_bytes;
        self.segment_inodes += other.segment_inodes;
    }
}

impl Log {
    /// The offset before which a retention check at `now_ms` would delete the segments.
    pub(crate) fn expired_end(&self, now_ms: i64) -> Result<Offset, FileError> {
        let count = self.expired_segments(now_ms)?;
        let view = self.shared.read();
        Ok(view.segments().nth(count).map_or(view.end_offset, |segment| segment.base_offset))
    }

    fn expired_segments(&self, now_ms: i64) -> Result<usize, FileError> {
        let high_watermark = self.shared.read().high_watermark;
        self.deletable_segments(now_ms, high_watermark)
    }

    /// `retention_at_ms` is absent if retention does not run for this log, and `split_budget` if its directory
    /// splits no segments.
    pub(crate) fn pending_deletions(
        &self,
        retention_at_ms: Option<i64>,
        split_budget: Option<SplitBudget>,
    ) -> Result<PendingDeletions, FileError> {
        let mut pending = PendingDeletions::default();
        let files = self.deleted.iter().filter_map(|(path, _)| path.symlink_metadata().ok());
        files.filter(|file| file.nlink() == 1).for_each(|file| pending += PendingDeletions::of_file(&file));

        if let Some(now_ms) = retention_at_ms {
            let count = self.expired_segments(now_ms)?;
            for segment in self.shared.read().segments().take(count) {
                pending += PendingDeletions::in_segments(segment.size_bytes(), FILES_PER_SEGMENT);
            }
        }
        if let Some(budget) = split_budget {
            pending += PendingDeletions::in_segments(self.trimmable_bytes(budget)?, 0);
        }
        Ok(pending)
    }
}
