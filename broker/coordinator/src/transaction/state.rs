//! One transactional id: the transaction that it has open, and how it ends.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use wire::ids::{ProducerEpoch, ProducerId, TopicPartition};

use crate::journal::{Millis, Producer};

/// Where a transaction stands.
///
/// | from | at | to |
/// |---|---|---|
/// | `Empty`, `Complete…` | InitProducerId | `Empty`, in a new epoch |
/// | `Empty`, `Complete…` | partitions are added | `Ongoing` |
/// | `Ongoing` | EndTxn | `PrepareCommit` or `PrepareAbort` |
/// | `Ongoing` | its time is over, or InitProducerId | `PrepareAbort`, in a new epoch that fences the producer |
/// | `PrepareCommit`, `PrepareAbort` | all partitions have the marker | `CompleteCommit`, `CompleteAbort` |
///
/// A `Prepare…` state is final: it survives any crash, and only the markers are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Known, and without a transaction yet.
    Empty,
    /// Takes records and offsets.
    Ongoing,
    /// Decided; the partitions are being told.
    Prepare(Decision),
    /// Over.
    Complete(Decision),
}

/// The outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Its records can be read.
    Commit,
    /// Its records are skipped.
    Abort,
}

impl Status {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::Prepare(Decision::Commit),
        Self::Prepare(Decision::Abort),
        Self::Complete(Decision::Commit),
        Self::Complete(Decision::Abort),
    ];

    /// Kafka's name for it.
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

/// A transactional id, as the log has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The producer that owns the transactional id.
    pub producer: Producer,
    /// The epoch before, where the producer itself has asked for a new one: it may ask again.
    pub former_epoch: Option<ProducerEpoch>,
    /// The id before `producer.id`, which had no epochs left.
    pub former_id: Option<ProducerId>,
    /// Takes the place of `producer` once the transaction is complete, as there are no epochs left.
    pub successor: Option<Producer>,
    /// The transaction timeout.
    pub timeout_ms: i32,
    /// Where it stands.
    pub status: Status,
    /// Where it has written.
    pub partitions: BTreeSet<TopicPartition>,
    /// When the open transaction began.
    pub started_at: Option<Millis>,
    /// When any of this last changed.
    pub updated_at: Millis,
    /// Whether the producer gets a new epoch with every transaction (`transaction.version` 2, KIP-890).
    pub epoch_per_transaction: bool,
}

/// The result of EndTxn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The decision is to be written.
    Decide(Transaction),
    /// It was written before: the response was lost.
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

    /// Whether the last epoch that a client may have is in use: the one above only fences.
    pub(super) fn is_epoch_spent(&self) -> bool {
        self.producer.epoch.0 >= i16::MAX - 1
    }

    /// InitProducerId: bumps the epoch, which fences the previous producer. With `expected`, a producer
    /// recovers from an error and may retry (KIP-360).
    pub(super) fn init(
        &self,
        expected: Option<Producer>,
        timeout_ms: i32,
        fresh: ProducerId,
        now: Millis,
    ) -> Result<Self, ResponseError> {
        let mut next = Self { timeout_ms, updated_at: now, ..self.clone() };
        let known_id = |id| id == self.producer.id || Some(id) == self.former_id;
        if expected.is_some_and(|expected| !known_id(expected.id)) {
            return Err(ResponseError::ProducerFenced);
        }
        match self.status {
            Status::Prepare(_) => return Err(ResponseError::ConcurrentTransactions),
            Status::Ongoing => return Ok(Self { timeout_ms: self.timeout_ms, ..self.fence(now) }),
            Status::Empty | Status::Complete(_) => {}
        }
        let is_repeated = expected.is_some_and(|expected| {
            Some(expected.epoch) == self.former_epoch || Some(expected.id) == self.former_id
        });
        if !is_repeated {
            if expected.is_some_and(|expected| expected != self.producer) && self.producer.epoch.0 >= 0 {
                return Err(ResponseError::ProducerFenced);
            }
            if self.is_epoch_spent() {
                next.former_id = Some(self.producer.id);
                next.former_epoch = None;
                next.producer = Producer { id: fresh, epoch: ProducerEpoch(0) };
            } else {
                next.former_epoch = expected.map(|expected| expected.epoch);
                next.producer.epoch.0 += 1;
            }
        }
        next.status = Status::Empty;
        next.partitions.clear();
        next.started_at = None;
        Ok(next)
    }

    /// Aborts in a new epoch: the producer cannot continue, and finds out.
    pub(super) fn fence(&self, now: Millis) -> Self {
        let mut next = self.decide(Decision::Abort, now);
        next.producer.epoch.0 = next.producer.epoch.0.saturating_add(1);
        next.former_epoch = None;
        next
    }

    /// AddPartitionsToTxn, AddOffsetsToTxn, or a first write. `None` where the transaction has them all.
    pub(super) fn add(
        &self,
        producer: Producer,
        partitions: &BTreeSet<TopicPartition>,
        now: Millis,
    ) -> Result<Option<Self>, ResponseError> {
        self.accept(producer)?;
        match self.status {
            Status::Prepare(_) => return Err(ResponseError::ConcurrentTransactions),
            Status::Ongoing if partitions.is_subset(&self.partitions) => return Ok(None),
            _ => {}
        }
        let mut next = Self { status: Status::Ongoing, updated_at: now, ..self.clone() };
        next.started_at.get_or_insert(now);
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

    /// EndTxn. With `new_epoch` the producer continues in an epoch of its own, which the response names
    /// (KIP-890); `fresh` is for when none is left.
    pub(super) fn end(
        &self,
        producer: Producer,
        decision: Decision,
        new_epoch: bool,
        fresh: Option<ProducerId>,
        now: Millis,
    ) -> Result<End, ResponseError> {
        let is_repeated = new_epoch && self.was_ended_by(producer);
        if !is_repeated {
            self.accept(producer)?;
        }
        match self.status {
            Status::Ongoing if !is_repeated => {}
            Status::Prepare(_) if new_epoch && !is_repeated => {
                return Err(ResponseError::ConcurrentTransactions);
            }
            Status::Prepare(decided) if decided == decision => {
                return Err(ResponseError::ConcurrentTransactions);
            }
            Status::Complete(decided) if decided == decision && (is_repeated || !new_epoch) => {
                return Ok(End::Already);
            }
            // A producer that has nothing written may still want a clean start.
            Status::Empty | Status::Complete(_)
                if new_epoch && !is_repeated && decision == Decision::Abort => {}
            _ => return Err(ResponseError::InvalidTxnState),
        }
        let mut next = self.decide(decision, now);
        next.epoch_per_transaction = new_epoch;
        if new_epoch {
            if self.is_epoch_spent() {
                let id = fresh.ok_or(ResponseError::CoordinatorLoadInProgress)?;
                next.successor = Some(Producer { id, epoch: ProducerEpoch(0) });
            }
            next.producer.epoch.0 = next.producer.epoch.0.saturating_add(1);
        }
        Ok(End::Decide(next))
    }

    /// Whether `producer` is who the last transaction was, before its end has brought a new epoch.
    fn was_ended_by(&self, producer: Producer) -> bool {
        let next_epoch = producer.epoch.0.checked_add(1) == Some(self.producer.epoch.0);
        let in_next_epoch = producer.id == self.producer.id && next_epoch;
        let under_next_id = Some(producer.id) == self.former_id && self.producer.epoch.0 == 0;
        in_next_epoch || under_next_id
    }

    fn decide(&self, decision: Decision, now: Millis) -> Self {
        Self { status: Status::Prepare(decision), updated_at: now, ..self.clone() }
    }

    /// All partitions have the marker.
    pub(super) fn complete(&self, decision: Decision, now: Millis) -> Self {
        let mut next =
            Self { status: Status::Complete(decision), updated_at: now, started_at: None, ..self.clone() };
        next.partitions.clear();
        if let Some(successor) = next.successor.take() {
            next.former_id = Some(next.producer.id);
            next.producer = successor;
        }
        next
    }

    /// The producer id and epoch of the next transaction.
    pub(super) fn next_producer(&self) -> Producer {
        self.successor.unwrap_or(self.producer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRESH: ProducerId = ProducerId(8);

    fn open(epoch: i16) -> (Transaction, Producer) {
        let mut transaction = Transaction::new(ProducerId(7), 0);
        transaction.producer.epoch = ProducerEpoch(epoch);
        let producer = transaction.producer;
        let partitions = [TopicPartition::new("t", 0)].into();
        (transaction.add(producer, &partitions, 1).unwrap().unwrap(), producer)
    }

    fn decided(end: Result<End, ResponseError>) -> Transaction {
        match end {
            Ok(End::Decide(next)) => next,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn who_missed_the_answer_to_its_end_gets_it_again() {
        let (transaction, producer) = open(3);
        let commit = |known: &Transaction| known.end(producer, Decision::Commit, true, None, 2);
        let prepared = decided(commit(&transaction));
        assert_eq!(prepared.next_producer(), Producer { epoch: ProducerEpoch(4), ..producer });
        assert_eq!(commit(&prepared), Err(ResponseError::ConcurrentTransactions));
        let complete = prepared.complete(Decision::Commit, 3);
        assert_eq!(commit(&complete), Ok(End::Already));
        assert_eq!(complete.next_producer(), prepared.next_producer());
        let changed_its_mind = complete.end(producer, Decision::Abort, true, None, 4);
        assert_eq!(changed_its_mind, Err(ResponseError::InvalidTxnState));
    }

    #[test]
    fn a_producer_without_epochs_left_becomes_another() {
        let (transaction, producer) = open(i16::MAX - 1);
        let prepared = decided(transaction.end(producer, Decision::Commit, true, Some(FRESH), 2));
        let next = Producer { id: FRESH, epoch: ProducerEpoch(0) };
        assert_eq!((prepared.producer.id, prepared.next_producer()), (producer.id, next));
        let complete = prepared.complete(Decision::Commit, 3);
        assert_eq!(complete.producer, next);
        assert_eq!(complete.end(producer, Decision::Commit, true, None, 4), Ok(End::Already));
        let restarted = complete.init(Some(producer), 1_000, ProducerId(9), 5).unwrap();
        assert_eq!(restarted.producer, next, "it repeats itself");
    }

    #[test]
    fn a_restart_fences_whoever_was_before() {
        let (transaction, producer) = open(3);
        let aborting = transaction.init(None, 1_000, FRESH, 2).unwrap();
        assert_eq!(aborting.status, Status::Prepare(Decision::Abort));
        let next = aborting.complete(Decision::Abort, 3).init(None, 1_000, FRESH, 4).unwrap();
        assert_eq!(next.producer.epoch, ProducerEpoch(5));
        assert_eq!(next.accept(producer), Err(ResponseError::ProducerFenced));
    }
}
