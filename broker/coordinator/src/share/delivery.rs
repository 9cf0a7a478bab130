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
}

/// Where a record stands.
///
/// | from | at | to |
/// |---|---|---|
/// | `Waiting` | a member fetches | `Acquired` |
/// | `Acquired` | it is released, or not finished in time | `Waiting`, or `Decided` when that was the last try |
/// | `Acquired` | it is accepted or rejected | `Decided` |
/// | `Decided` | that is written | `Over` |
/// | `Decided` | that cannot be written | `Acquired`, as before |
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Waiting,
    Acquired(Lock),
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
    pub(super) standing: Standing,
    /// The delivery count.
    pub(super) count: i16,
    /// The state is not persisted yet.
    pub(super) is_news: bool,
}

/// Kafka's numbers for what has become of records.
const WAITING: i8 = 0;
pub(super) const PROCESSED: i8 = 2;
pub(super) const GIVEN_UP: i8 = 4;

impl Delivery {
    pub(super) fn decide(&self, end: End) -> Option<Self> {
        let Standing::Acquired(lock) = &self.standing else { return None };
        let standing = Standing::Decided { end, lock: lock.clone(), is_on_its_way: false };
        Some(Self { standing, count: self.count, is_news: true })
    }

    pub(super) fn release(&self, limits: &DeliveryLimits) -> Option<Self> {
        if self.count >= limits.deliveries_max {
            return self.decide(End::GivenUp);
        }
        Some(Self { standing: Standing::Waiting, count: self.count, is_news: true })
    }

    pub(super) fn renew(&self, until: Millis) -> Option<Self> {
        let Standing::Acquired(lock) = &self.standing else { return None };
        let standing = Standing::Acquired(Lock { until, ..lock.clone() });
        Some(Self { standing, ..self.clone() })
    }

    pub(super) fn batch(&self, first: i64, last: i64) -> StateBatch {
        let delivery_state = match self.standing {
            Standing::Decided { end: End::Processed, .. } | Standing::Over(End::Processed) => PROCESSED,
            Standing::Decided { end: End::GivenUp, .. } | Standing::Over(End::GivenUp) => GIVEN_UP,
            Standing::Waiting | Standing::Acquired(_) => WAITING,
        };
        let (first_offset, last_offset) = (Offset(first), Offset(last));
        StateBatch { first_offset, last_offset, delivery_state, delivery_count: self.count }
    }

    pub(super) fn on_its_way(&self) -> Self {
        let standing = match self.standing.clone() {
            Standing::Decided { end, lock, .. } => Standing::Decided { end, lock, is_on_its_way: true },
            other => other,
        };
        Self { standing, count: self.count, is_news: false }
    }

    pub(super) fn arrived(&self, is_written: bool) -> Option<Self> {
        match &self.standing {
            Standing::Decided { end, is_on_its_way: true, .. } if is_written => {
                Some(Self { standing: Standing::Over(*end), ..self.clone() })
            }
            Standing::Decided { lock, is_on_its_way: true, .. } => {
                Some(Self { standing: Standing::Acquired(lock.clone()), ..self.clone() })
            }
            Standing::Waiting if !is_written => Some(Self { is_news: true, ..self.clone() }),
            _ => None,
        }
    }
}
