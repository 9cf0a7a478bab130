//! The state of one transactional id.

use std::collections::BTreeSet;

use wire::ids::{ProducerEpoch, ProducerId, TopicPartition};

use crate::journal::{Millis, Producer};

/// The state of a transaction.
///
/// | from | event | to |
/// |---|---|---|
/// | `Empty`, `Complete…` | InitProducerId | `Empty`, in a new epoch |
/// | `Empty`, `Complete…` | partitions are added | `Ongoing` |
/// | `Ongoing` | EndTxn | `PrepareCommit` or `PrepareAbort` |
/// | `Ongoing` | a timeout, or InitProducerId | `PrepareAbort`, in a new epoch that fences the producer |
/// | `PrepareCommit`, `PrepareAbort` | all partitions have the marker | `CompleteCommit`, `CompleteAbort` |
///
/// Once a `Prepare…` state is committed, the transaction's outcome cannot change, even after a crash. All that
/// remains is to write the markers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// No transaction has started yet.
    Empty,
    /// A transaction is open.
    Ongoing,
    /// The outcome is decided, and the markers are being written.
    Prepare(Decision),
    /// All markers are written.
    Complete(Decision),
}

/// The outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The transaction's records become visible to `read_committed` consumers.
    Commit,
    /// The transaction's records are hidden from `read_committed` consumers.
    Abort,
}

impl Status {
    /// Every status, in the order of Kafka's codes.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::Prepare(Decision::Commit),
        Self::Prepare(Decision::Abort),
        Self::Complete(Decision::Commit),
        Self::Complete(Decision::Abort),
    ];

    /// Kafka's name for this transaction state.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::Prepare(Decision::Commit) => "PrepareCommit",
            Self::Prepare(Decision::Abort) => "PrepareAbort",
            Self::Complete(Decision::Commit) => "CompleteCommit",
            Self::Complete(Decision::Abort) => "CompleteAbort",
        }
    }
}

/// The committed state of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The producer that owns the transactional id.
    pub producer: Producer,
    /// The previous epoch, if its producer may still resume with InitProducerId (KIP-360).
    pub former_epoch: Option<ProducerEpoch>,
    /// The previous producer id, if it was replaced because its epochs were exhausted. It is kept until the next
    /// state change, so that a retried request with the old id is recognized.
    pub former_id: Option<ProducerId>,
    /// The new producer id and epoch that replace `producer` when the transaction completes. Set only if the current
    /// producer id has exhausted its epochs.
    pub successor: Option<Producer>,
    /// The transaction timeout.
    pub timeout_ms: i32,
    /// The transaction's state.
    pub status: Status,
    /// The partitions in the current transaction.
    pub partitions: BTreeSet<TopicPartition>,
    /// When the last transaction began.
    pub started_at: Option<Millis>,
    /// The time of the last state change.
    pub updated_at: Millis,
    /// Whether the producer gets a new epoch with every transaction (`transaction.version` 2, KIP-890).
    pub epoch_per_transaction: bool,
}
