//! The space that replicas take, as a broker reports it for the advice.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// A saturated directory rewrites a segment to free its deleted records if they have at least this size ...
const TRIM_BYTES_MIN: u64 = 1 << 20;
/// ... and at most this many bytes are copied for each byte that is freed.
const TRIM_COPY_RATIO_MAX: u64 = 16;

/// The space of one replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReplicaUsage {
    pub(crate) broker: i32,
    pub(crate) directory: PathBuf,
    pub(crate) topic: String,
    pub(crate) partition: i32,
    /// Whether `cleanup.policy` has `delete`.
    pub(crate) deletes: bool,
    /// Whether `cleanup.policy` has `compact`.
    pub(crate) compacts: bool,
    pub(crate) has_compaction_lag: bool,
    /// Whether the broker has tiered storage, and the topic could use it but does not.
    #[serde(default)]
    pub(crate) can_tier: bool,
    pub(crate) start_offset: i64,
    pub(crate) high_watermark: i64,
    /// The active one last. Empty if the broker is too old to report them.
    pub(crate) segments: Vec<SegmentUsage>,
    /// The space that belongs to no segment.
    pub(crate) other_bytes: u64,
    /// For some offsets, the size of the records that precede each in its segment.
    pub(crate) positions: Vec<(i64, u64)>,
    pub(crate) compaction: Option<CompactionGain>,
}

/// The space of one segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SegmentUsage {
    pub(crate) next_offset: i64,
    /// The size that `retention.bytes` counts.
    pub(crate) size_bytes: u64,
    /// The space that deleting it frees.
    pub(crate) disk_bytes: u64,
    /// Whether its file was removed under the running broker.
    pub(crate) is_removed: bool,
}

/// The space that compaction would free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CompactionGain {
    pub(crate) bytes: u64,
    /// Whether only a part of the log was examined.
    pub(crate) is_lower_bound: bool,
}

/// The deletion of a replica's oldest records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cut {
    pub(super) start_offset: i64,
    pub(super) freed_bytes: u64,
}

impl ReplicaUsage {
    pub(super) fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size_bytes).sum()
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        self.other_bytes + self.segments.iter().map(|segment| segment.disk_bytes).sum::<u64>()
    }

    pub(super) fn is_detached(&self) -> bool {
        self.segments.iter().any(|segment| segment.is_removed)
    }

    /// Deletes the leading committed segments that `is_deleted` accepts.
    pub(super) fn cut_while(&self, mut is_deleted: impl FnMut(&SegmentUsage) -> bool) -> Option<Cut> {
        let segments = self.segments.iter().filter(|segment| segment.size_bytes > 0);
        let deleted =
            segments.take_while(|segment| segment.next_offset <= self.high_watermark && is_deleted(segment));
        deleted.fold(None, |cut: Option<Cut>, segment| {
            let freed_bytes = cut.map_or(0, |cut| cut.freed_bytes) + segment.disk_bytes;
            Some(Cut { start_offset: segment.next_offset, freed_bytes })
        })
    }

    /// The effect of `retention.bytes`.
    pub(super) fn cut_to_size(&self, kept_bytes: u64) -> Option<Cut> {
        let mut excess_bytes = self.size_bytes().saturating_sub(kept_bytes);
        self.cut_while(|segment| {
            excess_bytes.checked_sub(segment.size_bytes).map(|left| excess_bytes = left).is_some()
        })
    }

    /// The best DeleteRecords that keeps the records from `offset` on. It deletes none that free no space.
    pub(super) fn cut_before(&self, offset: i64, is_saturated: bool) -> Option<Cut> {
        let offset = offset.min(self.high_watermark);
        self.cut_while(|segment| segment.next_offset <= offset).or_else(|| {
            let (_, freed_bytes) = *self.positions.iter().find(|(known, _)| *known == offset)?;
            let kept_bytes = self.segments.first()?.size_bytes.saturating_sub(freed_bytes);
            let is_trimmed = freed_bytes >= TRIM_BYTES_MIN.max(kept_bytes / TRIM_COPY_RATIO_MAX);
            (is_saturated && is_trimmed).then_some(Cut { start_offset: offset, freed_bytes })
        })
    }
}
