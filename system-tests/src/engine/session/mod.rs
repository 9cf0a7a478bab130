//! A running scenario: starts a plan's workloads, performs its steps, and checks the result.

mod applications;
mod conditions;
mod expectations;
mod finish;
mod output;
mod partitions;
mod program;
mod workloads;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use super::verdict::Auditor;
use super::{Injector, TestContext};
use crate::clients::Feeder;
use crate::clients::workload::{Group, GroupType, Producers, Written};
use crate::cluster::{Cluster, Node};
use crate::plan::action::Action;
use crate::plan::{self, Condition, Plan, PlanStep, Start, Task};
use crate::wait::{self, Probe, WaitError};
use program::{Launcher, Program};

/// The interval at which processes are checked between steps.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);

/// A running scenario: its cluster, producers, consumers and applications.
pub(crate) struct Session<'a> {
    pub(crate) context: &'a TestContext,
    plan: &'a Plan,
    pub(crate) injector: Injector<'a>,
    launcher: Launcher,
    /// The running producers, by topic.
    producers: BTreeMap<String, Producers>,
    /// What the checked producers that have stopped wrote, by topic. `None` once its final check is done.
    written: BTreeMap<String, Option<Written>>,
    /// The running consumer groups, by group ID.
    groups: BTreeMap<String, Group>,
    /// The latest process of each application that has been started.
    applications: BTreeMap<String, Program>,
    /// The producers of input for the applications under test, by topic.
    feeders: BTreeMap<String, Feeder>,
    auditors: Vec<Auditor>,
    /// The steps so far, which need not be in the plan.
    performed: Vec<PlanStep>,
    /// The nodes whose exit the current step waits for.
    expected_exits: Vec<i32>,
    /// When the workloads started. A step's `at` time is relative to this.
    origin: Instant,
}

impl<'a> Session<'a> {
    /// Creates the topics and starts the workloads.
    pub(crate) fn start(
        context: &'a TestContext,
        cluster: &'a mut Cluster,
        plan: &'a Plan,
    ) -> anyhow::Result<Self> {
        let launcher = Launcher {
            bootstrap: cluster.bootstrap(),
            working_directory: plan.directory.clone(),
            outputs: context.directory().into(),
        };
        let mut injector =
            Injector::new(cluster, plan.topics.clone(), plan.timeout.unwrap_or(context.timeout()))?;
        injector.deleted_topics.clone_from(&plan.later_topics);
        let unchecked = plan.producers.iter().filter(|producer| !producer.check);
        injector.unchecked_topics = unchecked.map(|producer| producer.load.topic.clone()).collect();
        let committing = plan.consumers.iter().filter(|consumer| consumer.kind != GroupType::Share);
        injector.groups = committing.map(|consumer| consumer.group.clone()).collect();

        let mut session = Self {
            context,
            plan,
            injector,
            launcher,
            producers: BTreeMap::new(),
            written: BTreeMap::new(),
            groups: BTreeMap::new(),
            applications: BTreeMap::new(),
            feeders: BTreeMap::new(),
            auditors: Vec::new(),
            performed: Vec::new(),
            expected_exits: Vec::new(),
            origin: Instant::now(),
        };
        session.show_property_warnings();
        session.start_workloads()?;
        session.origin = Instant::now();
        Ok(session)
    }

    /// Prints the brokers' warnings about unknown properties, so that a misspelt key is noticed.
    fn show_property_warnings(&self) {
        let log = self.injector.cluster.nodes().first().map(Node::log).unwrap_or_default();
        let warnings = log.lines().filter_map(|line| Some(line.split_once("WARN")?.1.trim()));
        for warning in warnings.filter(|warning| self.plan.broker.keys().any(|key| warning.contains(key))) {
            self.context.recorder().say(&format!("  ! node 1 warns: {warning}"));
        }
    }

    /// The time since the workloads started.
    pub(crate) fn elapsed(&self) -> Duration {
        self.origin.elapsed()
    }

    fn timeout(&self) -> Duration {
        self.plan.timeout.unwrap_or(self.context.timeout())
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        self.injector.cluster
    }

    /// Runs the step with these keys, which are written as in an inline table of a scenario file.
    pub(crate) fn step(&mut self, keys: &str) -> anyhow::Result<()> {
        self.run_step(&plan::parse_step(keys, &self.plan_so_far())?)
    }

    /// The plan, with the steps performed so far in place of its own.
    fn plan_so_far(&self) -> Plan {
        Plan { steps: self.performed.clone(), ..self.plan.clone() }
    }

    /// Runs each line of `lines` as a [`Self::step`].
    pub(crate) fn steps(&mut self, lines: &str) -> anyhow::Result<()> {
        lines.lines().map(str::trim).filter(|line| !line.is_empty()).try_for_each(|keys| self.step(keys))
    }

    /// Runs a step that scenario files have no action for.
    pub(crate) fn act<T>(
        &mut self,
        name: &str,
        action: impl FnOnce(&mut Cluster) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        self.context.step(name, || action(self.injector.cluster))
    }

    /// Waits for a condition that scenario files do not have.
    pub(crate) fn until<T>(
        &mut self,
        name: &str,
        mut probe: impl FnMut(&Cluster) -> anyhow::Result<Probe<T>>,
    ) -> anyhow::Result<T> {
        self.expected_exits.clear();
        self.context.step(name, || self.wait(self.timeout(), |session| probe(session.cluster())))
    }

    pub(super) fn run_step(&mut self, step: &PlanStep) -> anyhow::Result<()> {
        let context = self.context;
        let name = step.to_string();
        self.expected_exits.clear();
        let delay = match step.start {
            Start::At(time) => time.saturating_sub(self.elapsed()),
            Start::After(delay) => delay,
        };
        match &step.task {
            // This step expects a node to exit, so do not check for dead processes during the delay before it. The
            // check would report the exit as a failure.
            Task::Wait(Condition::Exited(_)) | Task::Expect(Condition::Exited(_), _) => {
                self.sleep(delay, |_| Ok(()))
            }
            _ => self.sleep(delay, Self::check_processes),
        }
        .with_context(|| format!("before `{name}`"))?;
        let timeout = step.timeout.unwrap_or(self.timeout());
        if !step.may_fail {
            return context.step(&name, || self.perform_and_print(&step.task, timeout));
        }
        match context.recorder().attempt(&name, || self.perform_and_print(&step.task, timeout)) {
            Err(error) if error.is::<ProcessFailed>() => Err(error.context(name)),
            // Ignore any other error, which `attempt` has already printed and recorded.
            _ => Ok(()),
        }
    }

    fn perform_and_print(&mut self, task: &Task, timeout: Duration) -> anyhow::Result<()> {
        let result = self.perform(task, timeout);
        for note in self.injector.notes.drain(..) {
            self.context.recorder().say(&format!("    {note}"));
        }
        result
    }

    /// Performs a task without recording a step in the report.
    pub(crate) fn perform(&mut self, task: &Task, timeout: Duration) -> anyhow::Result<()> {
        self.performed.push(task.clone().into());
        self.injector.timeout = timeout;
        if let Task::AcceptLoss(topic) | Task::Do(Action::Topic(_, topic)) = task {
            let watching = self
                .auditors
                .iter()
                .filter(|it| [&it.expectation.input, &it.expectation.output].contains(&topic));
            watching.for_each(Auditor::catch_up);
        }
        match task {
            Task::Do(action) => self.injector.apply(action),
            Task::Sleep(duration) => self.sleep(*duration, Self::check_processes),
            Task::Run(command) => self.run_command(command, timeout)?,
            Task::Application(action, name) => self.on_application(*action, name, timeout),
            Task::StartProducer(topic) => self.start_producer(topic),
            Task::StopProducer { topic, abandon } => self.stop_producer(topic, *abandon),
            Task::StartConsumer(group) => self.start_consumer(group),
            Task::ReadBack(topic) => self.read_back(topic),
            Task::AcceptLoss(topic) => {
                self.context.may_lose(self.cluster(), topic);
                Ok(())
            }
            Task::Wait(condition) => self.wait_for(condition, timeout),
            Task::Expect(condition, duration) => self.expect(condition, *duration, timeout),
        }
    }

    /// Fails if a node has exited unexpectedly, an application has failed, or a producer's history of sent records
    /// has reached its size limit.
    fn check_processes(&mut self) -> anyhow::Result<()> {
        let failed = |error: anyhow::Error| ProcessFailed(format!("{error:#}"));
        while let Some(line) = self.injector.reap(&self.expected_exits).map_err(failed)? {
            self.context.recorder().say(&format!("  ! {line}"));
        }
        self.supervise_applications().map_err(failed)?;
        Ok(self.check_histories().map_err(failed)?)
    }

    /// Sleeps while calling `check` periodically, and at least once.
    fn sleep(
        &mut self,
        duration: Duration,
        mut check: impl FnMut(&mut Self) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let started = Instant::now();
        loop {
            ensure!(!wait::is_interrupted(), WaitError::Interrupted);
            self.context.recorder().keep_alive();
            let left = duration.saturating_sub(started.elapsed());
            check(self)?;
            if left.is_zero() {
                return Ok(());
            }
            wait::pause(left.min(IDLE_INTERVAL));
        }
    }
}

/// The error for a node or application that has failed. It ends the scenario even in a step marked `may_fail`.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct ProcessFailed(String);
