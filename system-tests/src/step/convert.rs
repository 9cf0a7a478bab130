//! Conversions between `steps.json` and plans.

use std::time::Duration;

use super::{FLOOD, Place, Script, Step, flood, flooding};
use crate::action::{Action, DiskAction, Disks, NodeAction, Nodes, SLOW_BYTES_PER_SECOND, TopicAction};
use crate::clients::operator::NewTopic;
use crate::clients::workload::{GroupType, Load};
use crate::cluster::MIB;
use crate::plan::{ClusterShape, Consumer, Plan, PlanStep, Producer, Start, Task};

/// The pause after each step. It is fixed because there is no way to observe that a fault has taken full effect.
const STEP_PAUSE: Duration = Duration::from_secs(2);
/// The time for which to retry a request that the cluster may refuse, for example while the only in-sync
/// replica is down.
pub(crate) const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Builds a plan with the standard workloads used by the `chaos` command and by `steps.json` files: idempotent
/// producers with a consumer group, transactional producers, and a topic whose purpose is to fill the disks.
pub(crate) fn standard_plan(name: &str, cluster: ClusterShape) -> Plan {
    let mut plan = Plan::new(name, cluster);
    // Let a node start even if its disk is too full to create the ballast file, which reserves emergency space. The
    // log directory then starts as saturated (full).
    plan.broker.insert("log.dir.ballast.startup.failure".into(), "saturate".into());

    let topic = |name| {
        let topic = NewTopic::spread(name, 3, cluster.nodes.into());
        topic.config("min.insync.replicas", cluster.nodes.min(2)).config("retention.bytes", 8 * MIB)
    };
    plan.topics = vec![topic("orders"), topic("ledger"), flood(cluster.nodes)];

    let orders = Load { records_per_second: Some(300), record_bytes: 4 << 10, ..Load::new("orders", 3) };
    let ledger = Load {
        records_per_second: Some(200),
        record_bytes: 1 << 10,
        transaction_records: Some(20),
        ..Load::new("ledger", 3)
    };
    let loads = [(orders, true), (ledger, true), (flooding(), false)];
    plan.producers = loads.map(|(load, check)| Producer { check, ..Producer::new(load) }).into();

    plan.consumers = vec![Consumer {
        group: "billing".into(),
        topic: "orders".into(),
        members: 2,
        kind: GroupType::Classic,
    }];
    plan
}

impl Script {
    pub(crate) fn shape(&self) -> ClusterShape {
        let Self { nodes, directories, directory_bytes, .. } = *self;
        ClusterShape { nodes, directories, directory_bytes, ..ClusterShape::default() }
    }

    pub(crate) fn plan(&self) -> Plan {
        let mut plan = standard_plan("steps", self.shape());
        // Sort the replicas so that node 1 leads every partition, as `steps.json` files assume.
        plan.topics
            .iter_mut()
            .flat_map(|topic| &mut topic.replicas)
            .for_each(|replicas| replicas.sort_unstable());
        let mut has_faults = false;
        for step in &self.steps {
            let start = Start::After(if plan.steps.is_empty() { Duration::ZERO } else { STEP_PAUSE });
            // Once a fault has been injected, the cluster may refuse an admin request, and a node that is to be
            // paused or resumed may be down, so allow those steps to fail. Before the first fault, every step must
            // succeed.
            let may_fail =
                has_faults && (step.can_be_refused() || matches!(step, Step::Pause(_) | Step::Continue(_)));
            let action = Action::from(*step);
            has_faults |= !matches!(action, Action::Topic(..));
            let timeout = step.can_be_refused().then_some(REFUSAL_TIMEOUT);
            plan.steps.push(PlanStep { start, task: Task::Do(action), timeout, may_fail });
        }
        plan.steps.push(Task::Sleep(STEP_PAUSE).into());
        plan
    }
}

impl Step {
    /// Converts an action to a `steps.json` step, or returns `None` if that format cannot express it.
    pub(crate) fn of(action: &Action) -> Option<Self> {
        let node = match action.nodes() {
            Some(Nodes::Ids(ids)) => *ids.first()?,
            _ => 0,
        };
        let (directory, bytes) = match action {
            Action::Disk(DiskAction::Resize(bytes), _, Disks::Index(index)) => (*index, *bytes),
            Action::Disk(_, _, Disks::Index(index)) => (*index, 0),
            Action::Topic(TopicAction::Configure(settings), _) => {
                (0, settings.values().next()?.parse().ok()?)
            }
            _ => (0, 0),
        };

        let on_disk = [
            Self::Fill,
            Self::Unfill,
            Self::Shrink,
            Self::Squeeze,
            Self::Slow,
            Self::Hang,
            Self::Break,
            Self::Mend,
        ];
        let on_node = [
            Self::Evacuate,
            Self::Kill,
            Self::Stop,
            Self::Start,
            Self::Upgrade,
            Self::Pause,
            Self::Continue,
            Self::Cut,
        ];
        let place = Place { node, directory };
        let others = [
            Self::Resize(place, bytes),
            Self::Retain(bytes),
            Self::Relieve,
            Self::DeleteRecords,
            Self::Rejoin,
        ];

        let mut candidates =
            on_disk.map(|step| step(place)).into_iter().chain(on_node.map(|step| step(node))).chain(others);
        candidates.find(|step| Action::from(*step) == *action)
    }
}

impl From<Step> for Action {
    fn from(step: Step) -> Self {
        let disk =
            |action, place: Place| Self::Disk(action, place.node.into(), Disks::Index(place.directory));
        let node = |action, id: i32| Self::Node(action, id.into());
        let flood = |action| Self::Topic(action, FLOOD.into());

        match step {
            Step::Fill(place) => disk(DiskAction::Fill, place),
            Step::Unfill(place) => disk(DiskAction::Free, place),
            Step::Shrink(place) => disk(DiskAction::Shrink, place),
            Step::Squeeze(place) => disk(DiskAction::Squeeze, place),
            Step::Resize(place, bytes) => disk(DiskAction::Resize(bytes), place),
            Step::Slow(place) => disk(DiskAction::Slow(SLOW_BYTES_PER_SECOND), place),
            Step::Hang(place) => disk(DiskAction::Hang, place),
            Step::Break(place) => disk(DiskAction::Break, place),
            Step::Mend(place) => disk(DiskAction::Repair, place),
            Step::Relieve => flood(TopicAction::Recreate),
            Step::DeleteRecords => flood(TopicAction::DeleteRecords),
            Step::Retain(bytes) => {
                flood(TopicAction::Configure([("retention.bytes".into(), bytes.to_string())].into()))
            }
            Step::Evacuate(id) => flood(TopicAction::Evacuate(id.into())),
            Step::Kill(id) => node(NodeAction::Kill, id),
            Step::Stop(id) => node(NodeAction::Stop, id),
            Step::Start(id) => node(NodeAction::Start, id),
            Step::Upgrade(id) => node(NodeAction::Upgrade, id),
            Step::Pause(id) => node(NodeAction::Pause, id),
            Step::Continue(id) => node(NodeAction::Resume, id),
            Step::Cut(id) => node(NodeAction::Isolate, id),
            Step::Rejoin => Self::Rejoin,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Layout;
    use crate::step::Steps;

    #[test]
    fn every_step_converts_to_an_action_and_back() {
        let steps = Steps::new(7, &Layout { links: true, ..Layout::new(3, 2) }).take(2_000);
        for step in steps.chain([Step::Slow(Place { node: 1, directory: 1 })]) {
            assert_eq!(Step::of(&step.into()), Some(step));
        }
        assert_eq!(Step::of(&Action::Node(NodeAction::PowerLoss, 1.into())), None);
    }

    #[test]
    fn only_a_cluster_with_faults_may_refuse() {
        let steps = vec![Step::DeleteRecords, Step::Kill(1), Step::DeleteRecords, Step::Start(1)];
        let script = Script { nodes: 3, directories: 1, directory_bytes: 96 * MIB, links: false, steps };
        let may_fail: Vec<_> = script.plan().steps.iter().map(|step| step.may_fail).collect();
        assert_eq!(may_fail, [false, false, true, false, false]);
    }
}
