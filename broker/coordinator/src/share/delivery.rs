//! The delivery state of one record in a share partition.

use kafka_protocol::protocol::StrBytes;
use wire::ids::Offset;
use wire::records::share_state::StateBatch;

use super::DeliveryLimits;
use crate::journal::Millis;

/// The final state of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FinalState {
    Acknowledged,
    Archived,
    /// To be archived once it is written to the dead-letter queue.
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

impl FinalState {
    /// The final state of a record that was rejected or ran out of deliveries.
    pub(super) fn undeliverable(cause: DeadLetterCause, has_dead_letter_queue: bool) -> Self {
        if has_dead_letter_queue { Self::DeadLetter(cause) } else { Self::Archived }
    }
}

/// A record's delivery state.
///
/// | from | event | to |
/// |---|---|---|
/// | `Available` | a member fetches | `Acquired` |
/// | `Acquired` | its lock expires | `Available`, or `Decided` at the delivery limit |
/// | `Acquired` | its member releases it | `Released`, or `Decided` at the delivery limit |
/// | `Released` | the write completes | `Available` |
/// | `Acquired` | it is accepted or rejected | `Decided` |
/// | `Decided` | the write succeeds | `Final` |
/// | `Final` as a dead letter | the dead-letter queue has it | `Final` as archived |
/// | `Decided` | the write fails | `Acquired`, as before |
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RecordState {
    Available,
    Acquired(Lock),
    Released { is_writing: bool },
    Decided { end: FinalState, lock: Lock, is_writing: bool },
    Final(FinalState),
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

/// Kafka's delivery state codes.
const AVAILABLE: i8 = 0;
pub(super) const ACKNOWLEDGED: i8 = 2;
pub(super) const ARCHIVING: i8 = 3;
pub(super) const ARCHIVED: i8 = 4;

impl Delivery {
    pub(super) fn decide(&self, end: FinalState) -> Option<Self> {
        let RecordState::Acquired(lock) = &self.state else { return None };
        let state = RecordState::Decided { end, lock: lock.clone(), is_writing: false };
        Some(Self { state, count: self.count, is_dirty: true })
    }

    pub(super) fn release(&self, limits: &DeliveryLimits, has_dead_letter_queue: bool) -> Option<Self> {
        if self.count >= limits.deliveries_max {
            return self.decide(FinalState::undeliverable(
                DeadLetterCause::DeliveryCountExceeded,
                has_dead_letter_queue,
            ));
        }
        Some(Self { state: RecordState::Available, count: self.count, is_dirty: true })
    }

    /// Holds a released record back from redelivery until the release is persisted, as in Kafka.
    pub(super) fn await_write(mut self) -> Self {
        if self.state == RecordState::Available {
            self.state = RecordState::Released { is_writing: false };
        }
        self
    }

    pub(super) fn renew(&self, until: Millis) -> Option<Self> {
        let RecordState::Acquired(lock) = &self.state else { return None };
        let state = RecordState::Acquired(Lock { until, ..lock.clone() });
        Some(Self { state, ..self.clone() })
    }

    /// Ends the lock that a decided record gets back if its write fails.
    pub(super) fn expire_decided(&self) -> Option<Self> {
        let mut expired = self.clone();
        let RecordState::Decided { lock, .. } = &mut expired.state else { return None };
        lock.until = 0;
        Some(expired)
    }

    pub(super) fn batch(&self, first: i64, last: i64) -> StateBatch {
        let delivery_state = match self.state {
            RecordState::Decided { end: FinalState::Acknowledged, .. }
            | RecordState::Final(FinalState::Acknowledged) => ACKNOWLEDGED,
            RecordState::Decided { end: FinalState::Archived, .. }
            | RecordState::Final(FinalState::Archived) => ARCHIVED,
            RecordState::Decided { end: FinalState::DeadLetter(_), .. }
            | RecordState::Final(FinalState::DeadLetter(_)) => ARCHIVING,
            RecordState::Available | RecordState::Acquired(_) | RecordState::Released { .. } => AVAILABLE,
        };
        let first_offset = Offset(first);
        let last_offset = Offset(last);
        StateBatch { first_offset, last_offset, delivery_state, delivery_count: self.count }
    }

    /// Whether the record is acknowledged or archived, even if that is not persisted yet.
    pub(super) fn is_complete(&self) -> bool {
        matches!(self.state, RecordState::Decided { end, .. } | RecordState::Final(end) if !matches!(end, FinalState::DeadLetter(_)))
    }

    pub(super) fn begin_write(&self) -> Self {
        let state = match self.state.clone() {
            RecordState::Decided { end, lock, .. } => RecordState::Decided { end, lock, is_writing: true },
            RecordState::Released { .. } => RecordState::Released { is_writing: true },
            other => other,
        };
        Self { state, count: self.count, is_dirty: false }
    }

    pub(super) fn finish_write(&self, is_written: bool) -> Option<Self> {
        match &self.state {
            RecordState::Decided { end, is_writing: true, .. } if is_written => {
                Some(Self { state: RecordState::Final(*end), ..self.clone() })
            }
            RecordState::Decided { lock, is_writing: true, .. } => {
                Some(Self { state: RecordState::Acquired(lock.clone()), ..self.clone() })
            }
            RecordState::Released { is_writing: true } => {
                Some(Self { state: RecordState::Available, count: self.count, is_dirty: !is_written })
            }
            RecordState::Available | RecordState::Final(_) if !is_written => {
                Some(Self { is_dirty: true, ..self.clone() })
            }
            _ => None,
        }
    }
}
