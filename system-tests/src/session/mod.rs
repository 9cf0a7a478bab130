//! Runs a plan: starts its workloads, performs its steps, and checks the result.

mod application;
mod audits;
mod conditions;
mod verdict;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use crate::action::Injector;
use crate::audit::{Auditor, Feeder};
use crate::clients::workload::{Group, GroupType, LoadOptions, Producers};
use crate::cluster::{Cluster, Node};
use crate::plan::{Condition, Consumer, Plan, PlanStep, Start, Task};
use crate::report::{EventKind, Subject};
use crate::scenario::TestContext;
use crate::wait::{self, WaitError};
use application::{Launcher, Program};

/// The interval at which processes are checked between steps.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);

/// Runs a plan on a new cluster.
pub(crate) fn run(context: &TestContext, plan: &Plan) -> anyhow::Result<()> {
    let mut cluster =
        context.cluster_with(&plan.layout(), plan.cluster.separate_controller, plan.features())?;
    let mut session = Session::start(context, &mut cluster, plan)?;
    plan.steps.iter().try_for_each(|step| session.run_step(step))?;
    session.finish()
}

/// A running scenario: its cluster, producers, consumers and applications.
pub(crate) struct Session<'a> {
    context: &'a TestContext,
    plan: &'a Plan,
    pub(crate) injector: Injector<'a>,
    launcher: Launcher,
    /// The running producers, by topic.
    producers: BTreeMap<String, Producers>,
    /// The running consumer groups, by group ID.
    groups: BTreeMap<String, Group>,
    /// The latest process of each application that has been started.
    applications: BTreeMap<String, Program>,
    /// The producers of input for the applications under test, by topic.
    feeders: BTreeMap<String, Feeder>,
    auditors: Vec<Auditor>,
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
            groups: BTreeMap::new(),
            applications: BTreeMap::new(),
            feeders: BTreeMap::new(),
            auditors: Vec::new(),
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

    fn start_workloads(&mut self) -> anyhow::Result<()> {
        let context = self.context;
        let plan = self.plan;
        for topic in &plan.topics {
            context.step(&format!("create topic {}", topic.name), || {
                self.injector.create_topic(topic)?;
                // Wait until every broker knows the topic. A condition on all partitions would otherwise skip it.
                self.wait(self.timeout(), |session| session.partitions(Some(&topic.name), |_| true))
            })?;
        }
        for producer in &plan.producers {
            let topic = &producer.load.topic;
            let options = LoadOptions::default().tombstones(producer.tombstones).unchecked(!producer.check);
            let started = context.load_with(self.injector.cluster, &producer.load, options);
            self.producers.insert(topic.clone(), started.with_context(|| format!("producing to {topic}"))?);
        }
        for consumer in &plan.consumers {
            let Consumer { group, topic, members, kind } = consumer;
            let group = context.group(self.injector.cluster, *kind, group, topic, *members)?;
            self.groups.insert(consumer.group.clone(), group);
        }
        for producer in plan.producers.iter().filter(|producer| producer.check) {
            let topic = &producer.load.topic;
            context.step(&format!("{topic} takes records"), || {
                self.wait(self.timeout(), |session| session.has_acknowledged(topic, 1))
            })?;
        }
        self.start_audits()?;
        let mut automatic = plan.applications.iter().filter(|application| application.autostart);
        automatic.try_for_each(|application| {
            self.run_step(&Task::StartApplication(application.name.clone()).into())
        })
    }

    /// The time since the workloads started.
    pub(crate) fn elapsed(&self) -> Duration {
        self.origin.elapsed()
    }

    fn timeout(&self) -> Duration {
        self.plan.timeout.unwrap_or(self.context.timeout())
    }

    /// Like [`Self::finish`], but uses `plan`, which also contains the steps added while the session ran.
    pub(crate) fn finish_as(self, plan: &'a Plan) -> anyhow::Result<()> {
        Self { plan, ..self }.finish()
    }

    pub(crate) fn run_step(&mut self, step: &PlanStep) -> anyhow::Result<()> {
        let context = self.context;
        let name = step.task.to_string();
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
            return context.step(&name, || self.perform(&step.task, timeout));
        }
        match context.recorder().attempt(&name, || self.perform(&step.task, timeout)) {
            Err(error) if error.is::<ProcessFailed>() => Err(error.context(name)),
            // Ignore any other error, which `attempt` has already printed and recorded.
            _ => Ok(()),
        }
    }

    fn perform(&mut self, task: &Task, timeout: Duration) -> anyhow::Result<()> {
        self.injector.timeout = timeout;
        match task {
            Task::Do(action) => {
                let result = self.injector.apply(action);
                for note in self.injector.notes.drain(..) {
                    self.context.recorder().say(&format!("    {note}"));
                }
                result
            }
            Task::Sleep(duration) => self.sleep(*duration, Self::check_processes),
            Task::Run(command) => self.launcher.run(command, timeout)?,
            Task::StartApplication(name) => self.start_application(name),
            Task::StopApplication(name) => self.application(name)?.stop(timeout),
            Task::KillApplication(name) => self.kill_application(name),
            Task::AcceptLoss(topic) => {
                self.context.may_lose(self.injector.cluster, topic);
                Ok(())
            }
            Task::Wait(condition) => self.wait_for(condition, timeout),
            Task::Expect(condition, duration) => self.expect(condition, *duration, timeout),
        }
    }

    fn start_application(&mut self, name: &str) -> anyhow::Result<()> {
        if let Some(program) = self.applications.get_mut(name) {
            ensure!(program.status()?.is_some(), "it is already running");
        }
        let application =
            self.plan.applications.iter().find(|found| found.name == name).context("it is not defined")?;
        let program = self.launcher.start(
            &format!("application-{name}"),
            &application.command,
            &application.environment,
        )?;

        let recorder = self.context.recorder();
        recorder.applications().add_output(name, program.log());
        recorder.update_events(|log, now_s| log.end(&Subject::Application(name.into()), |_| true, now_s));
        self.applications.insert(name.into(), program);
        Ok(())
    }

    fn kill_application(&mut self, name: &str) -> anyhow::Result<()> {
        self.application(name)?.kill()?;
        let subject = Subject::Application(name.into());
        self.context
            .recorder()
            .update_events(|log, now_s| log.begin(&subject, EventKind::Fault, "killed", now_s));
        Ok(())
    }

    fn application(&mut self, name: &str) -> anyhow::Result<&mut Program> {
        self.applications.get_mut(name).with_context(|| format!("application {name} has not been started"))
    }

    /// Fails if a node has exited unexpectedly, an application has failed, or a producer's history of sent records
    /// has reached its size limit.
    fn check_processes(&mut self) -> anyhow::Result<()> {
        let failed = |error: anyhow::Error| ProcessFailed(format!("{error:#}"));
        while let Some(line) = self.injector.reap(&self.expected_exits).map_err(failed)? {
            self.context.recorder().say(&format!("  ! {line}"));
        }
        for (name, program) in &mut self.applications {
            program.check().with_context(|| format!("application {name} failed")).map_err(failed)?;
        }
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
