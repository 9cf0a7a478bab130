//! The faults of a sweep, and the calls at which they are injected.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use clap::ValueEnum;
use serde::{Serialize, Serializer};

use crate::durability::Model;
use crate::fault::{Operation, random};
use crate::fuse::WRITE_BYTES_MAX;
use crate::quota::{BLOCK_BYTES, blocks_of};
use crate::trace::Traced;

const SECTOR_BYTES: u64 = 512;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Fault {
    /// The disk has no free space from this call on
    #[value(alias = "disk-full", alias = "enospc")]
    Full,
    /// This call fails with EIO
    Eio,
    /// This sync fails and its data never reaches the disk; the power is lost after the workload's exit
    #[value(alias = "failed-fsync", alias = "failed-sync")]
    Fsync,
    /// The power is lost before this call
    #[value(alias = "power_loss", alias = "crash")]
    PowerLoss,
    /// The power is lost in the middle of this write
    #[value(alias = "torn", alias = "torn_write")]
    TornWrite,
    /// The disk fills in the middle of this write, which returns a short count
    #[value(alias = "short", alias = "short_write")]
    ShortWrite,
    /// This close fails with EIO and the file's unsynced data is lost, as on NFS
    Close,
    /// The disk fills during this write, and has space again once a call has failed with ENOSPC
    #[value(alias = "space_returns")]
    SpaceReturns,
    /// Like fsync, but the sync fails with ENOSPC
    #[value(alias = "fsync-enospc", alias = "fsync_full")]
    FsyncFull,
}

impl Fault {
    /// All kinds.
    pub const ALL: &[Self] = &[
        Self::Full,
        Self::Eio,
        Self::Fsync,
        Self::PowerLoss,
        Self::TornWrite,
        Self::ShortWrite,
        Self::Close,
        Self::SpaceReturns,
        Self::FsyncFull,
    ];

    /// Whether the power is lost in a run with this fault, at the fault or after the workload's exit.
    pub(super) fn loses_power(self) -> bool {
        matches!(self, Self::Fsync | Self::FsyncFull | Self::PowerLoss | Self::TornWrite)
    }

    pub(super) fn suits(self, call: &Observed, model: Model) -> bool {
        use Operation::{CopyFileRange, Fallocate, Fdatasync, Flush, Fsync, Write};
        let operation = call.traced.operation;
        match self {
            _ if operation == Flush => self == Self::Close,
            // Inject a power loss only before a change or a sync. Other calls leave the disk state as it is.
            Self::PowerLoss => operation.changes() || operation.is_sync(),
            _ if call.is_sync_of_all => false,
            Self::Full => matches!(operation, Write | CopyFileRange | Fallocate) || adds_name(operation),
            // `sync(2)` could not report the error.
            Self::Eio => !call.is_for_sync_of_all,
            Self::Fsync => operation.is_sync(),
            Self::TornWrite => call.torn_length(model).is_some(),
            Self::ShortWrite => call.short_length().is_some(),
            Self::Close => false,
            Self::SpaceReturns => !call.new_blocks.is_empty() && !call.is_paging,
            Self::FsyncFull => matches!(operation, Fsync | Fdatasync),
        }
    }
}

/// Whether the operation adds a directory entry, which can need a block.
pub(super) fn adds_name(operation: Operation) -> bool {
    use Operation::{Create, Link, Mkdir, Mknod, Rename, Symlink};
    matches!(operation, Create | Link | Mkdir | Mknod | Rename | Symlink)
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

/// Identifies a write system call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SystemCall {
    pub(super) thread: u32,
    /// The number of writes that the thread has completed before it.
    pub(super) earlier_writes: u64,
}

/// A recorded filesystem call that the workload made.
#[derive(Debug, Clone)]
pub(super) struct Observed {
    pub(super) traced: Traced,
    /// The length of the file before a write or a truncation.
    pub(super) file_bytes: u64,
    /// The length of the workload's output before the call.
    pub(super) output_bytes: u64,
    /// Whether the call is `sync(2)` or `syncfs(2)`. Traces show both as a directory sync with the path `*`.
    pub(super) is_sync_of_all: bool,
    /// Whether the call is the writeback of a mapping for one of those.
    pub(super) is_for_sync_of_all: bool,
    /// The blocks that the call allocates, in order.
    pub(super) new_blocks: Vec<Range<u64>>,
    /// The system call that a write is a part of, if that is known.
    pub(super) system_call: Option<SystemCall>,
    /// Whether the call comes from the page cache, such as the writeback of a mapping.
    pub(super) is_paging: bool,
    /// Whether the call is a write that is durable when it returns.
    pub(super) is_synchronous: bool,
}

impl Observed {
    pub(super) fn has_changed_disk(&self) -> bool {
        self.traced.operation.changes() && self.traced.error.is_none()
    }

    /// The offset behind the call's range.
    pub(super) fn end(&self) -> u64 {
        self.traced.offset.saturating_add(self.traced.bytes.unwrap_or(self.traced.length))
    }

    /// The blocks that a write or a truncation changes.
    pub(super) fn blocks(&self) -> Range<u64> {
        let end = if self.traced.operation == Operation::Truncate { self.file_bytes } else { self.end() };
        blocks_of(self.traced.offset, end.saturating_sub(self.traced.offset))
    }

    pub(super) fn overlaps(&self, blocks: &Range<u64>) -> bool {
        let own = self.blocks();
        own.start < blocks.end && blocks.start < own.end
    }

    /// Whether the call changes the file's length.
    pub(super) fn is_resize(&self) -> bool {
        match self.traced.operation {
            Operation::Truncate => self.traced.offset != self.file_bytes,
            _ => self.end() > self.file_bytes,
        }
    }

    /// Whether this call and `earlier` are parts of one write, which the kernel has split.
    pub(super) fn continues(&self, earlier: &Self) -> bool {
        let (this, other) = (&self.traced, &earlier.traced);
        let is_adjacent = this.operation.writes_data()
            && (this.operation, this.process, &this.path) == (other.operation, other.process, &other.path)
            && this.offset == earlier.end();
        if !is_adjacent {
            return false;
        }
        match (self.system_call, earlier.system_call) {
            (Some(this), Some(other)) => this == other,
            // Guess from the length. A part is up to a page shorter than the limit if the buffer is not aligned.
            _ => earlier.end() - other.offset > u64::from(WRITE_BYTES_MAX) - BLOCK_BYTES,
        }
    }

    /// Returns how many bytes of this write succeed if the disk fills up partway through: enough to fill about half
    /// of the blocks that it would allocate. Returns `None` unless the call is a write that needs at least two new
    /// blocks.
    pub(super) fn short_length(&self) -> Option<u64> {
        let Traced { operation, offset, .. } = self.traced;
        if !operation.writes_data() || self.is_paging {
            return None;
        }
        let mut new_blocks = self.new_blocks.iter().cloned().flatten();
        let count = new_blocks.clone().count();
        if count < 2 {
            return None;
        }
        new_blocks.nth(count / 2).map(|first_refused| first_refused * BLOCK_BYTES - offset)
    }

    /// Returns how many bytes of this write reach the disk if a power loss tears it. An overwrite is cut at a sector
    /// boundary, but under the POSIX model an append can be cut at any byte.
    pub(super) fn torn_length(&self, model: Model) -> Option<u64> {
        let Traced { operation, offset, length, .. } = self.traced;
        if !operation.writes_data() {
            return None;
        }
        let middle = offset + length / 2;
        let end = offset + length;
        let is_append = model == Model::Posix && middle > self.file_bytes;
        let cuts = [middle / SECTOR_BYTES * SECTOR_BYTES, (middle + 1).next_multiple_of(SECTOR_BYTES)];
        let mut cuts = cuts.into_iter().chain(is_append.then_some(middle));
        cuts.find(|cut| offset < *cut && *cut < end).map(|cut| cut - offset)
    }
}

/// A fault point: a kind of fault, and the workload's call at which to inject it. Written as `12:eio` (`EIO` at the
/// 12th call) or `end:power-loss`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point {
    pub(super) call: u64,
    pub(super) fault: Fault,
}

impl Point {
    /// The power loss after the workload has exited.
    pub(super) const END: Self = Self { call: u64::MAX, fault: Fault::PowerLoss };

    /// The 1-based number of the call that gets the fault, or `None` if the fault is injected after the workload
    /// exits.
    pub fn call(self) -> Option<u64> {
        (self != Self::END).then_some(self.call)
    }

    /// The kind of fault.
    pub fn fault(self) -> Fault {
        self.fault
    }

    /// Lists every applicable pair of a recorded call and a fault, in order.
    pub(super) fn all(calls: &[Observed], faults: &[Fault], model: Model) -> Vec<Self> {
        let chosen = || Fault::ALL.iter().copied().filter(|fault| faults.contains(fault));
        let points = calls.iter().flat_map(|call| {
            let faults = chosen().filter(move |fault| fault.suits(call, model));
            faults.map(|fault| Self { call: call.traced.number, fault })
        });
        points.chain(faults.contains(&Fault::PowerLoss).then_some(Self::END)).collect()
    }

    /// Picks `count` fault points at random using `seed`, and returns them in order. The power loss after the
    /// workload's exit is always kept, because it exposes a missing sync.
    pub(super) fn sample(mut points: Vec<Self>, count: usize, seed: u64) -> Vec<Self> {
        let rank = |point: &Self| random::draw(random::draw(seed, point.fault as u64), point.call);
        points.sort_by_cached_key(|point| (*point != Self::END, rank(point)));
        points.truncate(count);
        points.sort();
        points
    }
}

impl fmt::Display for Point {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.call() {
            Some(call) => write!(formatter, "{call}:{}", self.fault),
            None => write!(formatter, "end:{}", self.fault),
        }
    }
}

impl Serialize for Point {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The error returned when a string cannot be parsed as a [`Point`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a point such as 12:eio or end:power-loss")]
pub struct PointError(String);

impl FromStr for Point {
    type Err = PointError;

    fn from_str(text: &str) -> Result<Self, PointError> {
        let point =
            text.split_once(':').and_then(|(call, fault)| match (call, Fault::from_str(fault, true).ok()?) {
                ("end", Fault::PowerLoss) => Some(Self::END),
                (call, fault) => Some(Self { call: call.parse().ok().filter(|call| *call > 0)?, fault }),
            });
        point.ok_or_else(|| PointError(text.to_owned()))
    }
}
