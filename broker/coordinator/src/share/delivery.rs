//! One record on its way to a member of a share group, and to its end.

use kafka_protocol::protocol::StrBytes;
use wire::ids::Offset;
use wire::records::share_state::StateBatch;

use super::DeliveryLimits;
use crate::journal::Millis;

/// The final state of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Processed,
    GivenUp,
    /// Given up, and still to be written to the dead-letter queue.
    DeadLetter(DeadLetterCause),
}

/// The reason why a record goes to the dead-letter queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterCause {
    /// A member has rejected it.
    Rejected,
    /// It has reached `share.delivery.count.limit`.
    DeliveryCountExceeded,
}

impl End {
    /// The end of a record that is given up.
    pub(super) fn given_up(cause: DeadLetterCause, has_dead_letter_queue: bool) -> Self {
        if has_dead_letter_queue { Self::DeadLetter(cause) } else { Self::GivenUp }
    }
}

/// Where a record stands.
///
/// | from | at | to |
/// |---|---|---|
/// | `Waiting` | a member fetches | `Acquired` |
/// | `Acquired` | it is not finished in time | `Waiting`, or `Decided` when that was the last try |
/// | `Acquired` | its member releases it | `Released`, or `Decided` when that was the last try |
/// | `Released` | the write of that has ended | `Waiting` |
/// | `Acquired` | it is accepted or rejected | `Decided` |
/// | `Decided` | that is written | `Over` |
/// | `Over` as a dead letter | the dead-letter queue has it | `Over` as given up |
/// | `Decided` | that cannot be written | `Acquired`, as before |
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RecordState {
    Waiting,
    Acquired(Lock),
    Released { is_on_its_way: bool },
    Decided { end: End, lock: Lock, is_on_its_way: bool },
    Over(End),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) member: StrBytes,
    pub(super) until: Millis,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Delivery {
    pub(super) state: RecordState,
    /// The delivery count.
    pub(super) count: i16,
    /// The state is not persisted yet.
    pub(super) is_dirty: bool,
}

/// Kafka's numbers for what has become of records.
const WAITING: i8 = 0;
pub(super) const PROCESSED: i8 = 2;
pub(super) const ARCHIVING: i8 = 3;
pub(super) const GIVEN_UP: i8 = 4;

impl Delivery {
    pub(super) fn decide(&self, end: End) -> Option<Self> {
        let RecordState::Acquired(lock) = &self.state else { return None };
        let state = RecordState::Decided { end, lock: lock.clone(), is_on_its_way: false };
        Some(Self { state, count: self.count, is_dirty: true })
    }

    pub(super) fn release(&self, limits: &DeliveryLimits, has_dead_letter_queue: bool) -> Option<Self> {
        if self.count >= limits.deliveries_max {
            return self.decide(End::given_up(DeadLetterCause::DeliveryCountExceeded, has_dead_letter_queue));
        }
        Some(Self { state: RecordState::Waiting, count: self.count, is_dirty: true })
    }

    /// As in Kafka, a record that its member releases is not delivered again before that is written.
    pub(super) fn await_write(mut self) -> Self {
        if self.state == RecordState::Waiting {
            self.state = RecordState::Released { is_on_its_way: false };
        }
        self
    }

    pub(super) fn renew(&self, until: Millis) -> Option<Self> {
        let RecordState::Acquired(lock) = &self.state else { return None };
        let state = RecordState::Acquired(Lock { until, ..lock.clone() });
        Some(Self { state, ..self.clone() })
    }

    pub(super) fn batch(&self, first: i64, last: i64) -> StateBatch {
        let delivery_state = match self.state {
            RecordState::Decided { end: End::Processed, .. } | RecordState::Over(End::Processed) => PROCESSED,
            RecordState::Decided { end: End::GivenUp, .. } | RecordState::Over(End::GivenUp) => GIVEN_UP,
            RecordState::Decided { end: End::DeadLetter(_), .. } | RecordState::Over(End::DeadLetter(_)) => {
                ARCHIVING
            }
            RecordState::Waiting | RecordState::Acquired(_) | RecordState::Released { .. } => WAITING,
        };
        let first_offset = Offset(first);
        let last_offset = Offset(last);
        StateBatch { first_offset, last_offset, delivery_state, delivery_count: self.count }
    }

    /// Whether nothing more happens to the record once its state is written.
    pub(super) fn is_complete(&self) -> bool {
        matches!(self.state, RecordState::Decided { end, .. } | RecordState::Over(end) if !matches!(end, End::DeadLetter(_)))
    }

    pub(super) fn on_its_way(&self) -> Self {
        let state = match self.state.clone() {
            RecordState::Decided { end, lock, .. } => RecordState::Decided { end, lock, is_on_its_way: true },
            RecordState::Released { .. } => RecordState::Released { is_on_its_way: true },
            other => other,
        };
        Self { state, count: self.count, is_dirty: false }
    }

    pub(super) fn arrived(&self, is_written: bool) -> Option<Self> {
        match &self.state {
            RecordState::Decided { end, is_on_its_way: true, .. } if is_written => {
                Some(Self { state: RecordState::Over(*end), ..self.clone() })
            }
            RecordState::Decided { lock, is_on_its_way: true, .. } => {
                Some(Self { state: RecordState::Acquired(lock.clone()), ..self.clone() })
            }
            RecordState::Released { is_on_its_way: true } => {
                Some(Self { state: RecordState::Waiting, count: self.count, is_dirty: !is_written })
            }
            RecordState::Waiting | RecordState::Over(_) if !is_written => {
                Some(Self { is_dirty: true, ..self.clone() })
            }
            _ => None,
        }
    }
}
