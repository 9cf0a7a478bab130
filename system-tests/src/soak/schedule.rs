//! Turns randomly generated events into a plan that the cluster must survive, with availability checks during the
//! faults.
//!
//! The plan follows three rules. At most one node is impaired (down, isolated or given a faulty disk) at a time. If a
//! node loses data, it is the only node impaired between two points at which all replicas are in sync. A full disk
//! does not count as an impairment, so any number of disks may be full.

use std::collections::BTreeSet;
use std::time::Duration;

use super::draw::{Draw, Event};
use super::events::setting;
use super::harm::{Harm, harm, is_corruption, undo};
use super::setup::{ACCOUNTS, IDLE, ORDERS, Setup, TOMBSTONE_RETENTION_MS};
use super::space::Space;
use super::{Feature, OwnScenario};
use crate::plan::FLOOD;
use crate::plan::action::{Action, DiskAction, Disks, NodeAction, Nodes, StoreAction, TopicAction};
use crate::plan::{ApplicationAction, Condition, Plan, PlanStep, Start, Task};

/// The pause before each action. It is fixed because there is no way to observe that a fault has taken full
/// effect.
const DWELL: Duration = Duration::from_secs(1);
/// The pause before a fault of an application, in which it can recover from the previous one and take up work.
const APPLICATION_DWELL: Duration = Duration::from_secs(5);
/// How long to sleep so that segments roll, or so that a broker notices that a directory is full.
const SETTLE: Duration = Duration::from_secs(3);
/// The duration of a long outage. Outages alternate between short and long, and a long one exceeds the broker session
/// timeout to force a failover.
const LONG_OUTAGE: Duration = Duration::from_secs(7);
/// The time for which to retry a request that may be refused.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Group IDs that together hash to all three partitions of `__consumer_offsets`.
const PROBE_GROUPS: [&str; 3] = ["probe-0", "probe-1", "probe-2"];
pub(super) const DAY_MS: u32 = 86_400_000;

pub(super) fn schedule(name: &str, draw: &Draw, own: Option<&OwnScenario>) -> Plan {
    let features = draw.features();
    let mut plan = match own {
        Some(own) => draw.setup.with_flood(Plan { name: name.into(), ..own.0.clone() }),
        None => draw.setup.plan(name),
    };
    let names: Vec<_> = features.iter().map(Feature::to_string).collect();
    plan.description = format!("Random faults cost no acknowledged record: {}.", names.join(", "));
    if features.contains(&Feature::PowerLoss) && draw.setup.replicas == 1 {
        plan.broker.insert("log.flush.interval.messages".into(), "1".into());
    }
    if [Feature::Corruption, Feature::LyingDisk, Feature::DropDamaged].iter().any(|it| features.contains(it))
    {
        plan.broker.insert("log.scrub.interval.ms".into(), "3000".into());
    }

    let mut scheduler = Scheduler {
        setup: &draw.setup,
        steps: std::mem::take(&mut plan.steps),
        has_orders: own.is_none(),
        state: State::default(),
        outages: 0,
        keeps_tombstones: false,
        has_copy: false,
    };
    scheduler.wait_for_commits(FLOOD);
    scheduler.steps.push(Task::Sleep(SETTLE).into());
    draw.events.iter().for_each(|event| scheduler.add_event(event));
    scheduler.steps.push(Task::Sleep(SETTLE).into());
    scheduler.restore_replicas();
    scheduler.wait_for_commits(IDLE);
    plan.steps = scheduler.steps;
    plan
}

struct Scheduler<'a> {
    setup: &'a Setup,
    steps: Vec<PlanStep>,
    /// Whether the plan has the producer of [`ORDERS`].
    has_orders: bool,
    state: State,
    /// The number of outages that have ended.
    outages: u32,
    keeps_tombstones: bool,
    /// Whether a copy of a node's disks is waiting to be restored. Its replicas lag from the moment of the copy.
    has_copy: bool,
}

/// The faults that the plan has injected since all replicas were last in sync.
#[derive(Default)]
struct State {
    /// The current outage, if any: the action that caused it, and the actions that will end it.
    outage: Option<(Action, Vec<Action>)>,
    impaired: BTreeSet<i32>,
    /// Whether an impaired node has lost data.
    has_loss: bool,
    space: Space,
    is_store_faulty: bool,
    was_flood_deleted: bool,
}

impl Scheduler<'_> {
    fn add_event(&mut self, event: &Event) {
        if event.feature == Feature::Advice {
            self.prepare_for_advice();
        }
        for action in &event.actions {
            // An `Advice` event fills a disk and then follows the broker's suggestions for freeing space. Skip the
            // filling if the disk is already full: it would take away the reserved (ballast) space that the broker
            // needs to carry out the suggestions.
            if event.feature != Feature::Advice || !self.state.space.is_full(action, self.setup.shape) {
                self.add(action);
            }
        }
        if let Some((first, rest)) = event.tasks.split_first() {
            // An application may need the cluster to shut down in time.
            if matches!(first, Task::Application(ApplicationAction::Stop, _)) {
                self.recover();
            }
            self.steps.push(PlanStep { start: Start::After(APPLICATION_DWELL), ..first.clone().into() });
            self.steps.extend(rest.iter().cloned().map(PlanStep::from));
        }
    }

    fn prepare_for_advice(&mut self) {
        let state = &self.state;
        if state.has_loss || state.is_store_faulty || !state.space.can_be_reclaimed() {
            self.recover();
        }
        self.end_outage();
    }

    fn add(&mut self, action: &Action) {
        match harm(action) {
            Harm::None => self.add_harmless(action),
            harm => self.impair(action, harm),
        }
        if matches!(action, Action::Disk(DiskAction::RestoreCopy, ..)) {
            self.has_copy = false;
        }
    }

    fn add_harmless(&mut self, action: &Action) {
        // If a node has lost data, let the cluster recover before filling a metadata disk. A controller whose disk
        // was wiped needs free space to preallocate its files.
        if matches!(action, Action::Disk(_, _, Disks::Metadata)) && self.state.has_loss {
            self.recover();
        }
        match action {
            // `ConfirmRemoval` is the operator telling the broker that a missing segment was deleted on purpose. The
            // schedule treats the node as having an outage from the deletion until this confirmation, so clear the
            // outage.
            Action::Node(NodeAction::ConfirmRemoval, _) => self.state.outage = None,
            Action::Store(action) => self.state.is_store_faulty = *action != StoreAction::Repair,
            _ if self.needs_every_node(action) => self.end_outage(),
            _ => {}
        }
        let fills = self.state.space.apply(action, self.setup.shape);
        if fills || matches!(action, Action::Topic(TopicAction::Reassign(_), _) | Action::FollowAdvice(..)) {
            self.keep_tombstones();
        }
        if matches!(action, Action::Disk(DiskAction::Copy, ..)) {
            self.has_copy = true;
            self.keep_tombstones();
        }
        self.push(action);
        self.state.was_flood_deleted |= matches!(action, Action::Topic(TopicAction::Delete, _));

        if fills || matches!(action, Action::Store(_) | Action::Disk(DiskAction::Copy, ..)) {
            self.steps.push(Task::Sleep(SETTLE).into());
        }
        if fills && self.state.space.has_reserve() && self.state.outage.is_none() && !self.state.has_loss {
            self.wait_for_commits(IDLE);
        }
    }

    fn needs_every_node(&self, action: &Action) -> bool {
        match action {
            // These three actions read or write files on a node's disk, and could fail or hang if the current outage
            // is a fault on that disk. Return true, so that the caller ends the outage first.
            Action::Disk(kind, ..) => matches!(kind, DiskAction::Fill | DiskAction::Free | DiskAction::Copy),
            Action::Node(kind, _) => !matches!(kind, NodeAction::SetClock(_)),
            _ => !self.takes_requests_in_outage(),
        }
    }

    const fn takes_requests_in_outage(&self) -> bool {
        self.setup.keeps_quorum() && self.setup.shape.nodes > 1
    }

    fn impair(&mut self, action: &Action, harm: Harm) {
        let ids = self.affected(action);
        let state = &self.state;
        if (state.has_loss || harm == Harm::Loss) && state.impaired.union(&ids).count() > 1 {
            self.recover();
        }
        if !is_corruption(action) {
            self.keep_tombstones();
        }

        // Normally the current outage is ended before the next one begins. The exception is a crash of the node that
        // is already impaired: the two faults overlap, and a single `Heal` undoes both.
        let is_crash = matches!(action, Action::Node(NodeAction::Kill | NodeAction::PowerLoss, _));
        let is_on_top =
            is_crash && self.state.outage.as_ref().is_some_and(|(it, _)| it.nodes() == action.nodes());
        let undo = match action.nodes() {
            Some(nodes) if is_on_top => vec![Action::Node(NodeAction::Heal, nodes.clone())],
            _ => {
                self.end_outage();
                undo(action)
            }
        };
        self.push(action);
        if !undo.is_empty() {
            self.state.outage = Some((action.clone(), undo));
        } else if !is_corruption(action) {
            self.wait(Condition::Running(Nodes::All));
        }
        self.state.impaired.extend(ids);
        self.state.has_loss |= harm == Harm::Loss;
    }

    /// The nodes that an action may impair.
    fn affected(&self, action: &Action) -> BTreeSet<i32> {
        let shape = self.setup.shape;
        let moves_voter =
            matches!(action, Action::Node(NodeAction::ChangeAddress, _)) && !shape.separate_controller;
        match action.nodes() {
            Some(Nodes::Ids(ids)) if !moves_voter => ids.iter().copied().collect(),
            _ => (1..=shape.nodes.into()).collect(),
        }
    }

    /// Raises the compacted topic's `delete.retention.ms` to a day, before a step that may make a replica lag. As in
    /// Kafka, a replica that lags for longer than this setting would miss tombstones and transaction markers.
    fn keep_tombstones(&mut self) {
        if self.setup.has(Feature::Compaction) && self.setup.replicas > 1 && !self.keeps_tombstones {
            self.keeps_tombstones = true;
            self.retain_tombstones_for(DAY_MS);
        }
    }

    fn retain_tombstones_for(&mut self, milliseconds: u32) {
        let setting = setting("delete.retention.ms", &milliseconds.to_string());
        self.steps.push(Action::Topic(TopicAction::Configure(setting), ACCOUNTS.into()).into());
    }

    fn push(&mut self, action: &Action) {
        let may_fail = self.may_fail(action);
        let timeout = may_fail.then_some(REFUSAL_TIMEOUT);
        self.steps.push(PlanStep {
            start: Start::After(DWELL),
            task: Task::Do(action.clone()),
            timeout,
            may_fail,
            label: None,
        });
    }

    /// Whether the action may fail because it needs a replica, broker, file or disk space that a fault has made
    /// unavailable.
    fn may_fail(&self, action: &Action) -> bool {
        use TopicAction::{Configure, Delete, Evacuate, Reassign, Recreate};
        let is_degraded = self.state.outage.is_some() || self.state.space.is_any_full();
        match action {
            Action::Topic(Delete, _) => false,
            // Reconfiguring the `FLOOD` topic may fail, because an earlier step may have deleted the topic or failed
            // to recreate it.
            Action::Topic(Configure(_), topic) => {
                topic == FLOOD && (is_degraded || self.state.was_flood_deleted)
            }
            Action::Topic(Recreate | Reassign(_) | Evacuate(_), _) => {
                is_degraded || self.state.was_flood_deleted
            }
            Action::Topic(..) | Action::Disk(DiskAction::Corrupt, ..) => true,
            Action::Store(StoreAction::Fill | StoreAction::Break) => true,
            _ => false,
        }
    }

    fn end_outage(&mut self) {
        let Some((cause, undo)) = self.state.outage.take() else { return };
        let is_long = self.outages.is_multiple_of(2);
        self.outages += 1;
        self.steps.push(Task::Sleep(if is_long { LONG_OUTAGE } else { DWELL }).into());
        // Skip the availability check if the outage is an injected I/O fault or dropped writes. The broker stays
        // leader as long as its writes appear to succeed, even if its followers cannot fetch, so no failover is
        // guaranteed.
        let is_on_disk = matches!(cause, Action::Disk(DiskAction::Fault(_) | DiskAction::LoseWrites, ..));
        if is_long && !is_on_disk {
            self.check_availability();
        }
        self.steps.extend(undo.into_iter().map(PlanStep::from));
        self.wait(Condition::Running(Nodes::All));
    }

    /// Adds steps that check that the cluster stays available while one node is impaired.
    fn check_availability(&mut self) {
        if !self.takes_requests_in_outage() {
            return;
        }
        let change = setting("log.cleaner.backoff.ms", &(1000 + self.outages).to_string());
        self.steps.push(Action::ConfigureBrokers(change).into());
        if self.setup.replicas == 3 && self.setup.min_isr < 3 && !self.state.space.is_any_full() {
            if self.has_orders {
                self.wait(Condition::Progress(ORDERS.into(), 10));
            }
            self.wait_for_commits(IDLE);
        }
    }

    /// Restores the state that the cluster had before the first event.
    fn recover(&mut self) {
        self.restore_replicas();
        self.wait_for_commits(FLOOD);
        self.resize(self.setup.shape.directory_bytes);
        self.state = State::default();
        if self.keeps_tombstones && !self.has_copy {
            self.keeps_tombstones = false;
            self.retain_tombstones_for(TOMBSTONE_RETENTION_MS);
        }
    }

    /// Brings every replica and voter back in sync.
    fn restore_replicas(&mut self) {
        // Before freeing the full disks, check that offset commits still succeed. A broker makes room for them by
        // deleting its preallocated ballast file, so skip the check if a fault may have consumed that space too, or
        // if a node is impaired.
        if self.state.space.is_any_full() && self.state.space.has_reserve() && self.state.impaired.is_empty()
        {
            self.wait_for_commits(IDLE);
        }
        self.end_outage();
        self.resize(16 * self.setup.shape.directory_bytes);
        self.steps.push(Action::Node(NodeAction::Heal, Nodes::All).into());
        self.wait(Condition::Running(Nodes::All));
        self.wait(Condition::QuorumInSync);

        if self.state.was_flood_deleted {
            for group in PROBE_GROUPS {
                self.wait(Condition::NoOffsets { group: group.into(), topic: FLOOD.into() });
            }
        }
        // Recreate `FLOOD`, the unverified topic that fills the disks. It may have lost its only in-sync replica, in
        // which case the wait for all replicas to be in sync would never end.
        self.steps.push(Action::Topic(TopicAction::Recreate, FLOOD.into()).into());
        self.wait(Condition::InSync(None));
    }

    fn resize(&mut self, bytes: u64) {
        self.steps.push(Action::Disk(DiskAction::Resize(bytes), Nodes::All, Disks::Logs).into());
    }

    fn wait_for_commits(&mut self, topic: &str) {
        for group in PROBE_GROUPS {
            self.wait(Condition::Commits { group: group.into(), topic: topic.into() });
        }
    }

    fn wait(&mut self, condition: Condition) {
        self.steps.push(Task::Wait(condition).into());
    }
}
