//! The disk usage of replicas, which brokers report as input to the advice on freeing space.

use std::ops::{Add, Range};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use wire::ids::TopicPartition;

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
    /// Whether the topic's closed segments are copied to remote storage.
    #[serde(default)]
    pub(crate) is_uploading: bool,
    /// The first offset on the replica's disk. `None` from older brokers.
    #[serde(default)]
    pub(crate) local_start_offset: Option<i64>,
    /// The size of the partition's remote segments, if it uses tiered storage and the replica has listed them.
    #[serde(default)]
    pub(crate) remote_bytes: Option<u64>,
    /// `segment.bytes`.
    #[serde(default)]
    pub(crate) segment_bytes: Option<u64>,
}

/// Asks for the first batch that starts at or after a byte position of its segment, and at which that can be split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SplitQuery {
    /// The partition's name, such as `orders-0`.
    pub(crate) partition: String,
    /// The offsets to search, which are in one segment.
    pub(crate) offsets: Range<i64>,
    pub(crate) position_min: u64,
}

/// A range of corrupt records. It prevents compacting the log and splitting its segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DamagedRange {
    pub(crate) first_offset: i64,
    pub(crate) end_offset: i64,
    pub(crate) is_unrepairable: bool,
    /// Whether the broker has room to repair or drop the range, if it has checked that.
    #[serde(default)]
    pub(crate) has_room: Option<bool>,
}

/// The oldest open transaction of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenTransaction {
    pub(crate) producer_id: i64,
    pub(crate) first_offset: i64,
    /// The number of seconds for which the broker has seen the transaction open.
    pub(crate) age_s: u64,
    /// Whether the replica is withdrawn, and so gets no marker, although the transaction may have ended.
    #[serde(default)]
    pub(crate) is_withdrawn: bool,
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
    /// Whether it waits for the next retention check of an online directory, whose need already allows for that.
    #[serde(default)]
    pub(crate) is_expired: bool,
    /// The most bytes that a trim can leave in it and still free the others. A saturated directory reports it for the
    /// segments whose positions were asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kept_bytes_max: Option<u64>,
    /// Its part of the replica's [`CompactionGain`]. `None` if it was not read whole, and from earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) superseded_bytes: Option<u64>,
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
    pub(crate) const fn bytes(bytes: u64) -> Self {
        Self { bytes, inodes: 0 }
    }

    pub(crate) const fn covers(self, goal: Self) -> bool {
        self.bytes >= goal.bytes && self.inodes >= goal.inodes
    }

    pub(crate) const fn without(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_sub(other.bytes),
            inodes: self.inodes.saturating_sub(other.inodes),
        }
    }

    /// This much, and `1 / divisor` of it more.
    pub(crate) const fn and_part(self, divisor: u64) -> Self {
        Self { bytes: self.bytes + self.bytes / divisor, inodes: self.inodes + self.inodes / divisor }
    }
}

impl Add for Freed {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, inodes: self.inodes + other.inodes }
    }
}

impl std::iter::Sum for Freed {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Add::add)
    }
}

impl SegmentUsage {
    /// What its deletion takes off the directory's need.
    pub(super) const fn space(&self) -> Freed {
        if self.is_expired {
            return Freed::bytes(0);
        }
        Freed { bytes: self.disk_bytes, inodes: self.inodes }
    }
}

impl ReplicaUsage {
    pub(crate) fn name(&self) -> TopicPartition {
        TopicPartition::new(&self.topic, self.partition)
    }

    /// Adds what a later report has `found` out about split points.
    pub(crate) fn add_splits(&mut self, found: &Self) {
        self.positions.extend(&found.positions);
        for measured in found.segments.iter().filter(|it| it.kept_bytes_max.is_some()) {
            if let Some(own) = self.segments.iter_mut().find(|it| it.next_offset == measured.next_offset) {
                own.kept_bytes_max = measured.kept_bytes_max;
            }
        }
    }

    /// The log end offset. Unlike the high watermark, it is current on a follower that has not fetched since its start.
    pub(crate) fn end_offset(&self) -> i64 {
        self.segments.last().map_or(self.high_watermark, |segment| segment.next_offset)
    }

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

    pub(crate) fn is_detached(&self) -> bool {
        self.segments.iter().any(|segment| segment.is_removed)
    }

    /// Whether the log has records that are in remote storage but not on this replica's disk.
    pub(super) fn has_remote_only(&self) -> bool {
        self.local_start_offset.map_or(self.is_tiered, |local_start| self.start_offset < local_start)
    }

    /// The size of the records before `offset`. Part of a segment counts only if the offset's position is known.
    pub(crate) fn bytes_before(&self, offset: i64) -> u64 {
        let position = self.positions.iter().find(|(known, _)| *known == offset).map_or(0, |it| it.1);
        (self.size_bytes() - self.bytes_behind(offset) + position).min(self.size_bytes())
    }
}
