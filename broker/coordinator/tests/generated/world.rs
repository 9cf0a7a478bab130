//! Holds the coordinators, members and reference models of one simulation run, and applies each planned event to
//! them.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use coordinator::group::{GroupConfig, Groups};
use coordinator::journal::{CoordinatorShard as _, Millis};
use coordinator::share::{AcquireSize, ShareStates};
use kafka_protocol::protocol::StrBytes;

use super::fault::{Aborted, Fault, Faults};
use super::member::{Member, SESSION_MS};
use super::offsets::Offsets;
use super::plan::{Component, Coordinator, Event, Health, PeriodicCommit, Plan, Protocol, Setup};
use super::request::{Outcome, Request};
use super::shard::{ALL, Shard};
use super::share::Shares;
use super::topics::{self, NAMES, Partitions};
use crate::protocols::harness::{Cluster, GROUP};

/// The maximum number of rounds of writes and persister requests that one event may cause. Exceeding it is reported
/// as a busy loop.
const ROUNDS_MAX: usize = 60;

pub(super) struct World {
    pub(super) now: Millis,
    pub(super) cluster: Arc<Cluster>,
    config: Arc<GroupConfig>,
    pub(super) groups: Shard<Groups>,
    pub(super) states: Shard<ShareStates>,
    pub(super) members: Vec<Member>,
    pub(super) offsets: Offsets,
    pub(super) shares: Shares,
    /// The operator's requests to the group coordinator.
    pub(super) operator_requests: Vec<Request>,
    /// The number of requests whose replies a stopping coordinator has dropped.
    dropped_requests: usize,
    pub(super) faults: Faults,
}

/// Runs a plan and the checks after it, and returns the faults.
pub(super) fn run(plan: &Plan) -> Vec<Fault> {
    let mut world = World::new(plan.setup.clone());
    let play = AssertUnwindSafe(|| {
        plan.events.iter().try_for_each(|event| world.apply(event))?;
        world.settle()
    });
    if let Err(panic) = catch_unwind(play) {
        let text = panic.downcast_ref::<&str>().map(ToString::to_string);
        world.faults.report("panic", text.or(panic.downcast_ref().cloned()).unwrap_or_default());
    }
    world.faults.0
}

impl World {
    pub(super) fn new(setup: Setup) -> Self {
        let cluster = Arc::<Cluster>::default();
        NAMES.iter().zip(setup.partitions).for_each(|(name, partitions)| cluster.create(name, partitions));
        let mut config = GroupConfig {
            consumer_session_timeout_ms: SESSION_MS.into(),
            share_session_timeout_ms: SESSION_MS.into(),
            offsets_retention_ms: setup.offsets_retention_ms,
            offsets_retention_check_interval_ms: (setup.offsets_retention_ms / 4).min(600_000),
            ..GroupConfig::default()
        };
        let mut settings = cluster.settings.lock().unwrap();
        settings.streams.session_timeout_ms = SESSION_MS.into();
        if !setup.delays_assignments {
            config.initial_rebalance_delay_ms = 0;
            settings.consumer_assignment_interval_ms = 0;
            settings.share_assignment_interval_ms = 0;
            settings.streams.assignment_interval_ms = 0;
            settings.streams.initial_rebalance_delay_ms = 0;
        }
        drop(settings);

        let now = 1_000_000;
        let config = Arc::new(config);
        let mut groups = Shard::new(Groups::new(config.clone(), cluster.clone(), now));
        groups.health = setup.group_log;
        Self {
            now,
            groups,
            states: Shard::new(ShareStates::default()),
            cluster,
            config,
            members: setup.members.iter().enumerate().map(|(at, setup)| Member::new(at, *setup)).collect(),
            offsets: Offsets::new(setup.offsets_retention_ms),
            shares: Shares::new(setup),
            operator_requests: Vec::new(),
            dropped_requests: 0,
            faults: Faults::default(),
        }
    }

    pub(super) fn empty_groups(&self) -> Groups {
        Groups::new(self.config.clone(), self.cluster.clone(), self.now)
    }

    /// The number of writes and persister requests so far.
    pub(super) fn work(&self) -> usize {
        self.groups.writes + self.states.writes + self.shares.persister.requests
    }

    /// Reports a violation under a name that consists of `symptom` and the group type.
    pub(super) fn report_for_group(&mut self, symptom: &str, detail: String) {
        self.faults.report(&format!("{symptom}/{}", group_type(self.groups.machine.as_ref())), detail);
    }

    /// Applies an event, then runs until nothing is left to do.
    pub(super) fn apply(&mut self, event: &Event) -> Result<(), Aborted> {
        self.cluster.reset_lookups();
        match *event {
            Event::Wait(time_ms) => {
                self.now += time_ms;
                self.groups.machine.iter_mut().for_each(|groups| self.offsets.send_markers(groups));
            }
            Event::Rounds(count) => (0..count).try_for_each(|_| self.round())?,
            Event::Step(at) => {
                if let Some(groups) = &mut self.groups.machine {
                    self.members[at].step(groups, &*self.cluster, self.now);
                }
            }
            Event::Mute(at, is_muted) => self.members[at].is_muted = is_muted,
            Event::Disconnect(at) => self.disconnect(at),
            Event::Crash(at) => self.stop_member(at, false),
            Event::Leave(at) => self.stop_member(at, true),
            Event::AllLeave => (0..self.members.len()).for_each(|at| self.stop_member(at, true)),
            Event::Subscribe(at, topics) => self.members[at].subscribe(topics),

            Event::Commit(at) => self.commit(at, false),
            Event::CommitInTransaction(at) => self.commit(at, true),
            Event::EndTransaction { member, commits } => {
                self.offsets.end_transaction(member, commits);
                self.groups.machine.iter_mut().for_each(|groups| self.offsets.send_markers(groups));
            }

            Event::Produce { topic, partition, records, gap, poison } => {
                if let Some(partition) = self.partitions(topic).iter().cycle().nth(partition as usize) {
                    self.shares.records(*partition).append(records, gap, poison);
                }
            }
            Event::DeleteRecords { topic, count } => {
                self.partitions(topic)
                    .into_iter()
                    .for_each(|it| self.shares.records(it).delete_oldest(count));
            }
            Event::ChangeLeaders { topic } => {
                self.partitions(topic).into_iter().for_each(|it| self.shares.change_leader(it));
            }
            Event::ShareFetch { member, records_max, is_limit_strict } => {
                self.share_fetch(member, records_max, is_limit_strict)?;
            }
            Event::Acknowledge(at, kind, ranges) => {
                if let Some(process) = &self.members[at].process {
                    self.shares.acknowledge(&process.id, kind, ranges, self.now);
                }
            }

            Event::CreateOrGrowTopic(topic, partitions) => self.create_or_grow_topic(topic, partitions),
            Event::DeleteTopic(topic) => self.delete_topic(topic),
            Event::DeleteGroup => self.delete_group(),
            Event::DeleteOffsets { topic } => self.delete_offsets(topic),
            Event::AlterOffsets { topic, percent } => self.alter_offsets(topic, percent),
            Event::FetchOffsets => drop(self.fetch_offsets()),
            Event::OtherGroupCommits => self.commit_for_other_group(),
            Event::OtherGroupAcknowledges(writes) => self.acknowledge_for_other_group(writes),

            Event::Set(Component::GroupLog, health) => self.groups.health = health,
            Event::Set(Component::ShareLog, health) => self.states.health = health,
            Event::Set(Component::Persister, health) => self.shares.persister.health = health,
            Event::Complete(component) => self.complete(component, 0),
            Event::Fail(component) => self.complete(component, ALL),
            Event::FailSome(component, refused) => self.complete(component, refused),
            Event::Stop { coordinator, surviving } => self.stop(coordinator, surviving),
            Event::Start(coordinator) => self.start(coordinator),
            Event::Failover { coordinator, surviving } => {
                self.stop(coordinator, surviving);
                self.start(coordinator);
            }
            Event::CompactGroupLog => self.groups.log.compact(),
        }
        self.run_until_quiet()
    }

    pub(super) fn step_all(&mut self) -> Result<(), Aborted> {
        (0..self.members.len()).try_for_each(|at| self.apply(&Event::Step(at)))
    }

    fn round(&mut self) -> Result<(), Aborted> {
        self.step_all()?;
        for at in 0..self.members.len() {
            match self.members[at].setup.periodic_commit {
                PeriodicCommit::Never => {}
                PeriodicCommit::Plain => self.commit(at, false),
                PeriodicCommit::InTransaction => {
                    self.offsets.end_transaction(at, true);
                    self.commit(at, true);
                }
            }
        }
        self.apply(&Event::Wait(1_000))
    }

    pub(super) fn partitions(&self, topic: usize) -> Partitions {
        topics::partitions(1 << topic, &*self.cluster)
    }

    fn disconnect(&mut self, at: usize) {
        self.members[at].disconnect();
        if let Some(process) = &self.members[at].process {
            self.shares.close_session(&process.id);
        }
    }

    fn stop_member(&mut self, at: usize, sends_leave: bool) {
        self.members[at].leave(self.groups.machine.as_mut().filter(|_| sends_leave), self.now);
        self.offsets.end_transaction(at, false);
    }

    fn commit(&mut self, at: usize, is_transactional: bool) {
        if let Some(groups) = &mut self.groups.machine {
            self.offsets.commit_as_member(
                (at, &self.members[at]),
                is_transactional,
                groups,
                &*self.cluster,
                self.now,
            );
        }
    }

    /// Simulates a ShareFetch by the member with index `at`, and returns whether it got records.
    pub(super) fn share_fetch(
        &mut self,
        at: usize,
        records_max: i64,
        is_limit_strict: bool,
    ) -> Result<bool, Aborted> {
        // Call `open` twice, because a partition joins the member's share session only once its leader has loaded the
        // share state, and the first call may only start that load.
        for _ in 0..2 {
            let Some((member_id, partitions)) = self.share_assignment(at) else { return Ok(false) };
            if let Some(states) = &mut self.states.machine {
                self.shares.open(&member_id, &partitions, states, self.now);
            }
            self.run_until_quiet()?;
        }
        let Some((member_id, partitions)) = self.share_assignment(at) else { return Ok(false) };
        let size = AcquireSize { records_max, is_limit_strict, portion: records_max };
        Ok(self.shares.fetch(&member_id, &partitions, size, self.now, &mut self.faults))
    }

    fn share_assignment(&self, at: usize) -> Option<(StrBytes, Partitions)> {
        let member = &self.members[at];
        let process = member.in_session(self.now).filter(|_| member.setup.protocol == Protocol::Share)?;
        Some((process.id.clone(), &process.owned & &topics::partitions(!0, &*self.cluster)))
    }

    fn complete(&mut self, component: Component, refused: u8) {
        match component {
            Component::GroupLog => self
                .groups
                .end_round(refused, self.now, |groups| self.offsets.check_commits(groups, &mut self.faults)),
            Component::ShareLog => self.states.end_round(refused, self.now, |_| {}),
            Component::Persister => drop(self.deliver_persister_responses(refused == 0)),
        }
    }

    fn deliver_persister_responses(&mut self, succeeds: bool) -> bool {
        let to_leaders = self.shares.deliver_responses(succeeds, self.now);
        let Some(groups) = &mut self.groups.machine else { return to_leaders };
        self.shares.persister.deliver_responses(groups, succeeds, self.now) || to_leaders
    }

    fn stop(&mut self, coordinator: Coordinator, surviving: usize) {
        if coordinator == Coordinator::Share {
            return self.states.stop(surviving);
        }
        self.check_no_request_dropped();
        self.members.iter_mut().for_each(Member::disconnect);
        self.shares.persister.forget_responses();
        self.groups.stop(surviving);
        self.dropped_requests = self.count_requests(Outcome::Unknown);
    }

    fn start(&mut self, coordinator: Coordinator) {
        match coordinator {
            Coordinator::Group => self.groups.start(self.empty_groups(), self.now),
            Coordinator::Share => self.states.start(ShareStates::default(), self.now),
        }
    }

    pub(super) fn count_requests(&self, outcome: Outcome) -> usize {
        self.offsets.requests().chain(&self.operator_requests).filter(|it| it.outcome() == outcome).count()
    }

    /// Checks that no request was dropped without a response, except by a coordinator that stopped.
    pub(super) fn check_no_request_dropped(&mut self) {
        if self.count_requests(Outcome::Unknown) > self.dropped_requests {
            self.report_for_group("request-dropped", "a running coordinator dropped a reply".to_owned());
        }
    }

    /// Runs all components not set to `Health::Slow` until they are idle, without advancing the clock.
    fn run_until_quiet(&mut self) -> Result<(), Aborted> {
        for _ in 0..ROUNDS_MAX {
            self.observe();
            let mut has_worked =
                self.groups.run(self.now, |groups| self.offsets.check_commits(groups, &mut self.faults));
            if let Some(groups) = &mut self.groups.machine {
                has_worked |= self.shares.persister.send(groups, self.states.machine.as_mut(), self.now);
            }
            has_worked |= self.shares.run(self.states.machine.as_mut(), self.now);
            has_worked |= self.run_share_coordinator();
            if self.shares.persister.health != Health::Slow {
                has_worked |=
                    self.deliver_persister_responses(self.shares.persister.health != Health::Failing);
            }
            if !has_worked {
                return Ok(());
            }
        }
        self.report_for_group(
            "busy-loop",
            format!("still working after {ROUNDS_MAX} rounds without any input"),
        );
        Err(Aborted)
    }

    pub(super) fn run_share_coordinator(&mut self) -> bool {
        let has_worked = self.states.run(self.now, |_| {});
        if let Some(states) = self.states.machine.as_mut().filter(|states| states.has_errands()) {
            self.states.log.delete_before(states.take_redundant().expect("an errand"));
        }
        has_worked
    }

    /// Lets each member handle its responses, then checks the members' view of their assignments.
    fn observe(&mut self) {
        let groups = self.groups.machine.as_ref();
        for (at, member) in self.members.iter_mut().enumerate() {
            member.poll(&*self.cluster, &mut self.faults);
            self.offsets.follow_assignment((at, member), groups, &*self.cluster, self.now, &mut self.faults);
        }
        let in_session =
            || self.members.iter().filter_map(|it| Some((it.setup.protocol, it.in_session(self.now)?)));
        self.shares.retain_sessions(|member_id| in_session().any(|(_, process)| process.id == *member_id));

        let mut owners = BTreeMap::new();
        for (_, process) in in_session().filter(|(protocol, _)| *protocol != Protocol::Share) {
            for partition in &process.owned {
                if let Some(other) = owners.insert(partition, &process.id) {
                    let detail = format!("{other} and {} both have {partition:?}", process.id);
                    self.faults.report(&format!("two-owners/{}", group_type(groups)), detail);
                }
            }
        }
    }
}

pub(super) fn group_type(groups: Option<&Groups>) -> String {
    let listed = groups.and_then(|groups| groups.list().find(|group| group.group_id.as_str() == GROUP));
    listed.map_or_else(|| "none".to_owned(), |group| group.group_type.to_string())
}
