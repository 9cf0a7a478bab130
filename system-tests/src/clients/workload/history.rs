//! The client operations on one topic, and their outcomes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::record::Stamp;

/// The common time base of a run's histories, steps and plots.
#[derive(Clone, Copy, Debug)]
pub struct Clock(Instant);

impl Clock {
    /// A clock that begins now.
    #[must_use]
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// The time since the clock began.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.0.elapsed()
    }

    /// Converts `instant` to the time elapsed since this clock started.
    pub(crate) fn time_of(&self, instant: Instant) -> Duration {
        instant.saturating_duration_since(self.0)
    }
}

/// The outcome of a send, as the producer knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The broker acknowledged the record.
    Acknowledged {
        /// The record's offset, if the broker returned one.
        offset: Option<i64>,
    },
    /// The send failed or timed out, so the record may or may not have been written.
    Unknown {
        /// The client's error.
        error: String,
    },
}

/// A record that was sent.
#[derive(Clone, Debug)]
pub struct Sent {
    /// The record's ID and transaction.
    pub stamp: Stamp,
    /// The partition that the record was sent to.
    pub partition: i32,
    /// The outcome.
    pub outcome: Outcome,
    /// When the record was passed to the producer client.
    pub sent_at: Duration,
    /// When the outcome was known.
    pub done_at: Duration,
}

impl Sent {
    /// The offset that was acknowledged.
    pub(crate) const fn offset(&self) -> Option<i64> {
        match self.outcome {
            Outcome::Acknowledged { offset } => offset,
            Outcome::Unknown { .. } => None,
        }
    }
}

/// The outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The commit was confirmed.
    Committed,
    /// The abort was confirmed.
    Aborted,
    /// A commit or abort was requested but not confirmed.
    Unknown,
}

/// Transaction outcomes, by producer and transaction number.
pub type Fates = BTreeMap<(u32, u32), Fate>;

/// A record that was read.
#[derive(Clone, Debug)]
pub struct Read {
    /// The consumer's number.
    pub reader: u32,
    /// A counter that increases whenever the consumer's assignment changes. Offsets must increase within one
    /// assignment.
    pub assignment: u32,
    /// The partition that the record was read from.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// The record's ID and transaction, or `None` if its value is corrupt.
    pub stamp: Option<Stamp>,
    /// When the record was read.
    pub read_at: Duration,
}

/// Everything that clients saw of one topic.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The topic.
    pub topic: String,
    /// Whether the producers were idempotent, which rules out duplicates and reordering.
    pub idempotent: bool,
    /// The sent records.
    pub sent: Vec<Sent>,
    /// The transaction outcomes.
    pub transactions: Fates,
    /// The records that were read.
    pub read: Vec<Read>,
    /// Each partition's log start offset. [`check`](crate::check::check) ignores missing records below it,
    /// while [`verify`](crate::engine::TestContext::verify) reports them unless the scenario explains their
    /// removal.
    pub starts: BTreeMap<i32, i64>,
    /// Whether every partition was read to its end after the last send. Loss is only checked if so.
    pub read_to_end: bool,
    /// Whether the topic keeps only the last record of each [key](super::key_of).
    pub compacted: bool,
}

impl History {
    /// Returns the outcome of a record's transaction. A non-transactional record counts as committed.
    #[must_use]
    pub fn fate(&self, stamp: &Stamp) -> Fate {
        let key = |transaction| (stamp.id.producer, transaction);
        stamp.transaction.map_or(Fate::Committed, |transaction| {
            self.transactions.get(&key(transaction)).copied().unwrap_or(Fate::Unknown)
        })
    }
}
