//! The rules that a run must keep, and what it has found and reached.

pub(crate) mod offsets;
pub(crate) mod records;
pub(crate) mod retries;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::os::clock;

/// A rule that was broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
pub(crate) enum Kind {
    /// A record that was acknowledged or read is gone, and the plan does not allow that.
    RecordLost,
    /// An offset has another record than before.
    RecordChanged,
    /// A record that was sent once, or retried idempotently, has two offsets.
    RecordRepeated,
    /// In-sync replicas end at different offsets.
    ReplicasDiffer,
    /// `read_committed` shows a record whose producer has not asked to commit.
    UncommittedShown,
    /// `read_committed` hides a record of a committed transaction.
    NotAtomic,
    /// A transaction stays open after its timeout.
    TransactionHangs,
    /// A deleted key or a trimmed record is back.
    DeletedReturned,
    /// A committed offset is neither the last acknowledged one nor of unknown outcome.
    OffsetWentBack,
    /// An offset outlives its retention.
    OffsetNotExpired,
    /// A clean restart changes a committed offset.
    ChangedByRestart,
    /// A share group gets a record that it has accepted.
    Redelivered,
    /// Reads or commits fail while full disks are the only fault.
    UnservedWhileFull,
    /// The cluster or a client does not work again after the faults.
    NotRecovered,
    /// `plimsoll status` reports a problem although everything works.
    StatusWrong,
    /// A node without a fault leaves a request unanswered.
    Unanswered,
    /// A valid request gets an error that ends a client.
    Refused,
    /// A client gets a retriable error while no fault is in force and the cluster has settled.
    NeedlessRetry,
    /// A second process on a running node's directories changes them, or is not refused.
    SecondWriter,
    /// A directory on a working disk goes offline, or bad sectors in one partition stop another.
    FaultSpreads,
    /// A broker without a fault is fenced.
    Fenced,
    /// A log became a stray without a reason.
    Stray,
    /// A node exits although its disks work.
    Exit,
    Panic,
    /// A node keeps the CPU busy without work.
    Spin,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Finding {
    pub(crate) kind: Kind,
    pub(crate) time_ms: u64,
    pub(crate) detail: String,
}

/// The result of one run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// The first finding of each kind.
    pub(crate) findings: Vec<Finding>,
    /// How often each event took effect, and each rare branch was reached.
    pub(crate) counts: BTreeMap<String, u64>,
    pub(crate) simulated_ms: u64,
    /// For how much of the time until the clients' end [`Kind::NeedlessRetry`] has applied.
    pub(crate) settled_percent: u64,
    pub(crate) trace: u64,
}

thread_local! {
    static OUTCOME: RefCell<Outcome> = RefCell::default();
}

pub(crate) fn report(kind: Kind, detail: String) {
    if OUTCOME.with_borrow(|outcome| outcome.findings.iter().all(|finding| finding.kind != kind)) {
        tracing::error!("FINDING {kind:?}: {detail}");
        let finding = Finding { kind, time_ms: clock::now_ms(), detail };
        OUTCOME.with_borrow_mut(|outcome| outcome.findings.push(finding));
    }
}

pub(crate) fn count(name: &str) {
    OUTCOME.with_borrow_mut(|outcome| *outcome.counts.entry(name.to_owned()).or_default() += 1);
}

pub(crate) fn note_settled_percent(percent: u64) {
    OUTCOME.with_borrow_mut(|outcome| outcome.settled_percent = percent);
}

pub(crate) fn take_outcome() -> Outcome {
    Outcome { simulated_ms: clock::now_ms(), trace: crate::trace::hash(), ..OUTCOME.take() }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {}.{:03} s: {}", self.kind, self.time_ms / 1000, self.time_ms % 1000, self.detail)
    }
}

/// Since when the plan has allowed no loss of something. What was learned earlier no longer counts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Validity {
    since_ms: u64,
    is_suspended: bool,
}

impl Validity {
    /// Allows any loss, until [`resume`](Self::resume).
    pub(crate) fn suspend(&mut self) {
        self.is_suspended = true;
    }

    pub(crate) fn resume(&mut self) {
        if std::mem::take(&mut self.is_suspended) {
            self.since_ms = clock::now_ms();
        }
    }

    /// Whether no loss has been allowed since `time_ms`.
    pub(crate) fn covers(self, time_ms: u64) -> bool {
        !self.is_suspended && time_ms >= self.since_ms
    }

    pub(crate) fn is_suspended(self) -> bool {
        self.is_suspended
    }
}
