//! A transactional id's committed state, and the work that is in progress for it.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use super::{Decision, Ending, Status, Transaction, TransactionConfig};
use crate::journal::Millis;

#[derive(Debug)]
pub(super) struct Slot {
    pub(super) transaction: Transaction,
    /// The time at which the write in flight began, if there is one.
    pub(super) writing_since: Option<Millis>,
    /// Whether the transaction markers have reached all partitions, so that `CompleteCommit` or `CompleteAbort` can
    /// be written.
    pub(super) marked: bool,
    /// Whether a partition has refused the markers, because it has a later epoch of the producer.
    pub(super) is_behind: bool,
    /// The end of the backoff after a failed write. No timer-driven transition runs before this time.
    pub(super) retry_at: Millis,
}

impl Slot {
    pub(super) fn new(transaction: Transaction) -> Self {
        Self { transaction, writing_since: None, marked: false, is_behind: false, retry_at: 0 }
    }

    pub(super) fn ready(&self) -> Result<&Transaction, ResponseError> {
        if self.writing_since.is_some() {
            Err(ResponseError::ConcurrentTransactions)
        } else {
            Ok(&self.transaction)
        }
    }

    /// Whether the transition to `next` is legal, where `None` deletes the transactional id. A commit or abort
    /// decision cannot be reversed, a transaction completes only after every partition has its marker, and the epoch
    /// can decrease only if the producer id changes.
    pub(super) fn may_become(&self, next: Option<&Transaction>) -> bool {
        let known = &self.transaction;
        let is_between_transactions = matches!(known.status, Status::Empty | Status::Complete(_));
        let Some(next) = next else { return is_between_transactions };
        let may_follow = match next.status {
            Status::Empty => is_between_transactions,
            Status::Ongoing | Status::Prepare(Decision::Abort) => !matches!(known.status, Status::Prepare(_)),
            Status::Prepare(Decision::Commit) => known.status == Status::Ongoing,
            Status::Complete(decision) => known.status == Status::Prepare(decision) && self.marked,
        };
        let may_change_id = known.is_epoch_exhausted() || known.successor.is_some();
        let is_same_producer =
            next.producer.id == known.producer.id && next.producer.epoch >= known.producer.epoch;
        may_follow && (is_same_producer || may_change_id)
    }

    /// The time of the next timer-driven transition.
    pub(super) fn deadline(&self, config: &TransactionConfig) -> Option<Millis> {
        let known = &self.transaction;
        let at = match known.status {
            _ if self.writing_since.is_some() => return None,
            Status::Ongoing => {
                known.started_at.unwrap_or(known.updated_at).saturating_add(known.timeout_ms.into())
            }
            Status::Prepare(_) if self.marked => known.updated_at,
            Status::Prepare(_) => return None,
            Status::Empty | Status::Complete(_) => known.updated_at.saturating_add(config.id_expiration_ms),
        };
        Some(at.max(self.retry_at))
    }

    pub(super) fn ending(&self, id: &StrBytes) -> Option<Ending> {
        let known = &self.transaction;
        let Transaction { producer, status: Status::Prepare(decision), partitions, .. } = known else {
            return None;
        };
        let transactional_id = id.clone();
        Some(Ending {
            transactional_id,
            producer: *producer,
            is_of_next_epoch: known.epoch_per_transaction,
            decision: *decision,
            partitions: partitions.clone(),
        })
    }
}
