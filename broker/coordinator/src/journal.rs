//! The interface between a coordinator state machine and the broker: the records to append to the log, and the
//! actions to run once they are committed.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;
use wire::batch::Marker;
use wire::ids::{Offset, ProducerEpoch, ProducerId};

pub use crate::deprecated::journal::*;

/// Milliseconds since the Unix epoch, from a monotonic clock so that clock jumps do not affect timeouts. Persisted
/// timestamps add the [wall offset](CoordinatorShard::set_wall_offset) to get wall-clock time.
pub type Millis = i64;

/// A response channel. Dropping it unused signals that the coordinator has been unloaded.
#[derive(Debug)]
pub struct Reply<T>(oneshot::Sender<T>);

impl<T> Reply<T> {
    /// Creates a reply and its receiver.
    #[must_use]
    pub fn channel() -> (Self, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (Self(sender), receiver)
    }

    /// Sends the response. A dropped receiver is ignored.
    pub fn send(self, response: T) {
        let _gone = self.0.send(response);
    }
}

/// The id and epoch of a transactional producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    /// `producer.id`
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
}

/// An encoded record. One without a value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The record key.
    pub key: Vec<u8>,
    /// The record value.
    pub value: Option<Vec<u8>>,
}

impl Record {
    /// The most bytes that the record takes in a batch whose records have one timestamp.
    #[must_use]
    pub fn bytes_max(&self) -> usize {
        // Three lengths and an offset delta of up to five bytes, the attributes, the timestamp delta and the headers.
        const FRAMING_BYTES: usize = 23;
        FRAMING_BYTES + self.key.len() + self.value.as_ref().map_or(0, Vec::len)
    }
}

/// The content of one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// Records that are appended atomically, in the producer's transaction if there is one.
    Records(Option<Producer>, Vec<Record>),
    /// The end of the producer's transaction.
    Marker {
        /// The producer, with the epoch that ends the transaction.
        producer: Producer,
        /// The commit or abort marker.
        marker: Marker,
        /// Whether the marker's epoch is one above the transaction's (KIP-890).
        is_of_next_epoch: bool,
    },
}

/// A batch to append to the log, and the action to run when the append completes.
#[derive(Debug)]
pub struct Entry<T> {
    /// The batch.
    pub content: Content,
    /// The follow-up action, which is passed back to the state machine with the result of the append.
    pub then: T,
}

/// The state machine for one partition of a coordinator's topic. The partition's leader runs it.
///
/// The broker replays the log into it once. It then appends the entries from [`Self::take_entries`] in order,
/// and reports each outcome to [`Self::appended`] in the same order.
pub trait CoordinatorShard: Send + 'static {
    /// The follow-up action attached to each entry, which is passed to [`Self::appended`] when the append completes.
    type Then: Send;

    /// Applies the record at offset `at`. `producer` is set if it is transactional.
    fn replay(&mut self, record: Record, at: Offset, producer: Option<ProducerId>, now: Millis);

    /// Applies a transaction marker, which commits or aborts the producer's records.
    fn end_transaction(&mut self, producer: ProducerId, committed: bool);

    /// Called once after the whole log has been replayed.
    fn loaded(&mut self, now: Millis);

    /// Sets how far the wall clock is ahead of the caller's monotonic clock. Stored timestamps use the wall
    /// clock.
    fn set_wall_offset(&mut self, _offset_ms: Millis) {}

    /// Sets the size of the largest batch that the log accepts. Changes that need not be atomic are split to fit.
    fn set_batch_bytes_max(&mut self, _bytes: usize) {}

    /// Fires the timers that are due.
    fn tick(&mut self, now: Millis);

    /// Returns the time at which [`Self::tick`] must next be called, if any timer is set.
    fn deadline(&self) -> Option<Millis>;

    /// Takes the entries queued since the last call.
    fn take_entries(&mut self) -> Vec<Entry<Self::Then>>;

    /// Handles the outcome of an append.
    fn appended(&mut self, then: Self::Then, appended: Appended, now: Millis);

    /// Whether the state machine has queued work for the broker other than log appends: sending persister requests,
    /// writing transaction markers or pruning the log.
    fn has_errands(&self) -> bool;

    /// Whether committing the entry with this action lets the broker free disk space. A nearly full disk still
    /// accepts such entries after it has begun to reject others.
    fn frees_space(_then: &Self::Then) -> bool
    where
        Self: Sized,
    {
        false
    }
}

/// The result of an append: the first offset once every in-sync replica has it, or an error.
pub type Appended = Result<Offset, AppendError>;

/// Why an append failed. The state machine keeps or restores its previous state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// Another broker leads the partition, or its directory cannot be written. The client must find the
    /// coordinator again.
    #[error("this broker does not lead the coordinator's partition")]
    NotLeader,
    /// Too few replicas are in sync, or replication timed out. The client retries.
    #[error("the coordinator's partition is not accepting writes")]
    Unavailable,
    /// The batch exceeds `max.message.bytes`.
    #[error("the records exceed the batch size limit of the coordinator's partition")]
    TooLarge,
    /// The producer has moved to a newer epoch or transaction, so this transaction has already ended.
    #[error("the producer is fenced by a newer epoch")]
    Fenced,
}

impl AppendError {
    /// The error for a request that was only waiting behind the failed write. Its retry can succeed.
    pub(crate) const fn for_others(self) -> Self {
        match self {
            Self::TooLarge | Self::Fenced => Self::Unavailable,
            Self::NotLeader | Self::Unavailable => self,
        }
    }
}

impl From<AppendError> for ResponseError {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::NotLeader => Self::NotCoordinator,
            AppendError::Unavailable => Self::CoordinatorNotAvailable,
            AppendError::TooLarge => Self::InvalidCommitOffsetSize,
            AppendError::Fenced => Self::InvalidProducerEpoch,
        }
    }
}

/// Copies a string, because a slice would keep the whole request buffer alive.
#[must_use]
pub fn owned_text(text: &StrBytes) -> StrBytes {
    StrBytes::from_string(text.as_str().to_owned())
}
