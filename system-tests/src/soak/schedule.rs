//! Turns draws into a plan that three replicas with `min.insync.replicas=2` must survive.
//!
//! At most one node is impaired at a time. A node loses data only if no other has been impaired since every
//! replica was last in sync, and none is until they are again. Any number of disks may be full.

use std::collections::BTreeSet;
use std::time::Duration;

use quotafs::fault::Effect;

use crate::action::{Action, DiskAction, Disks, NodeAction, Nodes, TopicAction};
use crate::cluster::MIB;
use crate::plan::{ClusterShape, Condition, Plan, PlanStep, Start, Task};
use crate::step::{DWELL, FLOOD, REFUSAL_TIMEOUT, standard_plan};

pub(super) const SHAPE: ClusterShape = ClusterShape {
    nodes: 3,
    directories: 2,
    directory_bytes: 96 * MIB,
    metadata_bytes: 256 * MIB,
    separate_controller: false,
};

/// The draw that stands for undoing the current impairment, whichever it is.
pub(super) const END_OUTAGE: Action = Action::Node(NodeAction::Heal, Nodes::All);

/// Every other outage outlasts the broker session, so that the cluster fails over.
const LONG_OUTAGE: Duration = Duration::from_secs(8);

const BROKER: [(&str, &str); 4] = [
    // The internal topics need the same guarantee as the checked ones.
    ("min.insync.replicas", "2"),
    ("transaction.state.log.min.isr", "2"),
    ("replica.lag.time.max.ms", "10000"),
    ("log.scrub.interval.ms", "10000"),
];

pub(crate) fn schedule(name: &str, draws: &[Action]) -> Plan {
    let mut plan = standard_plan(name, SHAPE);
    plan.description = "Random faults that three replicas tolerate cost no acknowledged record.".into();
    plan.broker.extend(BROKER.map(|(key, value)| (key.into(), value.into())));
    let mut scheduler = Scheduler::default();
    draws.iter().for_each(|action| scheduler.add(action));
    plan.steps = scheduler.steps;
    plan.steps.push(Task::Sleep(DWELL).into());
    plan
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    None,
    /// The node is down, cut off or has a faulty disk.
    Outage,
    /// It also loses or damages data.
    Loss,
}

fn harm(action: &Action) -> Harm {
    use DiskAction::{Break, Corrupt, DeleteFiles, Fault, Hang, LoseWrites, Slow, Wipe};
    use NodeAction::{Isolate, Kill, Pause, PowerLoss, Restart, Stop, Upgrade};
    match action {
        Action::Disk(Fault(rule), ..) if matches!(rule.effect, Effect::Corrupt(_)) => Harm::Loss,
        Action::Disk(Corrupt | DeleteFiles | LoseWrites | Wipe, ..) | Action::Node(PowerLoss, _) => {
            Harm::Loss
        }
        Action::Disk(Slow(_) | Hang | Break | Fault(_), ..)
        | Action::Node(Kill | Stop | Pause | Isolate | Restart | Upgrade, _) => Harm::Outage,
        _ => Harm::None,
    }
}

/// The actions that end the impairment which `action` causes.
fn undo(action: &Action, id: i32) -> Vec<Action> {
    let node = |action| Action::Node(action, id.into());
    let repair = |disks: &Disks| Action::Disk(DiskAction::Repair, id.into(), *disks);
    match action {
        Action::Node(NodeAction::Restart | NodeAction::Upgrade, _)
        | Action::Disk(DiskAction::Corrupt, ..) => Vec::new(),
        Action::Node(NodeAction::Pause, _) => vec![node(NodeAction::Resume)],
        Action::Node(NodeAction::Isolate, _) => vec![Action::Rejoin],
        Action::Disk(DiskAction::Slow(_), _, disks) => vec![repair(disks)],
        // A node exits if the controller cannot be told of a hanging disk in time.
        Action::Disk(DiskAction::Hang, _, disks) => vec![repair(disks), node(NodeAction::Start)],
        Action::Disk(DiskAction::DeleteFiles, ..) => vec![node(NodeAction::Heal)],
        Action::Disk(DiskAction::Break | DiskAction::Fault(_) | DiskAction::LoseWrites, _, disks) => {
            vec![repair(disks), node(NodeAction::Kill), node(NodeAction::Start)]
        }
        _ => vec![node(NodeAction::Start)],
    }
}

#[derive(Default)]
struct Scheduler {
    steps: Vec<PlanStep>,
    /// The impaired node, and the actions that restore it.
    outage: Option<(i32, Vec<Action>)>,
    /// The nodes that were impaired since every replica was last in sync.
    impaired: BTreeSet<i32>,
    /// Whether one of them has lost data.
    has_loss: bool,
    ended_outages: u32,
}

impl Scheduler {
    fn add(&mut self, action: &Action) {
        if *action == END_OUTAGE {
            return self.end_outage();
        }
        let (harm, id) = match action.nodes() {
            Some(Nodes::Ids(ids)) => (harm(action), ids.first().copied().unwrap_or_default()),
            _ => (Harm::None, 0),
        };
        let is_impaired = self.outage.as_ref().is_some_and(|(impaired, _)| *impaired == id);
        if harm == Harm::None {
            // A controller on a new disk needs space until it has allocated its files.
            if matches!(action, Action::Disk(_, _, Disks::Metadata))
                && self.has_loss
                && self.impaired.contains(&id)
            {
                self.recover();
            }
            // These write to the disk.
            if is_impaired && matches!(action, Action::Disk(DiskAction::Fill | DiskAction::Free, ..)) {
                self.end_outage();
            }
            return self.push(action);
        }
        if (self.has_loss || harm == Harm::Loss) && self.impaired.iter().any(|other| *other != id) {
            self.recover();
        }
        let is_crash = matches!(action, Action::Node(NodeAction::Kill | NodeAction::PowerLoss, _));
        // A crash may come on top of another fault of the same node.
        let undo = if self.outage.is_some() && is_impaired && is_crash {
            vec![Action::Node(NodeAction::Heal, id.into())]
        } else {
            self.end_outage();
            undo(action, id)
        };
        self.push(action);
        self.outage = (!undo.is_empty()).then_some((id, undo));
        self.impaired.insert(id);
        self.has_loss |= harm == Harm::Loss;
    }

    fn push(&mut self, action: &Action) {
        // These need a particular replica, broker or file, which the faults may have taken away.
        let may_fail = matches!(
            action,
            Action::Topic(
                TopicAction::DeleteRecords | TopicAction::AddPartitions(_) | TopicAction::MoveReplicas(..),
                _
            ) | Action::Disk(DiskAction::Corrupt, ..)
        );
        let timeout = may_fail.then_some(REFUSAL_TIMEOUT);
        self.steps.push(PlanStep {
            start: Start::After(DWELL),
            task: Task::Do(action.clone()),
            timeout,
            may_fail,
        });
    }

    fn end_outage(&mut self) {
        let Some((id, undo)) = self.outage.take() else { return };
        if let Some((first, rest)) = undo.split_first() {
            let delay = if self.ended_outages.is_multiple_of(2) { LONG_OUTAGE } else { DWELL };
            self.ended_outages += 1;
            self.steps.push(PlanStep { start: Start::After(delay), ..first.clone().into() });
            self.steps.extend(rest.iter().cloned().map(PlanStep::from));
        }
        self.steps.push(Task::Wait(Condition::Running(id.into())).into());
    }

    /// Brings every replica and voter back in sync.
    fn recover(&mut self) {
        self.end_outage();
        let resize = |bytes| Task::Do(Action::Disk(DiskAction::Resize(bytes), Nodes::All, Disks::Logs));
        let tasks = [
            resize(16 * SHAPE.directory_bytes),
            Task::Do(Action::Node(NodeAction::Heal, Nodes::All)),
            Task::Wait(Condition::Running(Nodes::All)),
            Task::Wait(Condition::QuorumInSync),
            // Its only in-sync replica may be the one that was lost.
            Task::Do(Action::Topic(TopicAction::Recreate, FLOOD.into())),
            Task::Wait(Condition::InSync(None)),
            resize(SHAPE.directory_bytes),
        ];
        self.steps.extend(tasks.map(PlanStep::from));
        self.impaired.clear();
        self.has_loss = false;
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::plan::parse;
    use crate::soak::draw;

    /// Follows a plan's steps with a model of its own.
    fn assert_tolerable(plan: &Plan) {
        let (mut away, mut touched, mut has_loss) = (BTreeSet::new(), BTreeSet::new(), false);
        for step in &plan.steps {
            match &step.task {
                Task::Wait(Condition::InSync(None)) => (touched, has_loss) = (BTreeSet::new(), false),
                Task::Wait(Condition::Running(Nodes::Ids(ids))) => away.retain(|id| !ids.contains(id)),
                Task::Do(action) if harm(action) != Harm::None => {
                    let Some(Nodes::Ids(ids)) = action.nodes() else { panic!("{action}") };
                    assert!(
                        away.iter().all(|id| ids.contains(id)),
                        "{action} while {away:?} is away in {}",
                        plan.name
                    );
                    if !["restart", "upgrade", "corrupt"].contains(&action.name()) {
                        away.extend(ids.clone());
                    }
                    touched.extend(ids.clone());
                    has_loss |= harm(action) == Harm::Loss;
                    assert!(!has_loss || touched.len() == 1, "{action} in {}", plan.name);
                }
                _ => {}
            }
        }
    }

    #[test]
    fn every_seed_is_tolerable_also_with_draws_left_out() {
        for seed in 0..500 {
            let mut draws = draw(seed, true);
            while !draws.is_empty() {
                assert_tolerable(&schedule(&format!("seed-{seed}"), &draws));
                draws.remove(seed as usize % draws.len());
            }
        }
    }

    #[test]
    fn seeds_repeat_and_together_use_every_action() {
        assert_eq!(draw(7, true), draw(7, true));
        assert_ne!(draw(7, true), draw(8, true));
        let mut names = BTreeSet::new();
        for plan in (0..200).map(|seed| schedule("soak", &draw(seed, true))) {
            assert_eq!(parse(&plan.to_toml().unwrap(), Path::new("soak.toml")).unwrap().steps, plan.steps);
            names.extend(plan.steps.iter().filter_map(|step| match &step.task {
                Task::Do(action) => Some(action.name()),
                _ => None,
            }));
        }
        // `recreate-topic` includes `delete-topic`, and `heal` includes `restore-files`.
        let expected = "add-partitions break configure-brokers configure-topic corrupt delete-files delete-records \
            elect-leaders evacuate fault fill free hang heal isolate kill limit-files lose-writes move-replicas pause \
            power-loss reassign recreate-topic rejoin repair resize restart resume set-clock shrink slow squeeze start \
            stop upgrade wipe";
        assert_eq!(names.into_iter().collect::<Vec<_>>().join(" "), expected);
    }
}
