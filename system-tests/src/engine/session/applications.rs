//! Starts, signals and restarts the user's applications.

use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::Session;
use super::program::{Program, Restart};
use crate::plan::action::Settings;
use crate::plan::{ApplicationAction, CommandLine};
use crate::report::{EventKind, Subject};
use crate::wait::{self, Probe};

/// The least time between two starts of an application with `restart = true`.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);
/// How long such an application must run at the end, to show that it does not fail at every start.
const STABLE_TIME: Duration = Duration::from_secs(3);

impl Session<'_> {
    pub(super) fn on_application(
        &mut self,
        action: ApplicationAction,
        name: &str,
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let fault = match action {
            ApplicationAction::Start => return self.start_application(name),
            ApplicationAction::Stop => self.application(name)?.stop(timeout).map(|()| None),
            ApplicationAction::Kill => self.application(name)?.kill().map(|()| Some("killed")),
            ApplicationAction::Pause => self.application(name)?.set_paused(true).map(|()| Some("paused")),
            ApplicationAction::Resume => self.application(name)?.set_paused(false).map(|()| None),
        };
        self.show_application(name, fault?);
        Ok(())
    }

    /// Shows in the report that an application is down for this reason from now on, or is not down.
    fn show_application(&self, name: &str, fault: Option<&str>) {
        let subject = Subject::Application(name.into());
        self.context.recorder().update_events(|log, now_s| {
            log.end(&subject, |_| true, now_s);
            if let Some(fault) = fault {
                log.begin(&subject, EventKind::Fault, fault, now_s);
            }
        });
    }

    fn start_application(&mut self, name: &str) -> anyhow::Result<()> {
        if let Some(program) = self.applications.get_mut(name) {
            ensure!(program.status()?.is_some(), "it is already running");
        }
        let application =
            self.plan.applications.iter().find(|found| found.name == name).context("it is not defined")?;
        let mut program = self.launcher.start(
            &format!("application-{name}"),
            &application.command,
            &application.environment,
        )?;
        program.restart = match (application.restart, application.wait_for_exit) {
            (false, _) => Restart::Never,
            (true, true) => Restart::OnFailure,
            (true, false) => Restart::Always,
        };
        self.context.recorder().applications().add_output(name, program.log());
        self.show_application(name, None);
        self.applications.insert(name.into(), program);
        Ok(())
    }

    pub(super) fn application(&mut self, name: &str) -> anyhow::Result<&mut Program> {
        self.applications.get_mut(name).with_context(|| format!("application {name} has not been started"))
    }

    /// Restarts the applications that have exited and are to be restarted, and fails if another one has failed.
    pub(super) fn supervise_applications(&mut self) -> anyhow::Result<()> {
        let mut due = Vec::new();
        for (name, program) in &mut self.applications {
            program.check().with_context(|| format!("application {name} failed"))?;
            if program.awaits_restart()? && !program.is_paused() && program.age() >= RESTART_INTERVAL {
                due.push((name.clone(), program.last_line()));
            }
        }
        for (name, line) in due {
            self.context
                .recorder()
                .say(&format!("  ! application {name} exited, and starts again: {line:?}"));
            let output_start = self.application(&name)?.output_start;
            self.start_application(&name)?;
            self.application(&name)?.output_start = output_start;
        }
        Ok(())
    }

    /// Runs a command until it exits. The outer error means that the command could not be started or did not finish
    /// in time. The inner error means that it exited unsuccessfully.
    pub(super) fn run_command(
        &mut self,
        line: &CommandLine,
        timeout: Duration,
    ) -> anyhow::Result<anyhow::Result<()>> {
        let mut program = self.launcher.start("commands", line, &Settings::new())?;
        wait::until(timeout, || {
            // The command may need an application that is to be restarted. A failure shows again at the next check.
            let _ = self.supervise_applications();
            Ok(Probe::holds(program.has_ended()?, || "it is still running".into()))
        })?;
        Ok(program.check())
    }

    /// Whether an application has exited with 0.
    pub(super) fn has_finished(&mut self, name: &str) -> anyhow::Result<Probe<()>> {
        let program = self.application(name)?;
        Ok(match program.status()? {
            Some(status) if status.success() => Probe::Ready(()),
            Some(status) if program.has_ended()? => Probe::Hopeless(format!("it has ended with {status}")),
            _ => Probe::NotYet(format!("it is still running, and last printed {:?}", program.last_line())),
        })
    }

    /// Resumes every paused application.
    pub(super) fn resume_applications(&mut self) -> anyhow::Result<()> {
        let paused = self.applications.iter().filter(|(_, program)| program.is_paused());
        for name in Vec::from_iter(paused.map(|(name, _)| name.clone())) {
            self.on_application(ApplicationAction::Resume, &name, self.timeout())?;
        }
        Ok(())
    }

    /// Waits until an application that is restarted when it exits has run for a while.
    pub(super) fn wait_until_stable(&mut self, name: &str) -> anyhow::Result<()> {
        let mut last_exit = String::new();
        self.context.step(&format!("application {name} stays up"), || {
            self.wait(self.timeout(), |session| {
                let program = session.application(name)?;
                if program.awaits_restart()? {
                    last_exit = program.last_line();
                } else if program.age() >= STABLE_TIME || program.has_ended()? {
                    return Ok(Probe::Ready(()));
                }
                Ok(Probe::NotYet(format!("it keeps exiting: {last_exit:?}")))
            })
        })
    }
}
