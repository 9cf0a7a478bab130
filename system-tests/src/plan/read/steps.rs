//! Parses the steps of a scenario file.

use std::time::Duration;

use quotafs::fault::{Faults, Rule};

use super::fields::{Field, Fields, Result};
use super::properties::{broker_problem, topic_problem};
use super::workloads::{PARTITIONS_MAX, command};
use super::{DISK_BYTES_MAX, client_faults, defined, node_id, node_ids, topic_name};
use crate::plan::action::{
    Action, DiskAction, Disks, NodeAction, Nodes, RISKS, SLOW_BYTES_PER_SECOND, SegmentAction, StoreAction,
    TopicAction,
};
use crate::plan::{ApplicationAction, Condition, Plan, PlanStep, Start, Task};

const ACTIONS: &str = "fill, free, shrink, squeeze, resize, limit-files, slow, hang, break, lose-writes, fault, \
    repair, corrupt, delete-files, wipe, kill, stop, start, restart, upgrade, pause, resume, power-loss, \
    restore-files, set-clock, isolate, rejoin, heal, delete-topic, recreate-topic, delete-records, configure-topic, \
    add-partitions, reassign, evacuate, move-replicas, elect-leaders, configure-brokers, sleep, run, \
    start-application, stop-application, copy, restore-copy, start-copy, change-address, close-controller-port, \
    unmount-store, fill-store, break-store, repair-store, corrupt-segment, delete-segment, follow-advice, \
    drop-damaged, confirm-removal, accept-loss, delay-responses, reset-connections, lose-responses, fail-requests, \
    repair-clients, kill-application, pause-application, resume-application, create-topic, start-producer, \
    stop-producer, start-consumer, read-back, terminate, start-refused, run-on-disk";

pub(super) fn step(table: &Fields<'_>, plan: &Plan) -> Result<PlanStep> {
    let reader = Reader { table, plan };
    let start = match (table.get("at"), table.get("after")) {
        (Some(_), Some(after)) => return Err(after.invalid("a step has `at` or `after`, not both")),
        (Some(at), None) => reader.at(at)?,
        (None, after) => Start::After(after.map_or(Ok(Duration::ZERO), Field::duration)?),
    };
    let task = match (table.get("do"), table.get("wait"), table.get("expect")) {
        (Some(action), None, None) => reader.task(action)?,
        (None, Some(condition), None) => Task::Wait(reader.condition(condition)?),
        (None, None, Some(field)) => {
            let condition = reader.condition(field)?;
            let duration = table.optional("for", Field::duration)?;
            if matches!(condition, Condition::Progress(..)) && duration.is_none() {
                return Err(table.invalid("needs `for`, the time in which the records must be acknowledged"));
            }
            Task::Expect(condition, duration.unwrap_or_default())
        }
        _ => return Err(table.invalid("needs exactly one of `do`, `wait` and `expect`")),
    };
    let timeout = table.optional("timeout", Field::duration)?;
    Ok(PlanStep {
        start,
        task,
        timeout,
        label: table.optional("label", label)?,
        may_fail: table.optional("may_fail", Field::boolean)?.unwrap_or(false),
    })
}

fn label(field: Field<'_>) -> Result<String> {
    let text = field.text()?;
    if text.trim().is_empty() || text.contains(char::is_control) {
        return Err(field.expected("one line of text"));
    }
    Ok(text.into())
}

/// Parses a step and validates its config values. Steps with `may_fail` are exempt, since they may set an invalid
/// value on purpose.
pub(super) fn step_with_valid_properties(table: &Fields<'_>, plan: &Plan) -> Result<PlanStep> {
    let step = step(table, plan)?;
    let problem = match &step.task {
        _ if step.may_fail => return Ok(step),
        Task::Do(Action::Topic(TopicAction::Configure(_), _)) => topic_problem,
        Task::Do(Action::ConfigureBrokers(_)) => broker_problem,
        _ => return Ok(step),
    };
    table.required("config")?.settings(problem)?;
    Ok(step)
}

pub(super) struct Reader<'a, 'b> {
    pub(super) table: &'a Fields<'b>,
    pub(super) plan: &'a Plan,
}

impl Reader<'_, '_> {
    fn at(&self, field: Field<'_>) -> Result<Start> {
        let time = field.duration()?;
        let earlier = self.plan.steps.iter().rev().find_map(|step| match step.start {
            Start::At(time) => Some(time),
            Start::After(_) => None,
        });
        match earlier.filter(|earlier| *earlier > time).map(humantime::format_duration) {
            Some(earlier) => {
                Err(field.invalid(format!("steps run in order, and an earlier one is at {earlier}")))
            }
            None => Ok(Start::At(time)),
        }
    }

    /// Reads the name of the step's action or condition, and uses it to identify the step in later error messages.
    pub(super) fn kind<'a>(&self, field: Field<'a>) -> Result<&'a str> {
        let name = field.text()?;
        self.table.title.replace(format!("the step `{}`", name.escape_debug()));
        Ok(name)
    }

    fn task(&self, field: Field<'_>) -> Result<Task> {
        let name = self.kind(field)?;
        if let Some(action) = self.disk_action(name)? {
            return Ok(Task::Do(Action::Disk(action, self.nodes()?, self.disks()?)));
        }
        if let Some(action) = self.node_action(name)? {
            self.check_roles(field, action)?;
            let is_everywhere = action == NodeAction::Heal && self.table.get("node").is_none();
            return Ok(Task::Do(Action::Node(
                action,
                if is_everywhere { Nodes::All } else { self.nodes()? },
            )));
        }
        if let Some(action) = self.topic_action(name)? {
            let topic = self.topic_for(&action)?;
            return Ok(Task::Do(Action::Topic(action, topic)));
        }
        if let Some(fault) = client_faults::fault(name, self.table, self.plan)? {
            return Ok(Task::Do(Action::Client(fault, self.optional_nodes()?)));
        }
        let on_store = [StoreAction::Unmount, StoreAction::Fill, StoreAction::Break, StoreAction::Repair];
        if let Some(action) = on_store.into_iter().find(|action| action.name() == name) {
            self.check_store(field)?;
            return Ok(Task::Do(Action::Store(action)));
        }
        if let Some(action) = ApplicationAction::ALL.into_iter().find(|action| action.name() == name) {
            return Ok(Task::Application(action, self.application()?));
        }
        Ok(match name {
            "follow-advice" => Task::Do(Action::FollowAdvice(self.nodes()?, self.risk()?)),
            "repair-clients" => Task::Do(Action::RepairClients(self.optional_nodes()?)),
            "rejoin" => Task::Do(Action::Rejoin),
            "elect-leaders" => Task::Do(Action::ElectLeaders),
            "configure-brokers" => {
                Task::Do(Action::ConfigureBrokers(self.table.required("config")?.settings(|_, _| None)?))
            }
            "accept-loss" => Task::AcceptLoss(self.topic()?),
            "sleep" => Task::Sleep(self.table.required("for")?.duration()?),
            "run" => Task::Run(command(self.table.required("command")?)?),
            "start-refused" => Task::Do(Action::StartRefused(self.nodes()?, self.text("contains")?)),
            "start-producer" => Task::StartProducer(self.produced_topic()?),
            "stop-producer" => Task::StopProducer {
                topic: self.produced_topic()?,
                abandon: self.table.optional("abandon", Field::boolean)?.unwrap_or(false),
            },
            "start-consumer" => Task::StartConsumer(self.defined_group()?),
            "read-back" => Task::ReadBack(self.checked_topic()?),
            _ => return Err(field.invalid(format!("unknown action {name:?}; the actions are {ACTIONS}"))),
        })
    }

    pub(super) fn text(&self, key: &'static str) -> Result<String> {
        self.table.required(key)?.text().map(String::from)
    }

    pub(super) fn topic(&self) -> Result<String> {
        topic_name(self.table.required("topic")?, self.plan)
    }

    pub(super) fn produced_topic(&self) -> Result<String> {
        let topics = self.plan.producers.iter().map(|producer| &producer.load.topic);
        defined(self.table.required("topic")?, "[[producer]] for", topics)
    }

    fn checked_topic(&self) -> Result<String> {
        let checked = self.plan.producers.iter().filter(|producer| producer.check);
        defined(
            self.table.required("topic")?,
            "checked [[producer]] for",
            checked.map(|producer| &producer.load.topic),
        )
    }

    pub(super) fn defined_group(&self) -> Result<String> {
        let groups = self.plan.consumers.iter().map(|consumer| &consumer.group);
        defined(self.table.required("group")?, "[[consumer]] of the group", groups)
    }

    fn check_roles(&self, field: Field<'_>, action: NodeAction) -> Result<()> {
        match (action, self.plan.cluster.separate_controller) {
            (NodeAction::CloseControllerPort, true) => {
                Err(field.invalid("steps cannot select a separate controller"))
            }
            _ => Ok(()),
        }
    }

    fn check_store(&self, field: Field<'_>) -> Result<()> {
        match self.plan.cluster.remote_storage {
            true => Ok(()),
            false => Err(field.invalid("it needs `remote_storage = true` in [cluster]")),
        }
    }

    fn risk(&self) -> Result<&'static str> {
        let [least, ..] = RISKS;
        let Some(field) = self.table.get("risk") else { return Ok(least) };
        let risk = RISKS.into_iter().find(|risk| field.as_text() == Some(risk));
        risk.ok_or_else(|| field.expected(format!("one of {}", RISKS.join(", "))))
    }

    fn segment_action(&self, action: SegmentAction) -> Result<TopicAction> {
        let offloaded = self.table.optional("offloaded", |field| {
            self.check_store(field)?;
            field.boolean()
        })?;
        Ok(TopicAction::Segment { action, nodes: self.nodes()?, offloaded: offloaded.unwrap_or(false) })
    }

    fn disk_action(&self, name: &str) -> Result<Option<DiskAction>> {
        use DiskAction::{
            Break, Corrupt, DeleteFiles, Fill, Free, Hang, LoseWrites, Repair, Shrink, Squeeze, Wipe,
        };
        let table = self.table;
        Ok(Some(match name {
            "resize" => DiskAction::Resize(table.required("size")?.size(4 << 10..=DISK_BYTES_MAX)?),
            "run-on-disk" => DiskAction::Run(self.text("command")?),
            "limit-files" => DiskAction::LimitFiles(
                table.optional("files", |files| files.integer(0..=1 << 30))?.unwrap_or(0),
            ),
            "slow" => DiskAction::Slow(
                table
                    .optional("rate", |rate| rate.size(1..=DISK_BYTES_MAX))?
                    .unwrap_or(SLOW_BYTES_PER_SECOND),
            ),
            "fault" => {
                let field = table.required("rule")?;
                let rule: Rule = field.deserialize()?;
                Faults::new(0, true).add(rule.clone()).map_err(|error| field.invalid(error))?;
                DiskAction::Fault(rule.into())
            }
            _ => {
                let all = [
                    Fill,
                    Free,
                    Shrink,
                    Squeeze,
                    Hang,
                    Break,
                    LoseWrites,
                    Repair,
                    Corrupt,
                    DeleteFiles,
                    Wipe,
                    DiskAction::Copy,
                    DiskAction::RestoreCopy,
                ];
                return Ok(all.into_iter().find(|action| action.name() == name));
            }
        }))
    }

    fn node_action(&self, name: &str) -> Result<Option<NodeAction>> {
        use NodeAction::{
            ChangeAddress, CloseControllerPort, ConfirmRemoval, DropDamaged, Heal, Isolate, Kill, Pause,
            PowerLoss, Restart, RestoreFiles, Resume, Start, StartCopy, Stop, Upgrade,
        };
        if name == "set-clock" {
            return Ok(Some(NodeAction::SetClock(self.table.required("offset")?.signed_seconds()?)));
        }
        let all =
            [Kill, Stop, Start, Restart, Upgrade, Pause, Resume, PowerLoss, RestoreFiles, Isolate, Heal];
        let others = [
            CloseControllerPort,
            ChangeAddress,
            StartCopy,
            DropDamaged,
            ConfirmRemoval,
            NodeAction::Terminate,
        ];
        Ok(all.into_iter().chain(others).find(|action| action.name() == name))
    }

    fn topic_action(&self, name: &str) -> Result<Option<TopicAction>> {
        let table = self.table;
        Ok(Some(match name {
            "create-topic" => TopicAction::Create,
            "delete-topic" => TopicAction::Delete,
            "recreate-topic" => TopicAction::Recreate,
            "delete-records" => TopicAction::DeleteRecords,
            "configure-topic" => TopicAction::Configure(table.required("config")?.settings(|_, _| None)?),
            "add-partitions" => {
                TopicAction::AddPartitions(table.required("count")?.integer(1..=PARTITIONS_MAX)?)
            }
            "reassign" => TopicAction::Reassign(node_ids(table.required("replicas")?, self.plan)?),
            "evacuate" => TopicAction::Evacuate(self.nodes()?),
            "corrupt-segment" => self.segment_action(SegmentAction::Corrupt)?,
            "delete-segment" => self.segment_action(SegmentAction::Delete)?,
            "move-replicas" => {
                TopicAction::MoveReplicas(self.nodes()?, self.index(table.required("directory")?)?)
            }
            _ => return Ok(None),
        }))
    }

    fn topic_for(&self, action: &TopicAction) -> Result<String> {
        let field = self.table.required("topic")?;
        let topic = topic_name(field, self.plan)?;
        let is_checked =
            self.plan.producers.iter().any(|producer| producer.check && producer.load.topic == topic);
        if is_checked && matches!(action, TopicAction::Delete | TopicAction::Recreate) {
            return Err(field.invalid(format!(
                "the records of {topic} are checked at the end; give its [[producer]] `check = false`"
            )));
        }
        let is_audited = self
            .plan
            .expectations
            .iter()
            .any(|expectation| expectation.input == topic || expectation.output == topic);
        if is_audited && matches!(action, TopicAction::Delete | TopicAction::Recreate) {
            return Err(field.invalid(format!("an [[expectation]] needs the records of {topic}")));
        }
        Ok(topic)
    }

    pub(super) fn application(&self) -> Result<String> {
        let names = self.plan.applications.iter().map(|application| &application.name);
        defined(self.table.required("application")?, "[[application]]", names)
    }

    fn optional_nodes(&self) -> Result<Option<Nodes>> {
        self.table.optional("node", |_| self.nodes())
    }

    pub(super) fn nodes(&self) -> Result<Nodes> {
        let field = self.table.required("node")?;
        let plan = self.plan;
        let selects = |step: &PlanStep| match &step.task {
            Task::Do(action) => action.nodes().is_some(),
            Task::Wait(condition) | Task::Expect(condition, _) => condition.nodes().is_some(),
            _ => false,
        };
        match field.as_text() {
            None if field.as_list().is_some() => node_ids(field, plan).map(Nodes::Ids),
            None => node_id(field, plan).map(Nodes::from),
            Some("all") => Ok(Nodes::All),
            Some("controller") if plan.cluster.separate_controller => {
                Err(field.invalid("steps cannot select a separate controller"))
            }
            Some("controller") => Ok(Nodes::Controller),
            Some("same") if plan.steps.iter().any(selects) => Ok(Nodes::Previous),
            Some("next") if plan.steps.iter().any(selects) => Ok(Nodes::Next),
            Some("same" | "next") => Err(field.invalid("no earlier step selects a node")),
            Some(text) => {
                let partition =
                    text.strip_prefix("leader of ").and_then(|partition| partition.rsplit_once('-'));
                let partition =
                    partition.and_then(|(topic, index)| Some((topic, index.parse::<u16>().ok()?)));
                let (topic, index) = partition.ok_or_else(|| {
                    field.expected("an id, a list of ids, \"all\", \"controller\", \"leader of TOPIC-PARTITION\", \"same\" or \"next\"")
                })?;
                match plan
                    .topics
                    .iter()
                    .any(|found| found.name == topic && usize::from(index) < found.replicas.len())
                {
                    true => Ok(Nodes::Leader(topic.into(), index.into())),
                    false => Err(field
                        .invalid(format!("no [[topic]] has a partition {}-{index}", topic.escape_debug()))),
                }
            }
        }
    }

    pub(super) fn disks(&self) -> Result<Disks> {
        let Some(field) = self.table.get("directory") else { return Ok(Disks::Logs) };
        match field.as_text() {
            None => self.index(field).map(Disks::Index),
            Some("logs") => Ok(Disks::Logs),
            Some("metadata") => Ok(Disks::Metadata),
            Some("all") => Ok(Disks::All),
            Some(_) => Err(field.expected("an index from 0, \"logs\", \"metadata\" or \"all\"")),
        }
    }

    pub(super) fn index(&self, field: Field<'_>) -> Result<usize> {
        field.integer(0..=self.plan.cluster.directories.saturating_sub(1))
    }
}
