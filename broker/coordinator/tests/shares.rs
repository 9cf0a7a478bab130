//! A share group reads a partition while members lag and crash, leaders and coordinators move, and appends
//! fail. No record may be held by two members or redelivered after it was accepted, and each must be
//! acknowledged or reach the delivery count limit.

use std::collections::BTreeMap;

use coordinator::journal::{AppendError, Millis, Reply};
use coordinator::share::{
    AcknowledgeType, Acknowledgement, AcquireSize, Acquired, Deliveries, DeliveryLimits, ShareStates,
    StateWrite,
};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use proptest::prelude::*;
use tokio::sync::oneshot::Receiver;
use wire::ids::{LeaderEpoch, Offset, TopicId};
use wire::records::share_state::SharePartitionKey;

use crate::log::Log;

const LIMITS: DeliveryLimits = DeliveryLimits { deliveries_max: 3, in_flight_max: 20, lock_ms: 1_000 };
const STATE_EPOCH: i32 = 1;

#[derive(Clone, Debug)]
enum Event {
    /// Appends a batch: its record count, and the size of the compaction gap before it.
    Produce(i64, i64),
    Fetch(usize, i64, bool),
    /// A member acknowledges its oldest acquired range.
    Acknowledge(usize, AcknowledgeType),
    Crash(usize),
    Leave(usize),
    Wait(Millis),
    Write(bool),
    /// Another broker leads the partition.
    ChangeLeader,
    /// The share coordinator fails over.
    Failover,
    /// The oldest records are deleted.
    Trim(i64),
}

fn event() -> impl Strategy<Value = Event> {
    let member = 0..3usize;
    let verdict = prop_oneof![
        4 => Just(AcknowledgeType::Accept),
        1 => Just(AcknowledgeType::Release),
        1 => Just(AcknowledgeType::Reject),
        1 => Just(AcknowledgeType::Renew),
    ];
    prop_oneof![
        4 => (1..6i64, 0..2i64).prop_map(|(count, gap)| Event::Produce(count, gap)),
        6 => (member.clone(), 1..9i64, any::<bool>())
            .prop_map(|(member, max, strict)| Event::Fetch(member, max, strict)),
        9 => (member.clone(), verdict).prop_map(|(member, verdict)| Event::Acknowledge(member, verdict)),
        1 => member.clone().prop_map(Event::Crash),
        1 => member.prop_map(Event::Leave),
        2 => (1..900i64).prop_map(Event::Wait),
        6 => prop::bool::weighted(0.8).prop_map(Event::Write),
        1 => Just(Event::ChangeLeader),
        1 => Just(Event::Failover),
        1 => (1..5i64).prop_map(Event::Trim),
    ]
}

/// The model's state of one record.
#[derive(Clone, Debug, Default)]
struct RecordModel {
    deliveries: usize,
    /// An Accept or Reject of the record has succeeded.
    is_final: bool,
    /// Whether the model allows the record never to be delivered again, because it was deleted or its acknowledgement
    /// has an unknown outcome.
    may_be_final: bool,
}

#[derive(Debug)]
struct PendingAck {
    given: Acknowledgement,
    response: Receiver<Result<(), ResponseError>>,
}

struct World {
    now: Millis,
    /// The first and last offset of each batch in the log.
    batches: Vec<(i64, i64)>,
    start: i64,
    models: BTreeMap<i64, RecordModel>,
    epoch: LeaderEpoch,
    deliveries: Deliveries,
    states: ShareStates,
    log: Log,
    /// Each member's acquired records and their lock deadlines.
    held: [Vec<(Acquired, Millis)>; 3],
    pending: Vec<PendingAck>,
}

fn key() -> SharePartitionKey {
    SharePartitionKey { group_id: "group".into(), topic_id: TopicId::default(), partition: 0 }
}

fn name(member: usize) -> StrBytes {
    format!("member-{member}").into()
}

impl World {
    fn new() -> Self {
        let (mut states, mut log, now) = (ShareStates::default(), Log::default(), 1_000);
        let (reply, mut response) = Reply::channel();
        states.initialize(key(), STATE_EPOCH, Offset(-1), reply, now);
        log.append(&mut states, Ok(()), now);
        response.try_recv().expect("an answer").expect("nothing is in the way");
        let epoch = LeaderEpoch(0);
        let deliveries = lead(&mut states, &mut log, epoch, now);
        let (batches, models, held, pending) = (Vec::new(), BTreeMap::new(), Default::default(), Vec::new());
        Self { now, batches, start: 0, models, epoch, deliveries, states, log, held, pending }
    }

    fn end(&self) -> i64 {
        self.batches.last().map_or(0, |(_, last)| last + 1)
    }

    fn handle(&mut self, event: &Event) {
        match *event {
            Event::Produce(count, gap) => {
                let first = self.end() + gap;
                self.batches.push((first, first + count - 1));
                self.models.extend((first..first + count).map(|at| (at, RecordModel::default())));
            }
            Event::Fetch(member, max, strict) => self.fetch(member, max, strict),
            Event::Acknowledge(member, verdict) => self.acknowledge(member, verdict),
            Event::Crash(member) => self.held[member].clear(),
            Event::Leave(member) => {
                self.held[member].clear();
                self.deliveries.abandon(&name(member));
            }
            Event::Wait(time_ms) => {
                self.now += time_ms;
                self.deliveries.tick(self.now);
            }
            Event::Write(accepted) => self.write(accepted),
            Event::ChangeLeader => self.change_leader(),
            Event::Failover => self.states = self.log.load(ShareStates::default(), self.now),
            Event::Trim(count) => {
                self.start = (self.start + count).min(self.end());
                self.models.range_mut(..self.start).for_each(|(_, model)| model.may_be_final = true);
                self.deliveries.trim(Offset(self.start));
            }
        }
    }

    fn fetch(&mut self, member: usize, records_max: i64, is_limit_strict: bool) {
        let Some(from) = self.deliveries.next().filter(|from| from.0 < self.end()) else { return };
        let found: Vec<_> =
            self.batches.iter().filter(|(_, last)| *last >= from.0).take(3).copied().collect();
        let upto = Offset(found.last().expect("the log goes on").1 + 1);
        let found: Vec<_> = found.iter().map(|(first, last)| (Offset(*first), Offset(*last))).collect();
        let size = AcquireSize { records_max, is_limit_strict, portion: 4 };
        // Forget the records whose locks have expired, so that the member does not acknowledge them later.
        self.held[member].retain(|(_, until)| *until > self.now);
        let acquired = self.deliveries.acquire(&name(member), (from, upto), &found, size, self.now);
        let count: i64 = acquired.iter().map(|got| got.last.0 - got.first.0 + 1).sum();
        assert!(!is_limit_strict || count <= records_max);
        for got in acquired {
            for at in got.first.0..=got.last.0 {
                let model = self.models.get_mut(&at).expect("only records are delivered");
                model.deliveries += 1;
                assert!(!model.is_final, "record {at} comes back");
                assert!(got.deliveries <= LIMITS.deliveries_max);
                let is_held = |(held, until): &(Acquired, Millis)| {
                    *until > self.now && (held.first.0..=held.last.0).contains(&at)
                };
                assert!(!self.held.iter().flatten().any(is_held), "record {at} is with two members");
            }
            self.held[member].push((got, self.now + LIMITS.lock_ms));
        }
    }

    fn acknowledge(&mut self, member: usize, verdict: AcknowledgeType) {
        if self.held[member].is_empty() {
            return;
        }
        let (Acquired { first, last, .. }, until) = self.held[member].remove(0);
        let (reply, response) = Reply::channel();
        let given = Acknowledgement { first, last, verdict };
        self.deliveries.acknowledge(&name(member), &[given], reply, self.now);
        if verdict == AcknowledgeType::Renew && until > self.now {
            let renewed = Acquired { first, last, deliveries: 1 };
            self.held[member].push((renewed, self.now + LIMITS.lock_ms));
        }
        self.pending.push(PendingAck { given, response });
        self.handle_response();
    }

    /// Applies the acknowledgement responses to the model.
    fn handle_response(&mut self) {
        self.pending.retain_mut(|pending| {
            let records = self.models.range_mut(pending.given.first.0..=pending.given.last.0);
            let is_final = matches!(pending.given.verdict, AcknowledgeType::Accept | AcknowledgeType::Reject);
            match pending.response.try_recv() {
                Ok(Ok(())) if is_final => records.for_each(|(_, model)| model.is_final = true),
                Ok(_) => {}
                Err(tokio::sync::oneshot::error::TryRecvError::Empty) => return true,
                Err(_) => records.for_each(|(_, model)| model.may_be_final |= is_final),
            }
            false
        });
    }

    fn write(&mut self, accepted: bool) {
        let outcome = if accepted { Ok(()) } else { Err(AppendError::Unavailable) };
        if let Some(change) = self.deliveries.take_write(self.now) {
            let (reply, mut response) = Reply::channel();
            let write = StateWrite {
                state_epoch: STATE_EPOCH,
                leader_epoch: self.epoch,
                start: change.start,
                batches: change.batches,
            };
            self.states.write(key(), write, reply, self.now);
            self.log.append(&mut self.states, outcome, self.now);
            self.deliveries.written(response.try_recv().expect("an answer"), self.now);
        }
        self.handle_response();
    }

    fn change_leader(&mut self) {
        let former_epoch = self.epoch;
        self.epoch = LeaderEpoch(self.epoch.0 + 1);
        let next = lead(&mut self.states, &mut self.log, self.epoch, self.now);
        // A write from the old leader must be fenced.
        let (reply, mut response) = Reply::channel();
        let late = StateWrite {
            state_epoch: STATE_EPOCH,
            leader_epoch: former_epoch,
            start: Offset(i64::MAX),
            batches: Vec::new(),
        };
        self.states.write(key(), late, reply, self.now);
        assert_eq!(response.try_recv(), Ok(Err(ResponseError::FencedLeaderEpoch)));
        self.deliveries = next;
        self.deliveries.trim(Offset(self.start));
        self.held = Default::default();
        self.handle_response();
    }

    /// One member accepts all remaining records.
    fn settle(&mut self) {
        for _ in 0..400 {
            self.handle(&Event::Wait(LIMITS.lock_ms));
            self.handle(&Event::Fetch(0, 9, false));
            while !self.held[0].is_empty() {
                self.handle(&Event::Acknowledge(0, AcknowledgeType::Accept));
            }
            self.handle(&Event::Write(true));
        }
        assert!(self.pending.is_empty(), "{:?} is never answered", self.pending);
        assert!(self.deliveries.is_idle());
        assert_eq!(self.deliveries.next(), Some(Offset(self.end())));
        for (at, model) in &self.models {
            let was_tried = model.deliveries >= usize::try_from(LIMITS.deliveries_max).expect("a count");
            assert!(model.is_final || model.may_be_final || was_tried, "record {at} is lost: {model:?}");
        }
        let reloaded = self.log.load(ShareStates::default(), self.now);
        assert_eq!(reloaded.get(&key()), self.states.get(&key()));
        assert_eq!(reloaded.get(&key()).map(|state| state.start), Some(Offset(self.end())));
    }
}

/// Loads the persisted state as the leader of `epoch`.
fn lead(states: &mut ShareStates, log: &mut Log, epoch: LeaderEpoch, now: Millis) -> Deliveries {
    let (reply, mut response) = Reply::channel();
    states.read(key(), epoch, reply, now);
    log.append(states, Ok(()), now);
    let state = response.try_recv().expect("an answer").expect("nobody leads in a later epoch");
    let is_new = state.start.0 < 0;
    Deliveries::new(LIMITS, Offset(state.start.0.max(0)), is_new, &state.batches())
}

/// Runs a quarter of the configured number of proptest cases, because each case has hundreds of steps.
fn config() -> ProptestConfig {
    let usual = ProptestConfig::default();
    ProptestConfig { cases: usual.cases / 4, failure_persistence: None, ..usual }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn every_record_is_finished_by_one_member(events in prop::collection::vec(event(), 0..200)) {
        let mut world = World::new();
        events.iter().for_each(|event| world.handle(event));
        world.settle();
    }
}

type Answer = Reply<Result<(), ResponseError>>;

#[test]
fn reinitialization_fences_older_state_epochs() {
    let (mut states, mut log, now) = (ShareStates::default(), Log::default(), 1);
    let mut send = |step: &mut dyn FnMut(&mut ShareStates, Answer)| {
        let (reply, mut response) = Reply::channel();
        step(&mut states, reply);
        log.append(&mut states, Ok(()), now);
        response.try_recv().expect("an answer")
    };
    let write = |state_epoch| StateWrite {
        state_epoch,
        leader_epoch: LeaderEpoch(0),
        start: Offset(9),
        batches: Vec::new(),
    };
    let unknown = Err(ResponseError::InvalidRequest);
    assert_eq!(send(&mut |states, reply| states.write(key(), write(1), reply, now)), unknown);
    assert_eq!(send(&mut |states, reply| states.initialize(key(), 1, Offset(-1), reply, now)), Ok(()));
    assert_eq!(send(&mut |states, reply| states.write(key(), write(1), reply, now)), Ok(()));
    assert_eq!(send(&mut |states, reply| states.initialize(key(), 2, Offset(4), reply, now)), Ok(()));
    let fenced = Err(ResponseError::FencedStateEpoch);
    assert_eq!(send(&mut |states, reply| states.write(key(), write(1), reply, now)), fenced);
    assert_eq!(send(&mut |states, reply| states.initialize(key(), 1, Offset(0), reply, now)), fenced);
    assert_eq!(send(&mut |states, reply| states.delete(key(), reply, now)), Ok(()));
    assert_eq!(send(&mut |states, reply| states.initialize(key(), 1, Offset(0), reply, now)), Ok(()));
    assert_eq!(states.get(&key()).map(|state| state.start), Some(Offset(0)));
}
