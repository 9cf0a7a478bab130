//! Feeds input to the applications under test, checks their output, and stops them at the end of a session.

use std::time::Duration;

use anyhow::Context as _;

use super::Session;
use super::program::Program;
use crate::clients::{Feeder, Offsets};
use crate::engine::verdict::Auditor;
use crate::plan::{ApplicationAction, Condition, PlanStep, Task};
use crate::wait::Probe;

impl Session<'_> {
    pub(super) fn start_audits(&mut self) -> anyhow::Result<()> {
        let plan = self.plan;
        for expectation in &plan.expectations {
            self.auditors.push(Auditor::start(
                self.injector.cluster,
                expectation,
                self.context.shared_recorder(),
            ));
        }
        for input in &plan.inputs {
            let topic = &input.topic;
            let feeder = Feeder::start(&self.launcher.bootstrap, input.clone());
            self.feeders.insert(topic.clone(), feeder.with_context(|| format!("producing to {topic}"))?);
            self.context.step(&format!("{topic} takes records"), || {
                self.wait_for(&Condition::Written(topic.clone(), 1), self.timeout())
            })?;
        }
        Ok(())
    }

    pub(super) fn feeder(&self, topic: &str) -> anyhow::Result<&Feeder> {
        self.feeders.get(topic).context("it has no input")
    }

    /// The auditors that check application output against the input topic `topic`.
    pub(super) fn auditors_of(&self, topic: &str) -> impl Iterator<Item = &Auditor> {
        self.auditors.iter().filter(move |auditor| auditor.expectation.input == topic)
    }

    pub(super) fn has_processed(&self, topic: &str, goals: &[Offsets]) -> anyhow::Result<Probe<()>> {
        for (auditor, goal) in self.auditors_of(topic).zip(goals) {
            match auditor.has_processed(goal)? {
                Probe::Ready(()) => {}
                probe => return Ok(probe),
            }
        }
        Ok(Probe::Ready(()))
    }

    /// Lets the applications process all their input, stops them, and checks the expectations.
    pub(super) fn finish_applications(&mut self) -> anyhow::Result<()> {
        let plan = self.plan;
        self.finish_inputs()?;

        // First wait for the applications that exit by themselves, because one of them may be a batch job that
        // produces the input for the others.
        let (early, late): (Vec<_>, Vec<_>) = plan
            .applications
            .iter()
            .partition(|application| application.wait_for_exit && !plan.expectations.is_empty());
        for application in early {
            self.wait_for_exit(&application.name)?;
        }

        let auditors = std::mem::take(&mut self.auditors);
        let goals = auditors.iter().map(|auditor| self.drain(auditor)).collect::<anyhow::Result<Vec<_>>>()?;
        for application in late {
            let name = &application.name;
            if application.wait_for_exit {
                self.wait_for_exit(name)?;
                continue;
            }
            if application.restart {
                self.wait_until_stable(name)?;
            }
            self.run_step(&Task::Application(ApplicationAction::Stop, name.clone()).into())?;
        }

        for (auditor, (goal, processed)) in auditors.iter().zip(&goals) {
            let name = format!("expect that {}", auditor.expectation);
            let cluster = &*self.injector.cluster;
            let removals = self.context.removals(cluster, &auditor.expectation.output);
            let verify = || auditor.verify(cluster, (goal, processed), &removals, self.timeout());
            let counts = self.context.step(&name, verify)?;
            self.context.recorder().say(&format!("    {} inputs, {} outputs", counts.inputs, counts.outputs));
        }
        Ok(())
    }

    fn wait_for_exit(&mut self, name: &str) -> anyhow::Result<()> {
        if self.application(name)?.was_interrupted() {
            return Ok(());
        }
        self.run_step(&Task::Wait(Condition::Finished(name.into())).into())
    }

    fn finish_inputs(&mut self) -> anyhow::Result<()> {
        for input in &self.plan.inputs {
            let records = self.feeder(&input.topic)?.close();
            let duration = Duration::from_secs((records / input.records_per_second).into());
            let timeout = self.timeout().saturating_add(duration.saturating_sub(self.elapsed()));
            let task = Task::Wait(Condition::Written(input.topic.clone(), records));
            self.run_step(&PlanStep { timeout: Some(timeout), ..task.into() })?;
        }
        self.feeders.clear();
        Ok(())
    }

    /// Waits until the applications have processed the input topic's current records, or have all exited. Returns
    /// the input topic's end offsets, and those up to which it is processed.
    fn drain(&mut self, auditor: &Auditor) -> anyhow::Result<(Offsets, Offsets)> {
        let timeout = self.timeout();
        let topic = auditor.expectation.input.clone();
        let name = match self.have_applications_exited()? {
            true => format!("find how much of {topic} the applications processed before they ended"),
            false => Task::Wait(Condition::Processed(topic)).to_string(),
        };
        self.context.step(&name, || {
            let goal = auditor.goal(timeout)?;
            let mut processed = goal.clone();
            self.wait(timeout, |session| {
                if !session.have_applications_exited()? {
                    return auditor.has_processed(&goal);
                }
                let was_interrupted = session.applications.values().any(Program::was_interrupted);
                processed = auditor.processed(&goal, was_interrupted)?;
                Ok(Probe::Ready(()))
            })?;
            Ok((goal, processed))
        })
    }

    /// Whether all applications have exited. False if the scenario has no `[[application]]`, since the application
    /// then runs externally.
    fn have_applications_exited(&mut self) -> anyhow::Result<bool> {
        for program in self.applications.values_mut() {
            if !program.has_ended()? {
                return Ok(false);
            }
        }
        Ok(!self.applications.is_empty())
    }
}
