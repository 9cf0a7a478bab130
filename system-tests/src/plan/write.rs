//! Writes a plan as a scenario file.

use std::fmt::Write as _;
use std::time::Duration;

use quotafs::Size;
use toml::Value;

use super::{CommandLine, Condition, Leader, Plan, PlanStep, Start, Task, VERSION};
use crate::plan::action::{Action, DiskAction, Disks, NodeAction, Nodes, Settings, TopicAction};
use crate::proxy::client_faults::{ClientFault, Effect};

/// The lines of a TOML table, in the order in which they are set.
#[derive(Default)]
struct Table(String);

impl Table {
    fn set(&mut self, key: &str, value: impl Into<Value>) -> &mut Self {
        // Writing to a string cannot fail.
        let _ = writeln!(self.0, "{key} = {}", value.into());
        self
    }

    fn set_some(&mut self, key: &str, value: Option<impl Into<Value>>) -> &mut Self {
        match value {
            Some(value) => self.set(key, value),
            None => self,
        }
    }

    /// Sets a flag whose default is true, if it is false.
    fn unless_true(&mut self, key: &str, value: bool) -> &mut Self {
        if value { self } else { self.set(key, false) }
    }

    fn settings(&mut self, key: &str, settings: &Settings) -> &mut Self {
        self.set_some(key, (!settings.is_empty()).then(|| settings.clone()))
    }

    fn header(&mut self, header: &str) -> &mut Self {
        let _ = writeln!(self.0, "\n{header}");
        self
    }
}

impl Plan {
    /// Serializes the plan as a scenario file that [`super::parse`] can read.
    pub(crate) fn to_toml(&self) -> anyhow::Result<String> {
        let mut file = Table::default();
        file.set("version", VERSION)
            .set("name", self.name.as_str())
            .set("description", self.description.as_str())
            .set_some("working_directory", self.working_directory.as_deref())
            .set_some("timeout", self.timeout.map(duration))
            .unless_true("heal", self.heal);
        file.header("[cluster]")
            .set("nodes", self.cluster.nodes)
            .set("directories", number(self.cluster.directories))
            .set("directory_size", size(self.cluster.directory_bytes))
            .set("metadata_size", size(self.cluster.metadata_bytes))
            .set_some("separate_controller", self.cluster.separate_controller.then_some(true))
            .set_some("shared_filesystem", self.cluster.shared_filesystem.then_some(true))
            .set_some("remote_storage", self.cluster.remote_storage.then_some(true))
            .set_some("secure", self.cluster.secure.then_some(true));
        if !self.broker.is_empty() {
            file.header("[broker]");
        }
        for (key, value) in &self.broker {
            file.set(&Value::from(key.as_str()).to_string(), value.as_str());
        }
        self.write_workloads(&mut file);
        self.write_audits(&mut file);
        self.steps.iter().try_for_each(|step| write_step(file.header("[[step]]"), step))?;
        Ok(file.0)
    }

    fn write_audits(&self, file: &mut Table) {
        for input in &self.inputs {
            file.header("[[input]]")
                .set("topic", input.topic.as_str())
                .set_some("records", input.records)
                .set("rate", input.records_per_second)
                .set("keys", input.keys)
                .set("key", input.key.as_str())
                .set("value", input.value.as_str())
                .settings("headers", &input.headers);
        }
        for expectation in &self.expectations {
            file.header("[[expectation]]")
                .set("input", expectation.input.as_str())
                .set("output", expectation.output.as_str())
                .set_some("group", expectation.group.as_deref())
                .set("match", expectation.input_id.to_string())
                .set("output_match", expectation.output_id.to_string())
                .set("delivery", expectation.delivery.name())
                .set("ordered", expectation.ordered)
                .set("allow_unmatched", expectation.allow_unmatched);
        }
    }

    fn write_workloads(&self, file: &mut Table) {
        for topic in &self.topics {
            file.header("[[topic]]")
                .set("name", topic.name.as_str())
                .set("replicas", topic.replicas.clone())
                .unless_true("create", !self.later_topics.contains(&topic.name))
                .settings("config", &topic.configs);
        }
        for producer in &self.producers {
            let load = &producer.load;
            file.header("[[producer]]")
                .set("topic", load.topic.as_str())
                .set("count", load.producers)
                .set("rate", load.records_per_second.map_or_else(|| "unlimited".into(), Value::from))
                .set("record_size", size(load.record_bytes as u64))
                .set_some("transaction_records", load.transaction_records)
                .unless_true("check", producer.check)
                .unless_true("autostart", producer.autostart)
                .set_some("tombstones", producer.tombstones.then_some(true))
                .set_some("max_latency", producer.max_latency.map(duration))
                .settings("config", &load.client.iter().cloned().collect());
        }
        for consumer in &self.consumers {
            file.header("[[consumer]]")
                .set("group", consumer.group.as_str())
                .set("topic", consumer.topic.as_str())
                .set("members", consumer.members)
                .set("type", consumer.kind.name())
                .unless_true("autostart", consumer.autostart);
        }
        for application in &self.applications {
            file.header("[[application]]")
                .set("name", application.name.as_str())
                .set("command", &application.command)
                .settings("env", &application.environment)
                .set("autostart", application.autostart)
                .set("wait_for_exit", application.wait_for_exit)
                .set("restart", application.restart);
        }
    }
}

fn write_step(table: &mut Table, step: &PlanStep) -> anyhow::Result<()> {
    match step.start {
        Start::At(time) => table.set("at", duration(time)),
        Start::After(delay) => table.set_some("after", (!delay.is_zero()).then(|| duration(delay))),
    };
    match &step.task {
        Task::Do(action) => write_action(table.set("do", action.name()), action)?,
        Task::Sleep(time) => table.set("do", "sleep").set("for", duration(*time)),
        Task::Run(command) => table.set("do", "run").set("command", command),
        Task::Application(action, name) => table.set("do", action.name()).set("application", name.as_str()),
        Task::StartProducer(topic) => table.set("do", "start-producer").set("topic", topic.as_str()),
        Task::StopProducer { topic, abandon } => {
            table.set("do", "stop-producer").set("topic", topic.as_str()).set("abandon", *abandon)
        }
        Task::StartConsumer(group) => table.set("do", "start-consumer").set("group", group.as_str()),
        Task::ReadBack(topic) => table.set("do", "read-back").set("topic", topic.as_str()),
        Task::AcceptLoss(topic) => table.set("do", "accept-loss").set("topic", topic.as_str()),
        Task::Wait(condition) => write_condition(table.set("wait", condition.name()), condition),
        Task::Expect(condition, time) => write_condition(table.set("expect", condition.name()), condition)
            .set_some("for", (!time.is_zero()).then(|| duration(*time))),
    };
    table.set_some("timeout", step.timeout.map(duration)).set_some("may_fail", step.may_fail.then_some(true));
    table.set_some("label", step.label.as_deref());
    Ok(())
}

fn write_action<'a>(table: &'a mut Table, action: &Action) -> anyhow::Result<&'a mut Table> {
    table.set_some("node", action.nodes());
    match action {
        Action::Disk(_, _, disks) => table.set("directory", *disks),
        Action::Topic(_, topic) => table.set("topic", topic.as_str()),
        _ => table,
    };
    Ok(match action {
        Action::Disk(DiskAction::Resize(bytes), ..) => table.set("size", size(*bytes)),
        Action::Disk(DiskAction::LimitFiles(files), ..) => table.set("files", number(*files)),
        Action::Disk(DiskAction::Slow(rate), ..) => table.set("rate", size(*rate)),
        Action::Disk(DiskAction::Fault(rule), ..) => table.set("rule", Value::try_from(rule)?),
        Action::Disk(DiskAction::Run(script), ..) => table.set("command", script.as_str()),
        Action::StartRefused(_, cause) => table.set("contains", cause.as_str()),
        Action::Node(NodeAction::SetClock(ahead_s), _) => table.set("offset", format!("{ahead_s:+}s")),
        Action::Topic(TopicAction::Configure(settings), _) | Action::ConfigureBrokers(settings) => {
            table.set("config", settings.clone())
        }
        Action::Client(fault, _) => write_client_fault(table, fault),
        Action::FollowAdvice(_, risk) => table.set("risk", *risk),
        Action::Topic(TopicAction::Segment { offloaded: true, .. }, _) => table.set("offloaded", true),
        Action::Topic(TopicAction::AddPartitions(count), _) => table.set("count", *count),
        Action::Topic(TopicAction::Reassign(replicas), _) => table.set("replicas", replicas.clone()),
        Action::Topic(TopicAction::MoveReplicas(_, index), _) => table.set("directory", number(*index)),
        _ => table,
    })
}

fn write_client_fault<'a>(table: &'a mut Table, fault: &ClientFault) -> &'a mut Table {
    match fault.effect {
        Effect::Delay(latency) => table.set("latency", duration(latency)),
        Effect::Fail(error) => table.set("error", error.to_string()),
        Effect::Reset | Effect::LoseResponse => table,
    };
    table
        .set_some("api", (!fault.apis.is_empty()).then(|| fault.apis.clone()))
        .set_some("topic", fault.topic.as_deref())
        .set_some("client_id", fault.client_id.as_deref())
        .set_some("every", (fault.every > 1).then_some(fault.every))
        .set_some("count", fault.count)
}

fn write_condition<'a>(table: &'a mut Table, condition: &Condition) -> &'a mut Table {
    table.set_some("node", condition.nodes());
    match condition {
        Condition::InSync(topic)
        | Condition::HasLeader(topic)
        | Condition::NoLeader(topic)
        | Condition::LeadsNothing(_, topic)
        | Condition::OutOfSync(_, topic) => table.set_some("topic", topic.as_deref()),
        Condition::Directory(_, _, index) => table.set_some("directory", index.map(number)),
        Condition::UsedBelow(_, disks, bytes) => table.set("directory", *disks).set("size", size(*bytes)),
        Condition::Progress(topic, records) => {
            table.set("topic", topic.as_str()).set("records", number(*records))
        }
        Condition::CaughtUp(group) => table.set("group", group.as_str()),
        Condition::Commits { group, topic } | Condition::NoOffsets { group, topic } => {
            table.set("group", group.as_str()).set("topic", topic.as_str())
        }
        Condition::Log(_, text) => table.set("contains", text.as_str()),
        Condition::Output(name, text) => {
            table.set("application", name.as_str()).set("contains", text.as_str())
        }
        Condition::Finished(name) => table.set("application", name.as_str()),
        Condition::Written(topic, records) => table.set("topic", topic.as_str()).set("records", *records),
        Condition::Partitions(topic, state) => {
            let leader = state.leader.map(|leader| match leader {
                Leader::Node(id) => Value::from(id),
                Leader::Preferred => "preferred".into(),
            });
            table
                .set("topic", topic.as_str())
                .set_some("leader", leader)
                .set_some("replicas", state.replicas.clone())
                .set_some("isr", state.isr.clone())
                .set_some("min_isr", state.min_isr.map(number))
        }
        Condition::OnDisk(_, disks, script) => table.set("directory", *disks).set("command", script.as_str()),
        Condition::Processed(topic) | Condition::Full(topic) | Condition::HasSpace(topic) => {
            table.set("topic", topic.as_str())
        }
        Condition::Injected(requests) => table.set("requests", *requests),
        Condition::Command(command) => table.set("command", command),
        Condition::QuorumInSync | Condition::Healthy(_) | Condition::Running(_) | Condition::Exited(_) => {
            table
        }
    }
}

fn number(number: impl TryInto<i64>) -> Value {
    number.try_into().unwrap_or(i64::MAX).into()
}

/// Formats a size, using a unit if the size is an exact multiple of it.
fn size(bytes: u64) -> Value {
    let text = Size(bytes).to_string();
    if text.parse::<Size>().is_ok_and(|size| size.0 == bytes) { text.into() } else { number(bytes) }
}

/// Formats a duration, truncated to milliseconds.
fn duration(duration: Duration) -> String {
    let text = format!("{}.{:03}", duration.as_secs(), duration.subsec_millis());
    format!("{}s", text.trim_end_matches('0').trim_end_matches('.'))
}

impl From<&Nodes> for Value {
    fn from(nodes: &Nodes) -> Self {
        match nodes {
            Nodes::Ids(ids) => match ids.as_slice() {
                [id] => (*id).into(),
                _ => ids.clone().into(),
            },
            Nodes::All => "all".into(),
            Nodes::Controller => "controller".into(),
            Nodes::Leader(topic, partition) => format!("leader of {topic}-{partition}").into(),
            Nodes::Previous => "same".into(),
            Nodes::Next => "next".into(),
        }
    }
}

impl From<Disks> for Value {
    fn from(disks: Disks) -> Self {
        match disks {
            Disks::Index(index) => number(index),
            Disks::Logs => "logs".into(),
            Disks::Metadata => "metadata".into(),
            Disks::All => "all".into(),
        }
    }
}

impl From<&CommandLine> for Value {
    fn from(command: &CommandLine) -> Self {
        match command {
            CommandLine::Shell(script) => script.as_str().into(),
            CommandLine::Words(words) => words.clone().into(),
        }
    }
}
