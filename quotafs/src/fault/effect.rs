//! The effects of fault rules.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{AttributeOverride, ErrorNumber, Operation, input};
use crate::durability::Survives;

/// The effect of a rule on a call. `docs/quotafs/faults.md` shows the syntax of each.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// It fails with this error.
    Errno(ErrorNumber),
    /// It fails with one of these errors; one with twice the weight comes twice as often.
    Errnos(BTreeMap<ErrorNumber, u32>),
    /// It fails with any of the errors that it can have.
    AnyErrno,
    /// It takes so many milliseconds longer.
    DelayMs(#[serde(deserialize_with = "input::milliseconds")] u64),
    /// It takes between the first and the second number of milliseconds longer, all equally likely.
    DelayUniformMs(f64, f64),
    /// It takes longer by a normal distribution with this mean and deviation, in milliseconds.
    DelayNormalMs(f64, f64),
    /// It takes longer by a Pareto distribution: at least the first number of milliseconds, and rarely very
    /// much longer; the smaller the second number (the shape), the longer.
    DelayParetoMs(f64, f64),
    /// It does not come back until the rule is taken back.
    Hang,
    /// All calls together read or write no more than so many bytes a second.
    BytesPerSecond(#[serde(deserialize_with = "input::bytes")] u64),
    /// No more than so many calls come back in a second.
    OperationsPerSecond(u64),
    /// It reads or writes at most so many bytes, and says so.
    ShortBytes(#[serde(deserialize_with = "input::bytes")] u64),
    /// Only the first so many bytes reach the disk; the caller is told that all did.
    TornBytes(#[serde(deserialize_with = "input::bytes")] u64),
    /// Only these ranges of its bytes reach the disk; the caller is told that all did.
    TornParts(Vec<(u64, u64)>),
    /// Each sector of 512 bytes is lost with this probability; the caller is told that all were written.
    TornSectors(f64),
    /// Nothing reaches the disk; the caller is told that all did.
    Lost,
    /// It lands so many bytes further on in the file; the caller is told that it did not.
    MisdirectedBytes(#[serde(deserialize_with = "input::bytes")] u64),
    /// The data that is read or written is corrupted.
    Corrupt(Corruption),
    /// A sync fails with `EIO`, and what was to be synced has this fate. Other fates than
    /// [`Dirty`](Aftermath::Dirty) need a record of what is durable.
    FailedSync(Aftermath),
    /// A sync that makes nothing durable, or a name that no sync makes durable; the caller is told that all
    /// is well. Needs a record of what is durable.
    NotDurable,
    /// The power is lost, with what was not synced. The call fails with `EIO`, as all do on what was open,
    /// and the program cannot change the disk again until the rule is removed. Needs a record of what is durable.
    PowerLoss(Survives),
    /// From the first hit on, everything that would change something fails with `EROFS`.
    ReadOnly,
    /// There is no free space: whatever needs a new block fails with `ENOSPC`, and `statfs` says so.
    Full,
    /// `statfs` claims that so many bytes are free.
    FreeBytes(#[serde(deserialize_with = "input::bytes")] u64),
    /// `stat` claims this of a file.
    Attributes(AttributeOverride),
    /// The caller is killed (`SIGKILL`).
    Kill,
}

/// The state of data after a failed sync. Filesystems differ in this (Rebello et al., "Can Applications
/// Recover from fsync Failures?", 2020).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Aftermath {
    /// It is kept, and the next sync can make it durable.
    Dirty,
    /// It is taken for durable though it is not: it can be read, the next sync succeeds, and a power loss
    /// takes it.
    Clean,
    /// It is gone at once: the file is as it was when it was last synced.
    Dropped,
}

/// A kind of corruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Corruption {
    /// One bit is flipped.
    Bit,
    /// All of it is zeros.
    Zeros,
    /// All of it is random.
    Random,
    /// All of it is what was there when the first such rule came into force.
    Stale,
}

impl Effect {
    /// Whether a call can meet it.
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

    /// Whether it is about what is durable, so that somebody has to know.
    pub(crate) fn needs_record(&self) -> bool {
        matches!(
            self,
            Self::FailedSync(Aftermath::Clean | Aftermath::Dropped) | Self::NotDurable | Self::PowerLoss(_)
        )
    }

    /// Whether a call can take long by it.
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

    /// Whether the kernel's copy of the data is not what is on the disk.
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
    pub(super) fn mistake(&self) -> Option<&'static str> {
        let is_time = |ms: f64| ms.is_finite() && ms >= 0.0;
        let (is_sound, allowed) = match self {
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
        (!is_sound).then_some(allowed)
    }
}
