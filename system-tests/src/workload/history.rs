//! The client operations on one topic, and their outcomes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::record::Stamp;

/// The clock of a run: its times are what histories, steps and plots share.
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

    /// An instant as a time of this clock.
    pub(crate) fn time_of(&self, instant: Instant) -> Duration {
        instant.saturating_duration_since(self.0)
    }
}

/// The outcome of a send, as the producer knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The cluster has it.
    Acknowledged {
        /// The offset that the cluster answered with, if it did.
        offset: Option<i64>,
    },
    /// No response, or an error: the record may be there or not.
    Unknown {
        /// The client's error.
        error: String,
    },
}

/// A record that was sent.
#[derive(Clone, Debug)]
pub struct Sent {
    /// Which record, and its transaction.
    pub stamp: Stamp,
    /// Where it was sent to.
    pub partition: i32,
    /// The outcome.
    pub outcome: Outcome,
    /// When it was handed to the client.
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
    /// The end was asked for and not confirmed.
    Unknown,
}

/// Transaction outcomes, by producer and transaction number.
pub type Fates = BTreeMap<(u32, u32), Fate>;

/// A record that was read.
#[derive(Clone, Debug)]
pub struct Read {
    /// Which reader.
    pub reader: u32,
    /// Counts the reader's assignments: within one, offsets only go up.
    pub assignment: u32,
    /// Where it was read from.
    pub partition: i32,
    /// Its offset there.
    pub offset: i64,
    /// Which record it is, or nothing where the value is damaged.
    pub stamp: Option<Stamp>,
    /// When it was read.
    pub read_at: Duration,
}

/// Everything that clients saw of one topic.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The topic.
    pub topic: String,
    /// Whether its producers were idempotent, so that nothing may be there twice or out of order.
    pub idempotent: bool,
    /// The sent records.
    pub sent: Vec<Sent>,
    /// The transaction outcomes.
    pub transactions: Fates,
    /// The records that were read.
    pub read: Vec<Read>,
    /// Where each partition begins. [`check`](crate::check::check) misses nothing before that, while
    /// [`verify`](crate::scenario::TestContext::verify) does unless the scenario explains it.
    pub starts: BTreeMap<i32, i64>,
    /// Whether every partition was read to its end after the last record was sent: only then is anything
    /// lost.
    pub read_to_end: bool,
    /// Whether the topic keeps only the last record of each [key](super::key_of).
    pub compacted: bool,
}

impl History {
    /// The fate of a record's transaction; a record outside of one counts as committed.
    #[must_use]
    pub fn fate(&self, stamp: &Stamp) -> Fate {
        let key = |transaction| (stamp.id.producer, transaction);
        stamp.transaction.map_or(Fate::Committed, |transaction| {
            self.transactions.get(&key(transaction)).copied().unwrap_or(Fate::Unknown)
        })
    }
}
