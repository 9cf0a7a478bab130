//! `system-tests chaos`

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use anyhow::ensure;
use clap::Args;

use super::run::cast;
use super::{files, up};
use crate::chaos::{self, Recording};
use crate::deprecated::save_steps;
use crate::engine::{Options, Run, Suite};
use crate::report::TestOutcome;
use crate::report::view::View;
use crate::wait;

#[derive(Debug, Args)]
#[group(id = "chaos")]
pub(super) struct Arguments {
    #[command(flatten)]
    cluster: up::Arguments,
    /// The scenario file in which to save the session. A name that is taken gets a number [default: chaos.toml].
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    /// Also save the steps without their timing, if that older format has them all [default without --save:
    /// steps.json].
    #[arg(long, value_name = "FILE")]
    steps: Option<PathBuf>,
    /// Write the report and the nodes' logs into this directory.
    #[arg(long, value_name = "DIRECTORY")]
    report: Option<PathBuf>,
}

impl Arguments {
    /// Runs the console on a cluster under load. Returns whether the final checks passed.
    pub(super) fn run(&self) -> anyhow::Result<bool> {
        ensure!(
            io::stdin().is_terminal() && io::stdout().is_terminal(),
            "the console needs a terminal; `system-tests run FILE` runs a scenario file without one"
        );
        let plan = chaos::plan(self.cluster.shape());
        let (toml, json) = match (self.save.clone(), self.steps.clone()) {
            (Some(save), steps) => (save, steps),
            (None, Some(steps)) if steps.extension().is_some_and(|extension| extension == "toml") => {
                (steps, None)
            }
            (None, Some(steps)) => (steps.with_extension("toml"), Some(steps)),
            (None, None) => ("chaos.toml".into(), Some("steps.json".into())),
        };
        let mut recording = Recording::create(plan.clone(), &toml)?;
        let view = View::lines();
        let cast = cast(self.cluster.target, &view)?;
        let mut suite = Suite::new(Options {
            cast,
            seed: 0,
            patience: wait::TIMEOUT,
            report: self.report.clone(),
            view,
        })?;
        suite.report_failures_in(
            std::env::temp_dir().join(format!("plimsoll-failed-{}", suite.record().started_at_ms)),
        );
        let mut run = Run::new(plan.clone());
        run.layout.links = plan.cluster.nodes > 1;
        run.layout.power_loss = true;
        run.features.client_proxies = true;
        run.features.control_sockets = true;
        let passed = suite.run_as(&plan.name, &plan.description, |context| {
            run.run_and(context, |session| chaos::serve(session, &mut recording))
        })?;
        if let Some(json) = json
            && recording.saved().is_some()
        {
            println!("{}", save_steps(recording.plan(), &json)?);
        }
        if let Some(path) = recording.saved() {
            println!("replay it with: system-tests run {}", files::quoted(path));
        }
        ensure!(!wait::is_interrupted(), "interrupted, so there is no verdict");
        match suite.record().scenarios.last().map(|scenario| &scenario.verdict) {
            Some(TestOutcome::Failed(reason)) => {
                println!("verdict: FAILED: {}", reason.lines().next().unwrap_or_default())
            }
            Some(TestOutcome::Skipped(reason)) => anyhow::bail!("{reason}"),
            _ => println!("verdict: passed; the cluster recovered, and no acknowledged record is lost"),
        }
        Ok(passed)
    }
}
