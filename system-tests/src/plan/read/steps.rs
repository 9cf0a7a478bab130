//! Parses the steps of a scenario file.

use std::time::Duration;

use quotafs::fault::{Faults, Rule};

use super::fields::{Field, Fields, Result};
use super::properties::{broker_problem, topic_problem};
use super::workloads::{PARTITIONS_MAX, command};
use super::{DISK_BYTES_MAX, client_faults, defined, expectations, node_id, node_ids, topic_name};
use crate::action::{
    Action, DiskAction, Disks, NodeAction, Nodes, RISKS, SLOW_BYTES_PER_SECOND, SegmentAction, StoreAction,
    TopicAction,
};
use crate::plan::{Condition, DIRECTORY_STATES, Plan, PlanStep, Start, Task};

const ACTIONS: &str = "fill, free, shrink, squeeze, resize, limit-files, slow, hang, break, lose-writes, fault, \
    repair, corrupt, delete-files, wipe, kill, stop, start, restart, upgrade, pause, resume, power-loss, \
    restore-files, set-clock, isolate, rejoin, heal, delete-topic, recreate-topic, delete-records, configure-topic, \
    add-partitions, reassign, evacuate, move-replicas, elect-leaders, configure-brokers, sleep, run, \
    start-application, stop-application, copy, restore-copy, start-copy, change-address, close-controller-port, \
    unmount-store, fill-store, break-store, repair-store, corrupt-segment, delete-segment, follow-advice, \
    drop-damaged, confirm-removal, accept-loss, delay-responses, reset-connections, lose-responses, fail-requests, \
    repair-clients, kill-application";
const CONDITIONS: &str = "in-sync, has-leader, no-leader, leads-nothing, out-of-sync, quorum-in-sync, online, \
    saturated, stalled, detached, offline, used-below, progress, caught-up, running, exited, log, output, finished, \
    command, commits, no-offsets, injected, written, processed";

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
        may_fail: table.optional("may_fail", Field::boolean)?.unwrap_or(false),
    })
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

struct Reader<'a, 'b> {
    table: &'a Fields<'b>,
    plan: &'a Plan,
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
    fn kind<'a>(&self, field: Field<'a>) -> Result<&'a str> {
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
        Ok(match name {
            "follow-advice" => Task::Do(Action::FollowAdvice(self.nodes()?, self.risk()?)),
            "repair-clients" => Task::Do(Action::RepairClients(self.optional_nodes()?)),
            "rejoin" => Task::Do(Action::Rejoin),
            "elect-leaders" => Task::Do(Action::ElectLeaders),
            "configure-brokers" => {
                Task::Do(Action::ConfigureBrokers(self.table.required("config")?.settings(|_, _| None)?))
            }
            "accept-loss" => Task::AcceptLoss(topic_name(self.table.required("topic")?, self.plan)?),
            "sleep" => Task::Sleep(self.table.required("for")?.duration()?),
            "run" => Task::Run(command(self.table.required("command")?)?),
            "start-application" => Task::StartApplication(self.application()?),
            "kill-application" => Task::KillApplication(self.application()?),
            "stop-application" => Task::StopApplication(self.application()?),
            _ => return Err(field.invalid(format!("unknown action {name:?}; the actions are {ACTIONS}"))),
        })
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
        let others = [CloseControllerPort, ChangeAddress, StartCopy, DropDamaged, ConfirmRemoval];
        Ok(all.into_iter().chain(others).find(|action| action.name() == name))
    }

    fn topic_action(&self, name: &str) -> Result<Option<TopicAction>> {
        let table = self.table;
        Ok(Some(match name {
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

    fn condition(&self, field: Field<'_>) -> Result<Condition> {
        let name = self.kind(field)?;
        let table = self.table;
        let plan = self.plan;
        if let Some(state) = DIRECTORY_STATES.into_iter().find(|state| *state == name) {
            return Ok(Condition::Directory(
                state,
                self.nodes()?,
                table.optional("directory", |index| self.index(index))?,
            ));
        }
        let topic = || table.optional("topic", |topic| topic_name(topic, plan));
        let contains = || table.required("contains")?.text().map(String::from);
        Ok(match name {
            "in-sync" => Condition::InSync(topic()?),
            "has-leader" => Condition::HasLeader(topic()?),
            "no-leader" => Condition::NoLeader(topic()?),
            "leads-nothing" => Condition::LeadsNothing(self.nodes()?, topic()?),
            "out-of-sync" => Condition::OutOfSync(self.nodes()?, topic()?),
            "quorum-in-sync" => Condition::QuorumInSync,
            "used-below" => Condition::UsedBelow(
                self.nodes()?,
                self.disks()?,
                table.required("size")?.size(1..=DISK_BYTES_MAX)?,
            ),
            "progress" => Condition::Progress(
                defined(
                    table.required("topic")?,
                    "[[producer]] for",
                    plan.producers.iter().map(|producer| &producer.load.topic),
                )?,
                table.optional("records", |records| records.integer(1..=1 << 40))?.unwrap_or(100),
            ),
            "caught-up" => Condition::CaughtUp(self.group()?),
            "commits" => Condition::Commits {
                group: self.unused_group()?,
                topic: topic_name(table.required("topic")?, plan)?,
            },
            "no-offsets" => Condition::NoOffsets {
                group: super::name(table.required("group")?)?.into(),
                topic: topic_name(table.required("topic")?, plan)?,
            },
            "injected" => client_faults::injected(table, plan)?,
            "written" => expectations::written(table, plan)?,
            "processed" => expectations::processed(table, plan)?,
            "running" => Condition::Running(self.nodes()?),
            "exited" => Condition::Exited(self.nodes()?),
            "log" => Condition::Log(self.nodes()?, contains()?),
            "output" => Condition::Output(self.application()?, contains()?),
            "finished" => Condition::Finished(self.application()?),
            "command" => Condition::Command(command(table.required("command")?)?),
            _ => {
                return Err(
                    field.invalid(format!("unknown condition {name:?}; the conditions are {CONDITIONS}"))
                );
            }
        })
    }

    fn application(&self) -> Result<String> {
        let names = self.plan.applications.iter().map(|application| &application.name);
        defined(self.table.required("application")?, "[[application]]", names)
    }

    /// Reads the name of the consumer group that a step expects to catch up. Fails if no producer writes to the
    /// group's topic, because the group would have nothing to read.
    fn group(&self) -> Result<String> {
        let field = self.table.required("group")?;
        let group = defined(
            field,
            "[[consumer]] of the group",
            self.plan.consumers.iter().map(|consumer| &consumer.group),
        )?;
        let is_written =
            |topic: &String| self.plan.producers.iter().any(|producer| producer.load.topic == *topic);
        match self
            .plan
            .consumers
            .iter()
            .any(|consumer| consumer.group == group && is_written(&consumer.topic))
        {
            true => Ok(group),
            false => Err(field.invalid(format!("the topic of {group} has no [[producer]]"))),
        }
    }

    /// Reads the name of a group that must have no consumers, because a non-empty group rejects commits from
    /// non-members.
    fn unused_group(&self) -> Result<String> {
        let field = self.table.required("group")?;
        let group = super::name(field)?;
        match self.plan.consumers.iter().any(|consumer| consumer.group == group) {
            true => Err(field.invalid(format!("{group} has a [[consumer]]; name another group"))),
            false => Ok(group.into()),
        }
    }

    fn optional_nodes(&self) -> Result<Option<Nodes>> {
        self.table.optional("node", |_| self.nodes())
    }

    fn nodes(&self) -> Result<Nodes> {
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
            Some("same") => Err(field.invalid("no earlier step selects a node")),
            Some(text) => {
                let partition =
                    text.strip_prefix("leader of ").and_then(|partition| partition.rsplit_once('-'));
                let partition =
                    partition.and_then(|(topic, index)| Some((topic, index.parse::<u16>().ok()?)));
                let (topic, index) = partition.ok_or_else(|| {
                    field.expected("an id, a list of ids, \"all\", \"controller\", \"leader of TOPIC-PARTITION\" or \"same\"")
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

    fn disks(&self) -> Result<Disks> {
        let Some(field) = self.table.get("directory") else { return Ok(Disks::Logs) };
        match field.as_text() {
            None => self.index(field).map(Disks::Index),
            Some("logs") => Ok(Disks::Logs),
            Some("metadata") => Ok(Disks::Metadata),
            Some("all") => Ok(Disks::All),
            Some(_) => Err(field.expected("an index from 0, \"logs\", \"metadata\" or \"all\"")),
        }
    }

    fn index(&self, field: Field<'_>) -> Result<usize> {
        field.integer(0..=self.plan.cluster.directories.saturating_sub(1))
    }
}
