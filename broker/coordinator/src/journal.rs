//! The records that a state machine wants appended, and the actions that follow their commit.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;
use wire::batch::Marker;
use wire::ids::{Offset, ProducerEpoch, ProducerId};

/// Milliseconds since 1970. The caller's clock times the sessions, so it must be monotonic. Stored times differ from
/// it by the [wall offset](CoordinatorShard::set_wall_offset).
pub type Millis = i64;

/// Where a response goes. Dropped without one, it tells the asker that this coordinator is gone.
#[derive(Debug)]
pub struct Reply<T>(oneshot::Sender<T>);

impl<T> Reply<T> {
    /// A reply and the end at which it arrives.
    #[must_use]
    pub fn channel() -> (Self, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (Self(sender), receiver)
    }

    /// Answers. An asker that has gone away is no fault.
    pub fn send(self, answer: T) {
        let _gone = self.0.send(answer);
    }
}

/// The idempotent producer in whose transaction records are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    /// `producer.id`
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
}

/// A record as the log has it. Without a value it takes its key out of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The record key.
    pub key: Vec<u8>,
    /// The record value.
    pub value: Option<Vec<u8>>,
}

/// The content of one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// Records, appended together or not at all, as part of the producer's transaction where there is one.
    Records(Option<Producer>, Vec<Record>),
    /// The end of the producer's transaction.
    Marker {
        /// The producer, with the epoch that ends the transaction.
        producer: Producer,
        /// The commit or abort marker.
        marker: Marker,
        /// Whether the transaction itself was of the epoch before (KIP-890).
        is_of_next_epoch: bool,
    },
}

/// One batch to append, and the action that waits for it.
#[derive(Debug)]
pub struct Entry<T> {
    /// The batch.
    pub content: Content,
    /// Given back to the state machine with the outcome.
    pub then: T,
}

/// The state machine of a coordinator's partition, as the broker runs it while it leads that partition.
///
/// The log is replayed into it once. From then on [`Self::take_entries`] says what is to be appended, in
/// order, and [`Self::appended`] is told of each outcome in the same order.
pub trait CoordinatorShard: Send + 'static {
    /// The action that waits for an append.
    type Then: Send;

    /// Applies a record that is in the log at `at`, written by `producer` where it is part of a transaction.
    fn replay(&mut self, record: Record, at: Offset, producer: Option<ProducerId>, now: Millis);

    /// A transaction that wrote to this partition has ended: its records hold now, or never will.
    fn end_transaction(&mut self, producer: ProducerId, committed: bool);

    /// The whole log has been replayed.
    fn loaded(&mut self, now: Millis);

    /// Says how far the wall clock is ahead of the caller's clock, after it has been set. Stored times are written
    /// and read by the wall clock.
    fn set_wall_offset(&mut self, _offset_ms: Millis) {}

    /// Lets time pass.
    fn tick(&mut self, now: Millis);

    /// When [`Self::tick`] has something to do.
    fn deadline(&self) -> Option<Millis>;

    /// Takes the entries queued since the last call.
    fn take_entries(&mut self) -> Vec<Entry<Self::Then>>;

    /// The log has an entry, or has refused it.
    fn appended(&mut self, then: Self::Then, appended: Appended, now: Millis);

    /// Whether there is something for the broker to do besides writing.
    fn has_errands(&self) -> bool;

    /// Whether space can be freed once the entry with this action is in the log. A full disk accepts such entries
    /// for longer than others.
    fn frees_space(_then: &Self::Then) -> bool
    where
        Self: Sized,
    {
        false
    }
}

/// The result of an append: the first offset once every in-sync replica has it, or an error.
pub type Appended = Result<Offset, AppendError>;

/// Why records did not reach the log. The state is then what it was before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// Another broker leads the partition, or its directory cannot be written: the asker looks for the
    /// coordinator again.
    #[error("this broker does not lead the coordinator's partition")]
    NotLeader,
    /// Too few replicas are in sync, or they were too slow: the asker tries again.
    #[error("the coordinator's partition is not accepting writes")]
    Unavailable,
    /// The records make a batch above `max.message.bytes`: the asker must send less.
    #[error("the records exceed the batch size limit of the coordinator's partition")]
    TooLarge,
    /// The producer is in a newer epoch, or in another transaction: the end of this one is in the log
    /// already.
    #[error("the producer is fenced by a newer epoch")]
    Fenced,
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

/// A copy of its own: a slice of a request would keep the whole request in memory.
#[must_use]
pub fn owned_text(text: &StrBytes) -> StrBytes {
    StrBytes::from_string(text.as_str().to_owned())
}

#[deprecated(note = "renamed to `CoordinatorShard`")]
pub use self::CoordinatorShard as Machine;
