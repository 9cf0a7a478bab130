//! Defines `Plan`, which describes a scenario's cluster, workloads and steps. Built-in scenarios, scenario files, soak
//! runs and console sessions are all represented as plans.

pub(crate) mod action;
mod condition;
mod read;
mod standard;
mod steps_json;
mod write;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;

pub(crate) use condition::{Condition, DIRECTORY_STATES, Leader, PartitionState};
pub(crate) use read::{parse, parse_step, parse_strictly, read_text};
pub(crate) use standard::{FLOOD, standard_plan};
pub use standard::{flood, flooding};
pub(crate) use steps_json::REFUSAL_TIMEOUT;
pub use steps_json::{Place, Script, Step};

use crate::check::output::Expectation;
use crate::clients::Input;
use crate::clients::operator::NewTopic;
use crate::clients::workload::{GroupType, Load};
use crate::cluster::{Features, Layout, MIB};
use action::{Action, DiskAction, NodeAction, Settings};

/// The version of the file format that this release writes.
const VERSION: u32 = 3;

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) name: String,
    pub(crate) description: String,
    /// The timeout of each step. Overrides the run's timeout.
    pub(crate) timeout: Option<Duration>,
    /// Whether all faults are undone before the final checks.
    pub(crate) heal: bool,
    pub(crate) cluster: ClusterShape,
    /// Properties of every node.
    pub(crate) broker: Settings,
    pub(crate) topics: Vec<NewTopic>,
    /// The topics that only a step creates.
    pub(crate) later_topics: BTreeSet<String>,
    pub(crate) producers: Vec<Producer>,
    pub(crate) consumers: Vec<Consumer>,
    pub(crate) applications: Vec<Application>,
    pub(crate) inputs: Vec<Input>,
    pub(crate) expectations: Vec<Expectation>,
    pub(crate) steps: Vec<PlanStep>,
    /// The working directory of commands.
    pub(crate) directory: PathBuf,
    /// That directory as a scenario file names it, unless it is the file's own.
    pub(crate) working_directory: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClusterShape {
    pub(crate) nodes: u8,
    pub(crate) directories: usize,
    pub(crate) directory_bytes: u64,
    pub(crate) metadata_bytes: u64,
    pub(crate) separate_controller: bool,
    /// Whether all of a node's log directories share one filesystem of size `directory_bytes`.
    pub(crate) shared_filesystem: bool,
    pub(crate) remote_storage: bool,
    pub(crate) secure: bool,
}

impl Default for ClusterShape {
    fn default() -> Self {
        Self {
            nodes: 3,
            directories: 1,
            directory_bytes: 256 * MIB,
            metadata_bytes: 256 * MIB,
            separate_controller: false,
            shared_filesystem: false,
            remote_storage: false,
            secure: false,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Producer {
    pub(crate) load: Load,
    /// Whether the producer's records are read back and checked.
    pub(crate) check: bool,
    /// The longest allowed wait for an acknowledgement.
    pub(crate) max_latency: Option<Duration>,
    /// Whether the producer also sends tombstones.
    pub(crate) tombstones: bool,
    /// Whether the producer starts before the first step.
    pub(crate) autostart: bool,
}

impl Producer {
    /// A producer whose records are checked.
    pub(crate) const fn new(load: Load) -> Self {
        Self { load, check: true, max_latency: None, tombstones: false, autostart: true }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Consumer {
    pub(crate) group: String,
    pub(crate) topic: String,
    pub(crate) members: u32,
    pub(crate) kind: GroupType,
    /// Whether the members start before the first step.
    pub(crate) autostart: bool,
}

/// A user-supplied program that runs against the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Application {
    pub(crate) name: String,
    pub(crate) command: CommandLine,
    pub(crate) environment: Settings,
    /// Whether the application starts automatically, with the producers and consumers.
    pub(crate) autostart: bool,
    /// Whether the scenario waits for the application to exit, instead of sending SIGTERM.
    pub(crate) wait_for_exit: bool,
    /// Whether the application is started again when it exits by itself, as by a service manager.
    pub(crate) restart: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CommandLine {
    Shell(String),
    /// A program and its arguments.
    Words(Vec<String>),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PlanStep {
    pub(crate) start: Start,
    pub(crate) task: Task,
    pub(crate) timeout: Option<Duration>,
    /// Whether the scenario continues after an error, which is still reported.
    pub(crate) may_fail: bool,
    /// The name to show in place of the task's description.
    pub(crate) label: Option<String>,
}

/// The time at which a step begins. It never begins before the previous one has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// Start this long after the workloads started.
    At(Duration),
    /// Start this long after the previous step ended.
    After(Duration),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Task {
    Do(Action),
    Sleep(Duration),
    Run(CommandLine),
    Application(ApplicationAction, String),
    StartProducer(String),
    /// Stops a topic's producer. With `abandon`, it does not wait for the records in flight.
    StopProducer {
        topic: String,
        abandon: bool,
    },
    StartConsumer(String),
    /// Stops a topic's producer, and checks the topic's records now as well as at the end.
    ReadBack(String),
    /// Declares that losing the records sent to this topic so far does not fail the scenario.
    AcceptLoss(String),
    Wait(Condition),
    /// The condition must hold now and throughout this duration.
    Expect(Condition, Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApplicationAction {
    Start,
    Stop,
    Kill,
    Pause,
    Resume,
}

impl ApplicationAction {
    const ALL: [Self; 5] = [Self::Start, Self::Stop, Self::Kill, Self::Pause, Self::Resume];

    const fn verb(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Resume => "resume",
        }
    }

    /// The action's name in scenario files.
    fn name(self) -> String {
        format!("{}-application", self.verb())
    }
}

impl fmt::Display for PlanStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.label {
            Some(label) => f.write_str(label),
            None => self.task.fmt(f),
        }
    }
}

impl From<Task> for PlanStep {
    fn from(task: Task) -> Self {
        Self { start: Start::After(Duration::ZERO), task, timeout: None, may_fail: false, label: None }
    }
}

impl From<Action> for PlanStep {
    fn from(action: Action) -> Self {
        Task::Do(action).into()
    }
}

impl Plan {
    /// Creates a plan with the given cluster and no workloads or steps.
    pub(crate) fn new(name: &str, cluster: ClusterShape) -> Self {
        Self {
            name: name.into(),
            description: String::new(),
            timeout: None,
            heal: true,
            cluster,
            broker: Settings::new(),
            topics: Vec::new(),
            later_topics: BTreeSet::new(),
            producers: Vec::new(),
            consumers: Vec::new(),
            applications: Vec::new(),
            inputs: Vec::new(),
            expectations: Vec::new(),
            steps: Vec::new(),
            directory: ".".into(),
            working_directory: None,
        }
    }

    /// Fails if a producer or a group waits for a step that the plan lacks. The final checks would need it.
    pub(crate) fn check_complete(&self) -> anyhow::Result<()> {
        let has = |task| self.steps.iter().any(|step| step.task == task);
        for Producer { load, .. } in self.producers.iter().filter(|it| it.check && !it.autostart) {
            ensure!(
                has(Task::StartProducer(load.topic.clone())),
                "no step starts the producer of {}",
                load.topic
            );
        }
        for Consumer { group, .. } in self.consumers.iter().filter(|it| !it.autostart) {
            ensure!(has(Task::StartConsumer(group.clone())), "no step starts group {group}");
        }
        Ok(())
    }

    fn uses(&self, wanted: fn(&Action) -> bool) -> bool {
        self.steps.iter().any(|step| matches!(&step.task, Task::Do(action) if wanted(action)))
    }

    /// The optional cluster features that this scenario needs, such as proxies and security.
    pub(crate) fn features(&self) -> Features {
        Features {
            names: false,
            secure: self.cluster.secure,
            link_proxies: true,
            client_proxies: self.uses(|action| matches!(action, Action::Client(..))),
            control_sockets: false,
            shared_filesystem: self.cluster.shared_filesystem,
            remote_storage: self.cluster.remote_storage,
            internal_listener: self
                .uses(|action| matches!(action, Action::Node(NodeAction::ChangeAddress, _))),
        }
    }

    /// The cluster layout, with support enabled for the faults that the steps inject.
    pub(crate) fn layout(&self) -> Layout {
        let ClusterShape { nodes, directories, directory_bytes, metadata_bytes, .. } = self.cluster;
        Layout {
            metadata_bytes,
            links: self.uses(|action| {
                matches!(
                    action,
                    Action::Node(NodeAction::Isolate | NodeAction::CloseControllerPort, _) | Action::Rejoin
                )
            }),
            clocks: self.uses(|action| matches!(action, Action::Node(NodeAction::SetClock(_), _))),
            power_loss: self.uses(|action| {
                matches!(
                    action,
                    Action::Node(NodeAction::PowerLoss, _) | Action::Disk(DiskAction::Fault(_), ..)
                )
            }),
            properties: self.broker.clone(),
            ..Layout::new(nodes, directories).directory_bytes(directory_bytes)
        }
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shell(script) => write!(f, "`{}`", script.trim().replace('\n', "; ")),
            Self::Words(words) => write!(f, "{words:?}"),
        }
    }
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Do(action) => action.fmt(f),
            Self::Sleep(duration) => write!(f, "sleep for {}", humantime::format_duration(*duration)),
            Self::Run(command) => write!(f, "run {command}"),
            Self::Application(ApplicationAction::Stop, name) => {
                write!(f, "stop application {name} with SIGTERM")
            }
            Self::Application(action, name) => write!(f, "{} application {name}", action.verb()),
            Self::StartProducer(topic) => write!(f, "start the producer of {topic}"),
            Self::StopProducer { topic, .. } => write!(f, "stop the producer of {topic}"),
            Self::StartConsumer(group) => write!(f, "start group {group}"),
            Self::ReadBack(topic) => write!(f, "check the records of {topic}"),
            Self::AcceptLoss(topic) => write!(f, "accept the loss of what was sent to {topic}"),
            Self::Wait(condition) => write!(f, "wait until {condition}"),
            Self::Expect(condition, duration) if duration.is_zero() => write!(f, "expect that {condition}"),
            Self::Expect(condition, duration) => {
                write!(f, "expect for {} that {condition}", humantime::format_duration(*duration))
            }
        }
    }
}
