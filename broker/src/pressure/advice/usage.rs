//! The disk usage of replicas, which brokers report as input to the advice on freeing space.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// When DeleteRecords moves the log start offset into the middle of a segment, a saturated (full) directory rewrites
/// the segment without the deleted records. It does so only if that frees at least this many bytes.
const TRIM_BYTES_MIN: u64 = 1 << 20;
/// A segment is rewritten without its deleted records only if that copies at most this many bytes for each byte
/// freed.
const TRIM_COPY_RATIO_MAX: u64 = 16;

/// The disk usage of one replica.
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
    /// The segments, with the active segment last. Empty if the broker is too old to report them.
    pub(crate) segments: Vec<SegmentUsage>,
    /// The disk space used by the replica's files that are not part of a segment.
    pub(crate) other_bytes: u64,
    /// The offsets that the usage request asked about, each with its byte position in its segment.
    pub(crate) positions: Vec<(i64, u64)>,
    pub(crate) compaction: Option<CompactionGain>,
    #[serde(default)]
    pub(crate) other_inodes: u64,
    /// The most bytes that the broker can copy when it rewrites a segment without its deleted records. `None` from
    /// older brokers.
    #[serde(default)]
    pub(crate) split_bytes_max: Option<u64>,
    /// Whether `log.cleaner.enable` is off.
    #[serde(default)]
    pub(crate) is_cleaner_off: bool,
    #[serde(default)]
    pub(crate) is_tiered: bool,
    /// The damaged ranges, in order.
    #[serde(default)]
    pub(crate) damage: Vec<DamagedRange>,
    #[serde(default)]
    pub(crate) open_transaction: Option<OpenTransaction>,
}

/// A range of corrupt records. It prevents compacting the log and splitting its segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DamagedRange {
    pub(crate) first_offset: i64,
    pub(crate) end_offset: i64,
    pub(crate) is_unrepairable: bool,
}

/// The oldest open transaction of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenTransaction {
    pub(crate) producer_id: i64,
    pub(crate) first_offset: i64,
    /// The number of seconds for which the broker has seen the transaction open.
    pub(crate) age_s: u64,
}

/// The disk usage of one segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SegmentUsage {
    pub(crate) next_offset: i64,
    /// The size that `retention.bytes` counts.
    pub(crate) size_bytes: u64,
    /// The disk space that deleting the segment would free.
    pub(crate) disk_bytes: u64,
    #[serde(default)]
    pub(crate) inodes: u64,
    /// Whether the segment's file was deleted externally while the broker was running.
    pub(crate) is_removed: bool,
}

/// The space that compaction would free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CompactionGain {
    pub(crate) bytes: u64,
    /// Whether only a part of the log was examined.
    pub(crate) is_lower_bound: bool,
}

/// The bytes and inodes that an action would free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Freed {
    pub(crate) bytes: u64,
    pub(crate) inodes: u64,
}

impl Freed {
    pub(super) const fn bytes(bytes: u64) -> Self {
        Self { bytes, inodes: 0 }
    }
}

impl std::iter::Sum for Freed {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, it| Self {
            bytes: sum.bytes + it.bytes,
            inodes: sum.inodes + it.inodes,
        })
    }
}

/// The effect of deleting a replica's oldest records: the new log start offset and the space freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cut {
    pub(super) start_offset: i64,
    pub(super) freed: Freed,
}

impl SegmentUsage {
    pub(super) const fn space(&self) -> Freed {
        Freed { bytes: self.disk_bytes, inodes: self.inodes }
    }
}

impl ReplicaUsage {
    pub(crate) fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size_bytes).sum()
    }

    /// The disk space that deleting the whole replica would free.
    pub(super) fn space(&self) -> Freed {
        let other = Freed { bytes: self.other_bytes, inodes: self.other_inodes };
        self.segments.iter().map(SegmentUsage::space).chain([other]).sum()
    }

    /// The size of the segments that end after `offset`.
    pub(super) fn bytes_behind(&self, offset: i64) -> u64 {
        self.segments
            .iter()
            .filter(|segment| segment.next_offset > offset)
            .map(|segment| segment.size_bytes)
            .sum()
    }

    pub(super) fn is_detached(&self) -> bool {
        self.segments.iter().any(|segment| segment.is_removed)
    }

    /// Computes the effect of deleting the oldest segments below the high watermark while `is_deleted` returns
    /// true.
    pub(super) fn cut_while(&self, mut is_deleted: impl FnMut(&SegmentUsage) -> bool) -> Option<Cut> {
        let segments = self.segments.iter().filter(|segment| segment.size_bytes > 0);
        let deleted =
            segments.take_while(|segment| segment.next_offset <= self.high_watermark && is_deleted(segment));
        deleted.fold(None, |cut: Option<Cut>, segment| {
            let freed = cut.map(|cut| cut.freed).into_iter().chain([segment.space()]).sum();
            Some(Cut { start_offset: segment.next_offset, freed })
        })
    }

    /// Computes what would be deleted if `retention.bytes` were `kept_bytes`.
    pub(super) fn cut_to_size(&self, kept_bytes: u64) -> Option<Cut> {
        let mut excess_bytes = self.size_bytes().saturating_sub(kept_bytes);
        self.cut_while(|segment| {
            excess_bytes.checked_sub(segment.size_bytes).map(|left| excess_bytes = left).is_some()
        })
    }

    /// Computes a `DeleteRecords` operation that keeps every record from `offset` on. It chooses the lowest new start
    /// offset that frees the same space, usually a segment boundary, so that no record is deleted for nothing.
    pub(super) fn cut_before(&self, offset: i64, is_saturated: bool) -> Option<Cut> {
        let offset = offset.min(self.high_watermark);
        self.cut_while(|segment| segment.next_offset <= offset).or_else(|| {
            let (_, freed_bytes) = *self.positions.iter().find(|(known, _)| *known == offset)?;
            let kept_bytes = self.segments.first()?.size_bytes.saturating_sub(freed_bytes);
            let is_trimmed = freed_bytes >= TRIM_BYTES_MIN.max(kept_bytes / TRIM_COPY_RATIO_MAX)
                && self.split_bytes_max.is_none_or(|bytes_max| kept_bytes <= bytes_max)
                && self.damage.iter().all(|damage| damage.end_offset <= offset);
            (is_saturated && is_trimmed)
                .then_some(Cut { start_offset: offset, freed: Freed::bytes(freed_bytes) })
        })
    }
}
