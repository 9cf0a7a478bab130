//! Producers of both transaction versions write, end, stall, lose responses and fence each other while
//! appends fail. Each transaction must be atomic, and have the outcome that its producer was given.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::journal::{AppendError, CoordinatorShard, Millis, Producer, Reply};
use coordinator::transaction::{Answer, Decision, EndRequest, Ending, Init, Status, Transactions};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use proptest::prelude::*;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;
use wire::ids::{ProducerEpoch, ProducerId, TopicPartition};

use crate::log::Log;

const TIMEOUT_MS: i32 = 20_000;

/// Identifies a transaction. A simulated record is just the number of the transaction that wrote it.
type TransactionNumber = usize;

/// A partition's leader, which tracks producer epochs and open transactions.
#[derive(Debug, Default)]
struct Partition {
    epochs: BTreeMap<ProducerId, ProducerEpoch>,
    open: BTreeMap<ProducerId, Vec<TransactionNumber>>,
    ended: Vec<(TransactionNumber, Decision)>,
}

impl Partition {
    fn write(&mut self, producer: Producer, transaction: TransactionNumber) -> bool {
        let epoch = self.epochs.entry(producer.id).or_insert(producer.epoch);
        let accepted = *epoch <= producer.epoch;
        if accepted {
            *epoch = producer.epoch;
            self.open.entry(producer.id).or_default().push(transaction);
        }
        accepted
    }

    fn end(&mut self, ending: &Ending) {
        let epoch = self.epochs.entry(ending.producer.id).or_insert(ending.producer.epoch);
        if *epoch <= ending.producer.epoch {
            *epoch = ending.producer.epoch;
            let records = self.open.remove(&ending.producer.id).unwrap_or_default();
            self.ended.extend(records.into_iter().map(|transaction| (transaction, ending.decision)));
        }
    }
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Init,
    Initialising(Receiver<Answer>),
    Ready,
    Adding(usize, Receiver<Answer>),
    End(Decision),
    Ending(Decision, Receiver<Answer>),
    /// Fenced by another instance or by a timeout.
    Fenced,
}

struct Client {
    id: StrBytes,
    new_epochs: bool,
    producer: Option<Producer>,
    transaction: Option<TransactionNumber>,
    phase: Phase,
}

struct World {
    now: Millis,
    transactions: Transactions,
    log: Log,
    clients: Vec<Client>,
    partitions: Vec<Partition>,
    endings: Vec<Ending>,
    /// The outcome that each transaction's producer received, if any.
    outcomes: Vec<Option<Decision>>,
    next_id: i64,
}

fn partition(at: usize) -> TopicPartition {
    TopicPartition::new("t", i32::try_from(at).expect("a partition"))
}

impl World {
    fn new() -> Self {
        // The first two clients share a transactional id, like two instances of one application.
        let client = |at: usize| Client {
            id: format!("id-{}", at / 2).into(),
            new_epochs: at / 2 == 0,
            producer: None,
            transaction: None,
            phase: Phase::Init,
        };
        Self {
            now: 1_800_000_000_000,
            transactions: Transactions::new(Arc::default()),
            log: Log::default(),
            clients: (0..4).map(client).collect(),
            partitions: (0..3).map(|_| Partition::default()).collect(),
            endings: Vec::new(),
            outcomes: Vec::new(),
            next_id: 0,
        }
    }

    fn fresh_id(&mut self) -> ProducerId {
        self.next_id += 1;
        ProducerId(self.next_id)
    }

    fn step(&mut self, at: usize, choice: usize) {
        let phase = std::mem::take(&mut self.clients[at].phase);
        let phase = match phase {
            Phase::Init => self.init(at),
            Phase::Initialising(mut response) => match response.try_recv() {
                Ok(Ok(producer)) => {
                    (self.clients[at].producer, self.clients[at].transaction) = (Some(producer), None);
                    Phase::Ready
                }
                Ok(Err(_)) | Err(TryRecvError::Closed) => Phase::Init,
                Err(TryRecvError::Empty) => Phase::Initialising(response),
            },
            Phase::Ready if choice < self.partitions.len() => self.add(at, choice),
            Phase::Ready if self.clients[at].transaction.is_none() => Phase::Ready,
            Phase::Ready => {
                Phase::End(if choice.is_multiple_of(2) { Decision::Commit } else { Decision::Abort })
            }
            Phase::Adding(partition, mut response) => match response.try_recv() {
                Ok(Ok(producer)) => self.write(at, partition, producer),
                Ok(Err(error)) => after(error, Phase::Ready),
                Err(TryRecvError::Closed) => Phase::Ready,
                Err(TryRecvError::Empty) => Phase::Adding(partition, response),
            },
            Phase::End(decision) => self.end(at, decision),
            Phase::Ending(decision, mut response) => match response.try_recv() {
                Ok(Ok(producer)) => {
                    let transaction = self.clients[at].transaction.take().expect("a transaction");
                    self.outcomes[transaction] = Some(decision);
                    self.clients[at].producer = Some(producer);
                    Phase::Ready
                }
                Ok(Err(error)) => after(error, Phase::End(decision)),
                Err(TryRecvError::Closed) => Phase::End(decision),
                Err(TryRecvError::Empty) => Phase::Ending(decision, response),
            },
            Phase::Fenced => Phase::Fenced,
        };
        self.clients[at].phase = phase;
    }

    fn init(&mut self, at: usize) -> Phase {
        let (reply, response) = Reply::channel();
        let (transactional_id, fresh) = (self.clients[at].id.clone(), self.fresh_id());
        let init = Init { transactional_id, timeout_ms: TIMEOUT_MS, expected: None, fresh };
        self.transactions.init(init, reply, self.now);
        Phase::Initialising(response)
    }

    fn add(&mut self, at: usize, to: usize) -> Phase {
        let client = &mut self.clients[at];
        client.transaction.get_or_insert_with(|| {
            self.outcomes.push(None);
            self.outcomes.len() - 1
        });
        let (reply, response) = Reply::channel();
        let producer = client.producer.expect("an initialised producer");
        self.transactions.add_partitions(&client.id, producer, &[partition(to)].into(), reply, self.now);
        Phase::Adding(to, response)
    }

    /// Simulates a Produce to partition `to`. The leader first verifies that the transaction is still open, since
    /// it may have ended after AddPartitionsToTxn.
    fn write(&mut self, at: usize, to: usize, producer: Producer) -> Phase {
        let client = &self.clients[at];
        let verified = self.transactions.verify(&client.id, producer, &partition(to));
        let transaction = client.transaction.expect("a transaction");
        match verified {
            Ok(()) if self.partitions[to].write(producer, transaction) => Phase::Ready,
            Ok(()) => Phase::Fenced,
            Err(error) => after(error, Phase::End(Decision::Abort)),
        }
    }

    fn end(&mut self, at: usize, decision: Decision) -> Phase {
        let (reply, response) = Reply::channel();
        let fresh = self.transactions.needs_producer_id(&self.clients[at].id).then(|| self.fresh_id());
        let client = &self.clients[at];
        let request = EndRequest {
            transactional_id: client.id.clone(),
            producer: client.producer.expect("an initialised producer"),
            decision,
            new_epoch: client.new_epochs,
            fresh,
        };
        self.transactions.end(request, reply, self.now);
        Phase::Ending(decision, response)
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Step(at, choice) => self.step(at, choice),
            Event::Restart(at) => {
                self.clients[at].phase = Phase::Init;
                self.clients[at].transaction = None;
            }
            Event::LoseResponse(at) => {
                let client = &mut self.clients[at];
                client.phase = match std::mem::take(&mut client.phase) {
                    Phase::Initialising(_) => Phase::Init,
                    Phase::Adding(..) => Phase::Ready,
                    Phase::Ending(decision, _) => Phase::End(decision),
                    phase => phase,
                };
            }
            Event::Append(accepted) => {
                let outcome = if accepted { Ok(()) } else { Err(AppendError::Unavailable) };
                self.log.append(&mut self.transactions, outcome, self.now);
            }
            Event::Mark => self.mark(),
            Event::Wait(time_ms) => {
                self.now += time_ms;
                self.transactions.tick(self.now);
            }
            Event::Failover(skew_ms) => {
                self.now += skew_ms;
                self.transactions = self.log.load(Transactions::new(Arc::default()), self.now);
                self.endings.clear();
            }
        }
    }

    fn mark(&mut self) {
        self.endings.extend(self.transactions.take_endings());
        for ending in self.endings.drain(..) {
            for at in &ending.partitions {
                self.partitions[usize::try_from(at.partition).expect("a partition")].end(&ending);
            }
            self.transactions.marked(&ending, self.now);
        }
    }

    fn settle(&mut self) {
        // Let the remaining open transactions time out and be aborted.
        for _ in 0..10 {
            self.handle(Event::Wait(TIMEOUT_MS.into()));
            self.handle(Event::Append(true));
            self.handle(Event::Mark);
            self.handle(Event::Append(true));
        }
    }

    fn check(&self) {
        for (id, transaction) in self.transactions.iter() {
            assert!(
                matches!(transaction.status, Status::Empty | Status::Complete(_)),
                "{id}: {transaction:?}"
            );
        }
        let mut ends = BTreeMap::new();
        for partition in &self.partitions {
            assert!(partition.open.is_empty(), "a transaction hangs: {partition:?}");
            for (transaction, decision) in &partition.ended {
                let first = *ends.entry(*transaction).or_insert(*decision);
                assert_eq!(first, *decision, "transaction {transaction} is torn");
            }
        }
        for (transaction, decision) in ends {
            let told = self.outcomes[transaction];
            assert!(
                told.is_none_or(|told| told == decision),
                "{transaction}: told {told:?}, was {decision:?}"
            );
        }
    }
}

fn after(error: ResponseError, otherwise: Phase) -> Phase {
    match error {
        ResponseError::ProducerFenced
        | ResponseError::InvalidProducerIdMapping
        | ResponseError::InvalidTxnState
        | ResponseError::TransactionAbortable => Phase::Fenced,
        // Treat `CONCURRENT_TRANSACTIONS` as retriable, as real clients do, even though `is_retriable` returns
        // `false` for it.
        ResponseError::ConcurrentTransactions => otherwise,
        error if error.is_retriable() => otherwise,
        error => panic!("unexpected: {error}"),
    }
}

#[derive(Clone, Debug)]
enum Event {
    Step(usize, usize),
    Restart(usize),
    LoseResponse(usize),
    Append(bool),
    Mark,
    Wait(Millis),
    /// The coordinator fails over to a broker whose clock differs by the given number of milliseconds.
    Failover(Millis),
}

fn event() -> impl Strategy<Value = Event> {
    let client = 0..4usize;
    prop_oneof![
        30 => (client.clone(), 0..6usize).prop_map(|(at, choice)| Event::Step(at, choice)),
        1 => client.clone().prop_map(Event::Restart),
        2 => client.prop_map(Event::LoseResponse),
        20 => prop::bool::weighted(0.9).prop_map(Event::Append),
        8 => Just(Event::Mark),
        2 => (1..8_000i64).prop_map(Event::Wait),
        2 => prop::sample::select(&[0, 0, -3_600_000, 3_600_000]).prop_map(Event::Failover),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn transactions_are_atomic_and_end_as_reported(events in prop::collection::vec(event(), 0..300)) {
        let mut world = World::new();
        events.into_iter().for_each(|event| world.handle(event));
        world.settle();
        world.check();
    }
}
