//! Simulates stream threads that join, lag, lose responses, crash and leave, while appends fail and the coordinator
//! fails over. Checks that a task is never active on two threads, that no process holds two copies of a task, and
//! that every active and standby task is eventually running.

use std::collections::BTreeSet;

use coordinator::group::StreamsHeartbeatResult;
use coordinator::journal::{AppendError, CoordinatorShard, Millis};
use kafka_protocol::ResponseError;
use proptest::prelude::*;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;
use wire::messages::streams::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TaskIds};

use super::harness::{GROUP, Harness};
use super::streams::{beat, counting, join};

const THREADS: usize = 4;

/// How long a stream thread keeps its tasks without a response. Equals the rebalance timeout, which is shorter
/// than the session timeout.
const TIMEOUT_MS: Millis = 30_000;

#[derive(Clone, Debug)]
enum Event {
    Step(usize),
    LoseResponse(usize),
    Crash(usize),
    Leave(usize),
    Append(bool),
    Wait(Millis),
    Failover,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        24 => (0..THREADS).prop_map(Event::Step),
        1 => (0..THREADS).prop_map(Event::LoseResponse),
        1 => (0..THREADS).prop_map(Event::Crash),
        1 => (0..THREADS).prop_map(Event::Leave),
        12 => prop::bool::weighted(0.9).prop_map(Event::Append),
        4 => (1..4_000i64).prop_map(Event::Wait),
        1 => Just(Event::Failover),
    ]
}

#[derive(Debug, Default)]
struct Thread {
    incarnations: usize,
    epoch: i32,
    active: Vec<TaskIds>,
    standby: Vec<TaskIds>,
    /// The time of the last request, and of the last one that got a response.
    sent_at: Millis,
    confirmed_at: Millis,
    /// Whether the next heartbeat must be a full request, as after a failure.
    is_unsure: bool,
    pending: Option<Receiver<StreamsHeartbeatResult>>,
}

impl Thread {
    fn restart(&mut self) {
        *self = Self { incarnations: self.incarnations + 1, ..Self::default() };
    }

    fn request(&self, at: usize) -> StreamsGroupHeartbeatRequest {
        let member_id = format!("{at}-{}", self.incarnations);
        if self.epoch == 0 {
            // The first two threads share a process.
            return StreamsGroupHeartbeatRequest {
                process_id: Some(at.max(1).to_string().into()),
                ..join(&member_id, counting())
            };
        }
        StreamsGroupHeartbeatRequest {
            active_tasks: Some(self.active.clone()),
            standby_tasks: Some(self.standby.clone()),
            warmup_tasks: Some(Vec::new()),
            rebalance_timeout_ms: if self.is_unsure { 30_000 } else { -1 },
            ..beat(&member_id, self.epoch)
        }
    }

    fn step(&mut self, at: usize, harness: &mut Harness) {
        match self.pending.as_mut().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return,
            Some(Err(TryRecvError::Closed)) => self.is_unsure = true,
            Some(Ok(result)) => self.handle(result.response),
            None => {
                self.sent_at = harness.now;
                self.pending = Some(harness.send_streams(self.request(at)));
                return;
            }
        }
        self.pending = None;
    }

    fn handle(&mut self, response: StreamsGroupHeartbeatResponse) {
        self.is_unsure = response.error_code != 0;
        if response.error_code == 0 {
            (self.epoch, self.confirmed_at) = (response.member_epoch, self.sent_at);
            if let Some(tasks) = response.active_tasks.zip(response.standby_tasks) {
                (self.active, self.standby) = tasks;
            }
        } else if response.error_code != ResponseError::CoordinatorNotAvailable.code() {
            let fenced =
                [ResponseError::FencedMemberEpoch, ResponseError::UnknownMemberId].map(|error| error.code());
            assert!(fenced.contains(&response.error_code), "{response:?}");
            (self.epoch, self.active, self.standby) = (0, Vec::new(), Vec::new());
        }
    }
}

fn tasks(list: &[TaskIds]) -> impl Iterator<Item = (&str, i32)> {
    list.iter()
        .flat_map(|ids| ids.partitions.iter().map(|partition| (ids.subtopology_id.as_str(), *partition)))
}

fn apply(event: Event, threads: &mut [Thread], harness: &mut Harness) {
    match event {
        Event::Step(at) => threads[at].step(at, harness),
        Event::LoseResponse(at) => threads[at].is_unsure |= threads[at].pending.take().is_some(),
        Event::Crash(at) => threads[at].restart(),
        Event::Leave(at) => {
            harness.send_streams(beat(&threads[at].request(at).member_id, -1));
            threads[at].restart();
        }
        Event::Append(accepted) => {
            let outcome = if accepted { Ok(()) } else { Err(AppendError::Unavailable) };
            harness.log.append(&mut harness.groups, outcome, harness.now);
        }
        Event::Wait(time_ms) => {
            harness.now += time_ms;
            harness.groups.tick(harness.now);
        }
        Event::Failover => harness.reload(),
    }
    threads
        .iter_mut()
        .filter(|thread| thread.epoch > 0 && harness.now - thread.confirmed_at >= TIMEOUT_MS)
        .for_each(Thread::restart);
    let (mut running, mut hosted) = (BTreeSet::new(), BTreeSet::new());
    for (at, thread) in threads.iter().enumerate() {
        assert!(tasks(&thread.active).all(|task| running.insert(task)), "a task runs twice: {threads:#?}");
        let mut all = tasks(&thread.active).chain(tasks(&thread.standby));
        assert!(all.all(|task| hosted.insert((at.max(1), task))), "a process has a task twice: {threads:#?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn every_task_has_one_owner(events in prop::collection::vec(event(), 0..250)) {
        let mut harness = Harness::new(&[("in", 3), ("shuffle", 3), ("changelog", 3)]);
        harness.configure(|settings| {
            (settings.streams.standby_replicas, settings.streams.assignment_interval_ms) = (1, 1_000);
            settings.streams.initial_rebalance_delay_ms = 3_000;
        });
        let mut threads: [Thread; THREADS] = Default::default();
        let round = || (0..THREADS).map(Event::Step).chain([Event::Append(true), Event::Append(true), Event::Wait(2_000)]);
        for event in events.into_iter().chain((0..50).flat_map(|_| round())) {
            apply(event, &mut threads, &mut harness);
        }
        let count = |list: fn(&Thread) -> &[TaskIds]| threads.iter().map(|thread| tasks(list(thread)).count()).sum::<usize>();
        prop_assert_eq!((count(|thread| &thread.active), count(|thread| &thread.standby)), (6, 3));
        let describe = |harness: &Harness| harness.groups.describe_streams_group(&GROUP.into(), false).unwrap();
        let before = describe(&harness);
        prop_assert_eq!(before.group_state.as_str(), "Stable");
        harness.reload();
        let after = describe(&harness);
        prop_assert_eq!((after.group_epoch, after.members), (before.group_epoch, before.members));
    }
}
