//! The broker bugs that the test runner can simulate to verify its own checks.

use clap::ValueEnum;

/// A simulated broker bug, used to prove that the test runner's checks can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Bug {
    /// It acknowledges some records and drops them.
    Loses,
    /// It appends some records out of order.
    Reorders,
    /// It writes some records twice.
    Repeats,
    /// It does not give up its ballast.
    KeepsBallast,
    /// It ends when a directory is full.
    Halts,
    /// A partition that was on a full directory stays without a leader.
    NeverReturns,
    /// It deletes the oldest records without a reason, and moves the log start offset.
    LosesHead,
    /// From some point on it acknowledges every record, and writes none.
    LosesTail,
    /// It sends its followers other values than it has.
    Diverges,
    /// It drops every record of one key, the last one too.
    DropsKey,
    /// It drops tombstones and keeps the values before them.
    DropsTombstones,
    /// It stores lower offsets than groups commit.
    RewindsOffsets,
    /// Its last stable offset stays behind the high watermark.
    HoldsStableOffset,
    /// It does not deliver some records to the members of groups.
    Withholds,
    /// It refuses all writes to partition 1 of each topic.
    RefusesWrites,
    /// It never reports a follower as in sync.
    NeverRejoins,
}
