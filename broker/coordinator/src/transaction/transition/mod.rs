//! Computes a transactional id's next state for each request, or the error if the request is not valid in the current
//! state.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use wire::ids::{ProducerEpoch, ProducerId, TopicPartition};

use super::state::{Decision, Status, Transaction};
use crate::journal::{Millis, Producer};

/// The highest epoch that a producer may have. `i16::MAX` is reserved for fencing.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// The result of EndTxn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The new PrepareCommit or PrepareAbort state, which must be written to the log.
    Decide(Transaction),
    /// The request is a retry, and the transaction is already complete.
    Already,
}

impl Transaction {
    /// A new transactional id. [`Self::init`] gives it its first epoch.
    pub(super) fn new(id: ProducerId, now: Millis) -> Self {
        Self {
            producer: Producer { id, epoch: ProducerEpoch(-1) },
            former_epoch: None,
            former_id: None,
            successor: None,
            timeout_ms: 0,
            status: Status::Empty,
            partitions: BTreeSet::new(),
            started_at: None,
            updated_at: now,
            epoch_per_transaction: false,
        }
    }

    /// Whether the next epoch needs a new producer id.
    pub(super) fn is_epoch_exhausted(&self) -> bool {
        self.producer.epoch.0 >= LAST_EPOCH
    }

    /// Returns `self`, or fails with `CONCURRENT_TRANSACTIONS` if the transaction's markers are still being written.
    pub(super) fn settled(&self) -> Result<&Self, ResponseError> {
        if matches!(self.status, Status::Prepare(_)) {
            Err(ResponseError::ConcurrentTransactions)
        } else {
            Ok(self)
        }
    }

    /// Returns the state after `InitProducerId`, which bumps the epoch to fence the previous producer. `expected` is
    /// the id and epoch sent by a producer that is recovering from an error, and is used to recognize retries
    /// (KIP-360). If a transaction is open, this only aborts it with [`Self::fence`].
    pub(super) fn init(
        &self,
        expected: Option<Producer>,
        timeout_ms: i32,
        fresh: Option<ProducerId>,
        may_resume: bool,
        now: Millis,
    ) -> Result<Self, ResponseError> {
        self.settled()?;
        // Ignore `expected` if the transactional id is new, as after expiry: the producer gets a new producer id.
        let expected = expected.filter(|_| self.producer.epoch.0 >= 0);
        if expected.is_some_and(|expected| expected.id != self.producer.id && !self.replaced(expected)) {
            return Err(ResponseError::ProducerFenced);
        }
        if self.status == Status::Ongoing {
            return Ok(self.fence(may_resume, now));
        }
        let mut next =
            Self { timeout_ms, status: Status::Empty, started_at: None, updated_at: now, ..self.clone() };
        let is_retry = expected.is_some_and(|expected| Some(expected.epoch) == self.former_epoch);
        if is_retry && self.producer.epoch.0 <= LAST_EPOCH {
            return Ok(next);
        }
        if !is_retry && expected.is_some_and(|expected| expected != self.producer) {
            return Err(ResponseError::ProducerFenced);
        }
        next.former_epoch = expected.map(|expected| expected.epoch);
        next.former_id = self.is_epoch_exhausted().then_some(self.producer.id);
        next.producer = self.successor_if_exhausted(fresh)?.unwrap_or_else(|| self.bumped());
        Ok(next)
    }

    /// Aborts the open transaction and bumps the epoch to fence its producer. With `may_resume`
    /// (`transaction.version` 2), that producer can still obtain the new epoch from InitProducerId or EndTxn.
    pub(super) fn fence(&self, may_resume: bool, now: Millis) -> Self {
        Self {
            producer: self.bumped(),
            former_epoch: may_resume.then_some(self.producer.epoch),
            ..self.decide(Decision::Abort, may_resume, now)
        }
    }

    /// Returns the state after adding `partitions` to the transaction, for AddPartitionsToTxn, AddOffsetsToTxn or
    /// a first Produce to a partition. Returns `None` if the open transaction already has them all.
    pub(super) fn add(
        &self,
        producer: Producer,
        partitions: &BTreeSet<TopicPartition>,
        now: Millis,
    ) -> Result<Option<Self>, ResponseError> {
        self.settled()?.accept(producer)?;
        let is_open = self.status == Status::Ongoing;
        if is_open && partitions.is_subset(&self.partitions) {
            return Ok(None);
        }
        let started_at = self.started_at.filter(|_| is_open).or(Some(now));
        let mut next =
            Self { status: Status::Ongoing, former_id: None, started_at, updated_at: now, ..self.clone() };
        next.partitions.extend(partitions.iter().cloned());
        Ok(Some(next))
    }

    pub(super) fn accept(&self, producer: Producer) -> Result<(), ResponseError> {
        if producer.id != self.producer.id {
            Err(ResponseError::InvalidProducerIdMapping)
        } else if producer.epoch != self.producer.epoch {
            Err(ResponseError::ProducerFenced)
        } else {
            Ok(())
        }
    }

    /// Computes the result of `EndTxn`. If `new_epoch` is set, the producer epoch is bumped (KIP-890), or the
    /// producer switches to the id `fresh` if its epochs are exhausted.
    pub(super) fn end(
        &self,
        producer: Producer,
        decision: Decision,
        new_epoch: bool,
        fresh: Option<ProducerId>,
        now: Millis,
    ) -> Result<End, ResponseError> {
        if new_epoch {
            return self.settled()?.end_in_new_epoch(producer, decision, fresh, now);
        }
        self.accept(producer)?;
        match self.settled()?.status {
            Status::Ongoing => Ok(End::Decide(self.decide(decision, false, now))),
            Status::Complete(decided) if decided == decision => Ok(End::Already),
            _ => Err(ResponseError::InvalidTxnState),
        }
    }

    fn end_in_new_epoch(
        &self,
        producer: Producer,
        decision: Decision,
        fresh: Option<ProducerId>,
        now: Millis,
    ) -> Result<End, ResponseError> {
        let is_retry = self.was_ended_by(producer);
        match self.status {
            Status::Complete(decided) if is_retry && decided != decision => {
                return Err(ResponseError::InvalidTxnState);
            }
            Status::Complete(_) if is_retry && self.producer.epoch.0 <= LAST_EPOCH => {
                return Ok(End::Already);
            }
            // The coordinator has already aborted this transaction after a timeout, and that bumped the epoch to
            // `i16::MAX`. No producer may use that epoch, so it cannot be returned to the client. Continue with
            // another, empty abort, which switches the producer to a new producer id.
            Status::Complete(_) if is_retry => {}
            _ if self.replaced(producer) => return Err(ResponseError::ProducerFenced),
            _ => self.accept(producer)?,
        }

        let mut next = self.decide(decision, true, now);
        if self.status != Status::Ongoing {
            // With no open transaction, reject a commit but allow an abort: the producer may not know whether any
            // of its writes arrived.
            if decision == Decision::Commit {
                return Err(ResponseError::InvalidTxnState);
            }
            next.started_at = Some(now);
        }

        next.successor = self.successor_if_exhausted(fresh)?;
        next.former_epoch = Some(producer.epoch);
        next.producer = self.bumped();
        Ok(End::Decide(next))
    }

    /// Whether `producer` is the id and epoch that were current before the last commit or abort bumped the epoch. An
    /// `EndTxn` request that carries them is treated as a retry.
    fn was_ended_by(&self, producer: Producer) -> bool {
        let is_next_epoch = producer.epoch.0.checked_add(1) == Some(self.producer.epoch.0);
        (producer.id == self.producer.id && is_next_epoch) || self.replaced(producer)
    }

    /// Whether `producer` has the previous producer id, which was just replaced by the current id because its epochs
    /// were exhausted.
    fn replaced(&self, producer: Producer) -> bool {
        Some(producer.id) == self.former_id && producer.epoch.0 >= LAST_EPOCH && self.producer.epoch.0 == 0
    }

    fn bumped(&self) -> Producer {
        Producer { epoch: ProducerEpoch(self.producer.epoch.0.saturating_add(1)), ..self.producer }
    }

    fn successor_if_exhausted(&self, fresh: Option<ProducerId>) -> Result<Option<Producer>, ResponseError> {
        let first = fresh.map(|id| Producer { id, epoch: ProducerEpoch(0) });
        self.is_epoch_exhausted().then_some(first.ok_or(ResponseError::CoordinatorLoadInProgress)).transpose()
    }

    fn decide(&self, decision: Decision, epoch_per_transaction: bool, now: Millis) -> Self {
        let status = Status::Prepare(decision);
        Self { status, former_id: None, epoch_per_transaction, updated_at: now, ..self.clone() }
    }

    /// The state once all markers are written.
    pub(super) fn complete(&self, decision: Decision, now: Millis) -> Self {
        let mut next = Self { status: Status::Complete(decision), updated_at: now, ..self.clone() };
        next.partitions.clear();
        if let Some(successor) = next.successor.take() {
            next.former_id = Some(next.producer.id);
            next.producer = successor;
        }
        next
    }

    /// Skips the producer id's remaining epochs, so that the next InitProducerId gets a new one.
    pub(super) fn exhausted(mut self) -> Self {
        self.producer.epoch.0 = self.producer.epoch.0.max(LAST_EPOCH);
        self
    }

    /// The producer id and epoch of the next transaction.
    pub(super) fn next_producer(&self) -> Producer {
        self.successor.unwrap_or(self.producer)
    }
}

#[cfg(test)]
mod tests;
