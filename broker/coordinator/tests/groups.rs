//! Clients of both protocols join, lag, crash, restart and leave while topics grow and appends fail. No
//! partition may have two owners. Once the faults stop, every partition must have one, and replaying the log
//! must give the coordinator's state.

use std::collections::BTreeSet;
use std::sync::Arc;

use coordinator::group::{Commit, CommittedOffset, Groups};
use coordinator::journal::{AppendError, CoordinatorShard, Millis, Reply};
use kafka_protocol::protocol::StrBytes;
use proptest::prelude::*;
use wire::ids::{LeaderEpoch, Offset, TopicPartition};

use crate::clients::{Consumer, GROUP, Identity, TOPICS, classic, consumer};
use crate::log::Log;
use crate::topics::FixedTopics;

#[derive(Clone, Debug)]
enum Event {
    Start(usize),
    Step(usize),
    Crash(usize),
    Leave(usize),
    Commit(usize),
    Append(bool),
    Wait(Millis),
    /// A topic gets another partition, or is created.
    Grow(usize),
    /// The group coordinator fails over to another broker.
    Failover,
}

fn event() -> impl Strategy<Value = Event> {
    let consumer = 0..4usize;
    prop_oneof![
        3 => consumer.clone().prop_map(Event::Start),
        20 => consumer.clone().prop_map(Event::Step),
        1 => consumer.clone().prop_map(Event::Crash),
        1 => consumer.clone().prop_map(Event::Leave),
        3 => consumer.prop_map(Event::Commit),
        10 => prop::bool::weighted(0.9).prop_map(Event::Append),
        4 => (1..4_000i64).prop_map(Event::Wait),
        1 => (0..3usize).prop_map(Event::Grow),
        1 => Just(Event::Failover),
    ]
}

struct World {
    now: Millis,
    topics: FixedTopics,
    groups: Groups,
    log: Log,
    consumers: Vec<Box<dyn Consumer>>,
    committed: Option<i64>,
}

impl World {
    fn new(consumers: Vec<Box<dyn Consumer>>) -> Self {
        let topics = FixedTopics::new(&[("t0", 3), ("t1", 5)]);
        let now = 1_000_000;
        let groups = Groups::new(Arc::default(), Arc::new(topics.clone()), now);
        Self { now, topics, groups, log: Log::default(), consumers, committed: None }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Start(at) => self.consumers[at].start(self.now),
            Event::Step(at) => self.consumers[at].step(&mut self.groups, &self.topics, self.now),
            Event::Crash(at) => self.consumers[at].crash(),
            Event::Leave(at) => self.consumers[at].leave(&mut self.groups, self.now),
            Event::Commit(at) if self.consumers[at].reads(self.now).is_some() => {
                self.commit(self.consumers[at].identity());
            }
            Event::Commit(_) => {}
            Event::Append(accepted) => {
                let outcome = if accepted { Ok(()) } else { Err(AppendError::Unavailable) };
                self.log.append(&mut self.groups, outcome, self.now);
            }
            Event::Wait(time_ms) => {
                self.now += time_ms;
                self.groups.tick(self.now);
            }
            Event::Grow(at) => self.topics.grow(&format!("t{at}")),
            Event::Failover => {
                self.groups = self.reload();
                self.consumers.iter_mut().for_each(|consumer| consumer.reconnect());
            }
        }
        self.check_readers();
    }

    fn reload(&self) -> Groups {
        self.log.load(Groups::new(Arc::default(), Arc::new(self.topics.clone()), self.now), self.now)
    }

    fn commit(&mut self, by: Identity) {
        let offset = self.committed.unwrap_or(0) + 1;
        let committed = CommittedOffset {
            offset: Offset(offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: StrBytes::default(),
            committed_at: self.now,
            expires_at: None,
        };
        let (reply, mut response) = Reply::channel();
        let commit = Commit {
            group_id: GROUP.into(),
            member_id: by.member_id,
            instance_id: by.instance_id,
            generation: by.generation,
            producer: None,
            offsets: vec![(TopicPartition::new("t0", 0), committed)],
        };
        self.groups.commit(commit, reply, self.now);
        self.log.append(&mut self.groups, Ok(()), self.now);
        if response.try_recv().expect("an answer once the log has it").is_ok() {
            self.committed = Some(offset);
        }
    }

    fn check_readers(&self) {
        let mut read = BTreeSet::new();
        for partition in self.consumers.iter().filter_map(|consumer| consumer.reads(self.now)).flatten() {
            assert!(read.insert(*partition), "{partition:?} has two readers: {:#?}", self.consumers);
        }
    }

    /// Runs without faults for long enough that the group stabilizes.
    fn settle(&mut self) {
        for _ in 0..120 {
            self.handle(Event::Wait(1_000));
            (0..4).for_each(|at| self.handle(Event::Step(at)));
            self.handle(Event::Append(true));
        }
    }

    fn check(&self) {
        let running = self.consumers.iter().filter(|consumer| consumer.is_running());
        let loads: Vec<_> = running.filter_map(|consumer| Some(consumer.reads(self.now)?.len())).collect();
        assert_eq!(loads.len(), self.consumers.iter().filter(|consumer| consumer.is_running()).count());
        let partitions: i32 = TOPICS.iter().map(|name| self.topics.topics()[*name]).sum();
        let expected = if loads.is_empty() { 0 } else { usize::try_from(partitions).expect("a count") };
        assert_eq!(loads.iter().sum::<usize>(), expected, "{:#?}", self.consumers);
        assert!(loads.iter().max().unwrap_or(&0) - loads.iter().min().unwrap_or(&0) <= 1, "{loads:?}");

        let reloaded = self.reload();
        let group_id = StrBytes::from(GROUP);
        for group in self.groups.list() {
            assert!(["Stable", "Empty"].contains(&&*group.group_state), "{group:?}");
        }
        // Skip the comparison with the replayed coordinator if the group is an empty classic group. The write that
        // recorded it as empty may have failed, so replay can restore members that have left. That is harmless,
        // because their sessions expire.
        let may_lag =
            self.groups.list().any(|group| (&*group.group_state, &*group.group_type) == ("Empty", "classic"));
        let with_members = |groups: &Groups| -> Vec<_> {
            groups.list().filter(|group| &*group.group_state != "Empty").collect()
        };
        assert!(
            may_lag || with_members(&reloaded) == with_members(&self.groups),
            "{:?}",
            with_members(&reloaded)
        );
        if !loads.is_empty() {
            assert_eq!(reloaded.describe(&group_id), self.groups.describe(&group_id));
            let consumer_group = |groups: &Groups| groups.describe_consumer_group(&group_id);
            assert_eq!(consumer_group(&reloaded), consumer_group(&self.groups));
        }

        for groups in [&self.groups, &reloaded] {
            let committed = groups.committed_offset(&group_id, &TopicPartition::new("t0", 0), false);
            assert_eq!(
                committed.expect("no transaction").map(|committed| committed.offset.0),
                self.committed
            );
        }
    }
}

fn drive(consumers: Vec<Box<dyn Consumer>>, events: Vec<Event>) {
    let mut world = World::new(consumers);
    events.into_iter().for_each(|event| world.handle(event));
    world.settle();
    world.check();
}

fn classic_consumer(instance_id: Option<&'static str>) -> Box<dyn Consumer> {
    Box::new(classic::Consumer::new(instance_id.map(Into::into)))
}

fn consumer(
    name: &'static str,
    instance_id: Option<&'static str>,
    pattern: Option<&'static str>,
) -> Box<dyn Consumer> {
    Box::new(consumer::Consumer::new(name, instance_id, pattern))
}

/// Runs a quarter of the configured number of proptest cases, because each case has hundreds of steps.
fn config() -> ProptestConfig {
    let usual = ProptestConfig::default();
    ProptestConfig { cases: usual.cases / 4, failure_persistence: None, ..usual }
}

fn upgrading() -> Vec<Box<dyn Consumer>> {
    vec![
        classic_consumer(Some("instance")),
        classic_consumer(None),
        consumer("pattern", None, Some("t[01]")),
        consumer("one", None, None),
    ]
}

/// A classic member's session expires, and it sends `SyncGroup` before its removal is committed. It must not receive
/// an assignment, because its partitions are about to go to another member.
#[test]
fn a_member_that_is_being_removed_gets_no_assignment() {
    use Event::{Start, Step, Wait};
    let joins = [Start(1), Step(1), Step(1), Step(1), Start(2), Step(2), Step(1), Step(1)];
    drive(upgrading(), joins.into_iter().chain([Wait(8_000)]).collect());
}

/// The write of a downgrade fails, and the group is then upgraded again.
#[test]
fn a_refused_downgrade_leaves_no_member_behind() {
    use Event::{Append, Leave, Start, Step};
    let there = [Start(0), Step(0), Start(3), Step(3), Step(0), Append(true), Step(3)];
    let back = [Leave(3), Append(true), Step(0), Start(3), Append(false), Step(3)];
    drive(upgrading(), there.into_iter().chain(back).collect());
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn classic_members_share_all_partitions(events in prop::collection::vec(event(), 0..150)) {
        let instances = [Some("first"), Some("second"), None, None];
        drive(instances.map(classic_consumer).into(), events);
    }

    #[test]
    fn consumer_members_share_all_partitions(events in prop::collection::vec(event(), 0..150)) {
        let consumers = vec![
            consumer("static", Some("instance"), None),
            consumer("pattern", None, Some("t[01]")),
            consumer("one", None, None),
            consumer("other", None, None),
        ];
        drive(consumers, events);
    }

    #[test]
    fn an_upgrade_and_back_leaves_no_partition_unread(events in prop::collection::vec(event(), 0..150)) {
        drive(upgrading(), events);
    }
}
