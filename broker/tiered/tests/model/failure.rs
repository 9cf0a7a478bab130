//! The invariant violations that make a run of the model test fail.

use std::fmt;

/// The invariant that was violated. When a failing sequence of operations is shrunk, the shorter sequence must
/// violate the same invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// A record is missing, and no deletion, compaction or injected fault explains it.
    RecordMissing,
    /// The record at an offset differs from the record that was acknowledged at that offset.
    RecordChanged,
    /// The log starts later than retention and deletions allow.
    StartTooHigh,
    /// The leader's log end offset is too low to include all committed records, or is past the last record ever
    /// written.
    WrongEnd,
    /// The last record that a consumer reads for a key is a value, although a later tombstone deleted that key.
    DeletedKeyReturned,
    /// `read_committed` returns a record of an aborted transaction.
    AbortedVisible,
    /// A consumer receives a record past the high watermark, or a `read_committed` consumer receives a record of an
    /// open transaction.
    UndecidedVisible,
    /// `read_committed` skips a record of a committed transaction.
    CommittedHidden,
    /// The last stable offset is held back by a transaction that has ended.
    TransactionHangs,
    /// A producer's retried batch is not detected as a duplicate.
    RetryNotRecognized,
    /// An operation fails although no fault explains it.
    Refused,
    /// A saturated directory rejects a coordinator write, although space is reserved for such writes.
    ReserveUnavailable,
    /// Records that nothing has damaged are reported as damaged.
    FalseDamage,
    /// Remote records that nothing has damaged cannot be read.
    RemoteUnreadable,
    /// A damaged object is reported as an outage, or a failing store as working.
    WrongStoreHealth,
    /// A power loss leaves damage that only an operator can clear.
    OperatorNeeded,
    /// A replica does not rejoin the ISR, or a repair does not finish, after all faults have been cleared.
    NoProgress,
    /// An assertion in the code has failed.
    Panic,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) kind: Kind,
    pub(crate) detail: String,
}

pub(crate) type Checked<T = ()> = Result<T, Failure>;

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.detail)
    }
}

/// Returns a failure of this kind.
macro_rules! fail {
    ($kind:ident, $($detail:tt)+) => {
        return Err($crate::model::failure::Failure {
            kind: $crate::model::failure::Kind::$kind,
            detail: format!($($detail)+),
        })
    };
}

/// Returns a failure of this kind unless the condition holds.
macro_rules! require {
    ($condition:expr, $kind:ident, $($detail:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            $crate::model::failure::fail!($kind, $($detail)+);
        }
    };
}

pub(crate) use {fail, require};
