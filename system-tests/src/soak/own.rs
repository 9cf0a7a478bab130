//! Draws faults for a user's own scenario file, in place of a random cluster and its workloads.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::Feature;
use super::setup::{IDLE, Setup};
use crate::plan::action::{Action, NodeAction, Nodes};
use crate::plan::{Application, ApplicationAction, Condition, FLOOD, Plan, Task};
use crate::proxy::client_faults::{ClientFault, Effect};

/// The lengths of an application's pause. The last outlasts the default `session.timeout.ms` of 45 s.
const PAUSES_S: [u64; 3] = [2, 12, 55];
const DOWNTIME: Duration = Duration::from_secs(1);
const CLIENT_FAULT_TIME: Duration = Duration::from_secs(4);

/// A scenario file to which each seed adds steps.
#[derive(Debug)]
pub(crate) struct OwnScenario(pub(super) Plan);

impl OwnScenario {
    pub(crate) fn new(mut plan: Plan) -> anyhow::Result<Self> {
        for name in [FLOOD, IDLE] {
            ensure!(
                plan.topics.iter().all(|topic| topic.name != name),
                "the soak needs the topic name `{name}` for itself"
            );
        }
        ensure!(
            plan.heal,
            "the soak removes its faults at the end, so the scenario cannot have `heal = false`"
        );
        // A failing seed is saved in another directory, and its commands must still run in this one.
        plan.directory = std::path::absolute(&plan.directory)?;
        plan.working_directory =
            Some(plan.directory.to_str().context("its directory's name is not UTF-8")?.into());
        // The drawn faults need a healthy cluster to begin with.
        if plan.steps.iter().any(|step| matches!(step.task, Task::Do(_))) {
            plan.steps.push(Action::Node(NodeAction::Heal, Nodes::All).into());
            plan.steps.push(Task::Wait(Condition::Running(Nodes::All)).into());
        }
        Ok(Self(plan))
    }

    pub(super) fn setup(&self) -> Setup {
        let plan = &self.0;
        let number = |key: &str| plan.broker.get(key).and_then(|value| value.trim().parse().ok());
        let internal = ["offsets.topic", "transaction.state.log"]
            .map(|topic| number(&format!("{topic}.replication.factor")));
        let own =
            plan.topics.iter().flat_map(|topic| &topic.replicas).map(|ids| u8::try_from(ids.len()).ok());
        let replicas = own.chain(internal).flatten().fold(plan.cluster.nodes.min(3), u8::min);
        let changes = plan.steps.iter().filter_map(|step| match &step.task {
            Task::Do(Action::ConfigureBrokers(settings)) => Some(settings),
            _ => None,
        });
        let minimums = changes.chain([&plan.broker]).filter_map(|it| it.get("min.insync.replicas"));
        let min_isr = minimums.filter_map(|value| value.trim().parse().ok()).fold(1, u8::max);
        Setup { shape: plan.cluster, replicas, min_isr, features: BTreeSet::new() }
    }

    /// Whether the cluster keeps every record through this kind of fault, whatever its topics' settings are.
    pub(super) fn tolerates(feature: Feature) -> bool {
        use Feature as F;
        [
            F::ForeignFile,
            F::FullDisk,
            F::NoInodes,
            F::FullMetadata,
            F::SlowDisk,
            F::Crash,
            F::Restart,
            F::Pause,
            F::Partition,
            F::Firewall,
        ]
        .contains(&feature)
    }

    /// Whether an application runs after the file's own steps. A batch job may have finished.
    fn keeps_running(&self, application: &Application) -> bool {
        let last = self.0.steps.iter().rev().find_map(|step| match &step.task {
            Task::Application(action, name) if *name == application.name => Some(*action),
            Task::Wait(Condition::Finished(name)) | Task::Expect(Condition::Finished(name), _)
                if *name == application.name =>
            {
                Some(ApplicationAction::Stop)
            }
            _ => None,
        });
        !application.wait_for_exit
            && matches!(last, None | Some(ApplicationAction::Start | ApplicationAction::Resume))
    }

    /// The steps of one event of a fault that only applications have. `None` for other kinds.
    pub(super) fn draw(&self, feature: Feature, random: &mut StdRng) -> Option<Vec<Task>> {
        use ApplicationAction::{Kill, Pause, Resume, Start, Stop};
        let services = Vec::from_iter(self.0.applications.iter().filter(|it| self.keeps_running(it)));
        let (begin, length, end) = match feature {
            Feature::ApplicationPause => (Pause, Duration::from_secs(*PAUSES_S.choose(random)?), Resume),
            Feature::ApplicationCrash => (Kill, DOWNTIME, Start),
            Feature::ApplicationRestart => (Stop, DOWNTIME, Start),
            Feature::ClientFaults => {
                let effect =
                    *[Effect::Reset, Effect::LoseResponse, Effect::Delay(DOWNTIME)].choose(random)?;
                let fault = ClientFault {
                    effect,
                    apis: Vec::new(),
                    topic: None,
                    client_id: None,
                    every: 3,
                    count: None,
                };
                let [begin, end] = [Action::Client(fault, None), Action::RepairClients(None)].map(Task::Do);
                return Some(vec![begin, Task::Sleep(CLIENT_FAULT_TIME), end]);
            }
            _ => return None,
        };
        let name = &services.choose(random)?.name;
        Some(vec![
            Task::Application(begin, name.clone()),
            Task::Sleep(length),
            Task::Application(end, name.clone()),
        ])
    }
}
