//! Requests that arrive while their transactional id is busy.

use std::sync::Arc;

use coordinator::journal::{AppendError, CoordinatorShard as _, Millis, Producer, Reply};
use coordinator::transaction::{Answer, Decision, EndRequest, Init, Sender, Status, Transactions};
use kafka_protocol::ResponseError::{ConcurrentTransactions, NotCoordinator, ProducerFenced};
use tokio::sync::oneshot::Receiver;
use wire::ids::{ProducerEpoch, ProducerId, TopicPartition};

use crate::log::Log;

const FIRST: Producer = Producer { id: ProducerId(1), epoch: ProducerEpoch(0) };
const SECOND: Producer = Producer { epoch: ProducerEpoch(1), ..FIRST };

struct Coordinator {
    transactions: Transactions,
    log: Log,
    now: Millis,
}

impl Coordinator {
    fn with_open_transaction() -> Self {
        let mut this = Self { transactions: Transactions::new(Arc::default()), log: Log::default(), now: 0 };
        this.init();
        this.commit_writes();
        this.add(FIRST, 0, Sender::Producer);
        this.commit_writes();
        this
    }

    /// A coordinator that has answered EndTxn, and has not written the markers yet.
    fn ending(decision: Decision, new_epoch: bool) -> Self {
        let mut this = Self::with_open_transaction();
        let mut ended = this.end(decision, new_epoch);
        this.commit_writes();
        assert!(ended.try_recv().unwrap().is_ok());
        this
    }

    fn init(&mut self) -> Receiver<Answer> {
        let (reply, answer) = Reply::channel();
        let init =
            Init { transactional_id: "id".into(), timeout_ms: 60_000, expected: None, fresh: FIRST.id };
        self.transactions.init(init, reply, self.now);
        answer
    }

    fn add(&mut self, producer: Producer, partition: i32, sender: Sender) -> Receiver<Answer> {
        let (reply, answer) = Reply::channel();
        let partitions = [TopicPartition::new("t", partition)].into();
        self.transactions.add_partitions(&"id".into(), producer, partitions, sender, reply, self.now);
        answer
    }

    fn end(&mut self, decision: Decision, new_epoch: bool) -> Receiver<Answer> {
        let (reply, answer) = Reply::channel();
        let end =
            EndRequest { transactional_id: "id".into(), producer: FIRST, decision, new_epoch, fresh: None };
        self.transactions.end(end, reply, self.now);
        answer
    }

    fn commit_writes(&mut self) {
        self.log.append_up_to(&mut self.transactions, usize::MAX, self.now);
    }

    fn write_markers(&mut self) {
        for ending in self.transactions.take_endings() {
            self.transactions.marked(&ending, self.now);
        }
    }
}

#[test]
fn requests_after_end_txn_are_answered_in_order_once_the_transaction_is_complete() {
    for decision in [Decision::Commit, Decision::Abort] {
        for (new_epoch, next) in [(false, FIRST), (true, SECOND)] {
            let mut coordinator = Coordinator::ending(decision, new_epoch);
            let repeated = coordinator.end(decision, new_epoch);
            let before_markers = coordinator.add(next, 1, Sender::Producer);
            coordinator.write_markers();
            let after_markers = coordinator.add(next, 2, Sender::Leader);
            let mut answers = [repeated, before_markers, after_markers];
            assert!(answers.iter().all(Receiver::is_empty));

            coordinator.commit_writes();
            assert_eq!(answers.each_mut().map(|answer| answer.try_recv().unwrap()), [Ok(next); 3]);
            let open = coordinator.transactions.get(&"id".into()).unwrap();
            assert_eq!(open.status, Status::Ongoing);
            assert_eq!(open.partitions, [1, 2].map(|index| TopicPartition::new("t", index)).into());
        }
    }
}

#[test]
fn a_new_producer_waits_for_the_markers_and_fences_the_requests_behind_it() {
    let mut coordinator = Coordinator::ending(Decision::Commit, false);
    let mut started = coordinator.init();
    let mut zombie = coordinator.add(FIRST, 0, Sender::Producer);
    coordinator.write_markers();
    coordinator.commit_writes();
    assert_eq!((started.try_recv().unwrap(), zombie.try_recv().unwrap()), (Ok(SECOND), Err(ProducerFenced)));
}

#[test]
fn leaders_that_add_partitions_at_the_same_time_all_succeed() {
    let mut coordinator = Coordinator::with_open_transaction();
    let answers = [1, 2, 3].map(|partition| coordinator.add(FIRST, partition, Sender::Leader));
    coordinator.commit_writes();
    assert_eq!(answers.map(|mut answer| answer.try_recv().unwrap()), [Ok(FIRST); 3]);
}

#[test]
fn a_stuck_transaction_holds_a_limited_number_of_requests_for_a_limited_time() {
    let mut coordinator = Coordinator::ending(Decision::Commit, true);
    let mut answers = Vec::from_iter((0..1000).map(|_| coordinator.add(SECOND, 0, Sender::Leader)));
    assert_eq!(answers.iter().filter(|answer| answer.is_empty()).count(), 256);

    coordinator.now = coordinator.transactions.deadline().unwrap();
    assert_eq!(coordinator.now, 2_000);
    coordinator.transactions.tick(coordinator.now);
    answers.push(coordinator.add(SECOND, 0, Sender::Leader));
    assert!(answers.iter_mut().all(|answer| answer.try_recv().unwrap() == Err(ConcurrentTransactions)));
}

/// The failed EndTxn may be in the log, so the transaction must not be confirmed as open.
#[test]
fn a_failed_write_fails_the_requests_that_wait_for_it() {
    let mut coordinator = Coordinator::with_open_transaction();
    coordinator.end(Decision::Abort, true);
    let mut late = coordinator.add(FIRST, 0, Sender::Leader);
    coordinator.log.append(&mut coordinator.transactions, Err(AppendError::NotLeader), 0);
    assert_eq!(late.try_recv().unwrap(), Err(NotCoordinator));
}
