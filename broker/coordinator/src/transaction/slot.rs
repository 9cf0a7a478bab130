//! A transactional id's committed state, and the work that is in progress for it.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use super::{Ending, Status, Transaction, TransactionConfig};
use crate::journal::Millis;

#[derive(Debug)]
pub(super) struct Slot {
    pub(super) transaction: Transaction,
    /// A change is on its way to the log.
    pub(super) writing: bool,
    /// All partitions have the marker, and the completion must be written.
    pub(super) marked: bool,
    /// Time alone changes nothing before this.
    pub(super) quiet_until: Millis,
}

impl Slot {
    pub(super) fn new(transaction: Transaction) -> Self {
        Self { transaction, writing: false, marked: false, quiet_until: 0 }
    }

    pub(super) fn ready(&self) -> Result<&Transaction, ResponseError> {
        if self.writing { Err(ResponseError::ConcurrentTransactions) } else { Ok(&self.transaction) }
    }

    /// When time alone changes the transaction.
    pub(super) fn deadline(&self, config: &TransactionConfig) -> Option<Millis> {
        let known = &self.transaction;
        let at = match known.status {
            _ if self.writing => return None,
            Status::Ongoing => {
                known.started_at.unwrap_or(known.updated_at).saturating_add(known.timeout_ms.into())
            }
            Status::Prepare(_) if self.marked => known.updated_at,
            Status::Prepare(_) => return None,
            Status::Empty | Status::Complete(_) => known.updated_at.saturating_add(config.id_expiration_ms),
        };
        Some(at.max(self.quiet_until))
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
