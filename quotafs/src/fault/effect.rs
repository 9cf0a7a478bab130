//! The effects of fault rules.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{AttributeOverride, ErrorNumber, Operation, input};
use crate::durability::Survives;

/// The effect of a rule on a call. `docs/quotafs/faults.md` shows the syntax of each.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// Fails with this error.
    Errno(ErrorNumber),
    /// Fails with one of these errors, chosen at random by weight.
    Errnos(BTreeMap<ErrorNumber, u32>),
    /// Fails with a random error that is valid for the operation.
    AnyErrno,
    /// Delays by this many milliseconds.
    DelayMs(#[serde(deserialize_with = "input::milliseconds")] u64),
    /// A uniformly distributed delay: `(minimum, maximum)` in milliseconds.
    DelayUniformMs(f64, f64),
    /// A normally distributed delay: `(mean, standard deviation)` in milliseconds.
    DelayNormalMs(f64, f64),
    /// A Pareto-distributed delay: `(minimum in milliseconds, shape)`. A smaller shape gives a longer tail.
    DelayParetoMs(f64, f64),
    /// Blocks until the rule is removed.
    Hang,
    /// Limits the combined throughput of the matching calls.
    BytesPerSecond(#[serde(deserialize_with = "input::bytes")] u64),
    /// Limits the combined rate of the matching calls.
    OperationsPerSecond(u64),
    /// Reads or writes at most this many bytes, and returns the short count.
    ShortBytes(#[serde(deserialize_with = "input::bytes")] u64),
    /// Writes only this many leading bytes, but reports a complete write.
    TornBytes(#[serde(deserialize_with = "input::bytes")] u64),
    /// Writes only these ranges of the buffer, but reports a complete write.
    TornParts(Vec<(u64, u64)>),
    /// Drops each 512-byte sector with this probability, but reports a complete write.
    TornSectors(f64),
    /// Writes nothing, but reports a complete write.
    Lost,
    /// Writes this many bytes past the requested offset, and reports success.
    MisdirectedBytes(#[serde(deserialize_with = "input::bytes")] u64),
    /// The data that is read or written is corrupted.
    Corrupt(Corruption),
    /// A sync fails with `EIO` and leaves the unsynced data in this state. States other than
    /// [`Dirty`](Aftermath::Dirty) require durability tracking.
    FailedSync(Aftermath),
    /// A sync succeeds without making anything durable, or a directory change succeeds but never becomes
    /// durable. Requires durability tracking.
    NotDurable,
    /// Simulates a power loss. The call fails with `EIO`, as do all calls on files that were open, and the
    /// program cannot change the disk again until the rule is removed. Requires durability tracking.
    PowerLoss(Survives),
    /// Once the rule has fired, every call that would modify the filesystem fails with `EROFS`.
    ReadOnly,
    /// Simulates a full disk: calls that need a new block fail with `ENOSPC`, and `statfs` reports no free space.
    Full,
    /// `statfs` reports this many free bytes.
    FreeBytes(#[serde(deserialize_with = "input::bytes")] u64),
    /// `stat` reports these attributes.
    Attributes(AttributeOverride),
    /// The caller is killed (`SIGKILL`).
    Kill,
}

/// The state of data after a failed sync. Filesystems differ in this (Rebello et al., "Can Applications
/// Recover from fsync Failures?", 2020).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Aftermath {
    /// The data stays dirty, and the next sync can make it durable.
    Dirty,
    /// The data is marked clean but not written: reads see it, the next sync succeeds, and a power loss
    /// discards it.
    Clean,
    /// The data is discarded at once: the file reverts to its last synced content.
    Dropped,
}

/// A kind of corruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Corruption {
    /// One bit is flipped.
    Bit,
    /// The data is replaced with zeros.
    Zeros,
    /// The data is replaced with random bytes.
    Random,
    /// The data is replaced with older content: what the range held when the first rule with this effect was added.
    Stale,
}

impl Effect {
    /// Whether this effect can apply to the operation.
    pub fn suits(&self, operation: Operation) -> bool {
        use Operation::{CopyFileRange, Fallocate, Fdatasync, Fsync, Getattr, Lookup, Read, Statfs, Write};
        match self {
            Self::Errno(errno) => errno.suits(operation),
            Self::Errnos(errnos) => errnos.keys().all(|errno| errno.suits(operation)),
            Self::BytesPerSecond(_) => operation.is_one_of(&[Read, Write, CopyFileRange]),
            Self::ShortBytes(_) | Self::Corrupt(_) => operation.is_one_of(&[Read, Write]),
            Self::TornBytes(_)
            | Self::TornParts(_)
            | Self::TornSectors(_)
            | Self::Lost
            | Self::MisdirectedBytes(_) => operation == Write,
            Self::Full => operation.is_one_of(&[Write, CopyFileRange, Fallocate, Statfs]),
            Self::FreeBytes(_) => operation == Statfs,
            Self::Attributes(_) => operation.is_one_of(&[Lookup, Getattr]),
            Self::FailedSync(_) => operation.is_one_of(&[Fsync, Fdatasync]),
            Self::NotDurable => operation.is_sync() || operation.is_about_names(),
            _ => true,
        }
    }

    /// Whether this effect requires durability tracking.
    pub(crate) fn needs_durability_tracking(&self) -> bool {
        matches!(
            self,
            Self::FailedSync(Aftermath::Clean | Aftermath::Dropped) | Self::NotDurable | Self::PowerLoss(_)
        )
    }

    /// Whether this effect can delay or block a call.
    pub(crate) fn waits(&self) -> bool {
        matches!(
            self,
            Self::DelayMs(_)
                | Self::DelayUniformMs(..)
                | Self::DelayNormalMs(..)
                | Self::DelayParetoMs(..)
                | Self::Hang
                | Self::BytesPerSecond(_)
                | Self::OperationsPerSecond(_)
        )
    }

    /// Whether this effect can make the page cache differ from the disk.
    pub(super) fn damages(&self) -> bool {
        matches!(
            self,
            Self::Corrupt(_)
                | Self::FailedSync(_)
                | Self::Lost
                | Self::MisdirectedBytes(_)
                | Self::TornBytes(_)
                | Self::TornParts(_)
                | Self::TornSectors(_)
        )
    }

    /// The reason why the parameters are invalid, if they are.
    pub(super) fn validation_error(&self) -> Option<&'static str> {
        let is_time = |ms: f64| ms.is_finite() && ms >= 0.0;
        let (is_valid, allowed) = match self {
            Self::Errnos(errnos) => {
                (errnos.values().any(|weight| *weight > 0), "`errnos` needs an error with a weight above 0")
            }
            Self::DelayUniformMs(least, most) => (
                is_time(*least) && is_time(*most) && least <= most,
                "`delay_uniform_ms` is [least, most], from 0",
            ),
            Self::DelayNormalMs(mean, deviation) => {
                (is_time(*mean) && is_time(*deviation), "`delay_normal_ms` is [mean, deviation], both from 0")
            }
            Self::DelayParetoMs(least, shape) => (
                is_time(*least) && is_time(*shape) && *shape > 0.0,
                "`delay_pareto_ms` is [least, shape], shape above 0",
            ),
            Self::BytesPerSecond(rate) | Self::OperationsPerSecond(rate) => {
                (*rate > 0, "a rate is at least 1; to stop all, use `hang`")
            }
            Self::ShortBytes(most) => {
                (*most > 0, "`short_bytes` is at least 1: a call that does nothing has an error")
            }
            Self::TornParts(parts) => (
                parts.iter().all(|(start, end)| start < end),
                "`torn_parts` are [first byte, byte after the last]",
            ),
            Self::TornSectors(lost) => {
                ((0.0..=1.0).contains(lost), "`torn_sectors` is a probability from 0 to 1")
            }
            Self::MisdirectedBytes(distance) => (*distance > 0, "`misdirected_bytes` is at least 1"),
            _ => (true, ""),
        };
        (!is_valid).then_some(allowed)
    }
}
