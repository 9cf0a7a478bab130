//! `plimsoll free`

mod allowance;
mod backlog;
mod choice;
mod disks;
mod merge;
mod outlook;
mod planner;
mod policy;
mod rehearsal;
mod run;
mod screen;
mod survey;
mod watch;

use std::time::Duration;

use admin::client::Options;
use admin::terminal::{Consent, Output, is_interactive, printable};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde::Serialize;

use super::connect;
use crate::pressure::advice::{Middles, Risk};
use allowance::Allowances;
use choice::Choice;
use outlook::Outlook;
use run::Run;
use survey::Survey;

/// The environment variable that tells a command that `plimsoll free` runs it.
pub(super) const CHILD_VARIABLE: &str = "PLIMSOLL_RUN_BY_FREE";

#[derive(Debug, Args)]
pub(super) struct Free {
    /// Take the options that lose nothing, without asking: moves, cancelled moves and tiered storage.
    #[arg(long)]
    lossless: bool,
    /// Take options up to this risk. It asks before each that deletes records, unless --yes is given.
    #[arg(long, value_name = "RISK", conflicts_with = "lossless")]
    up_to: Option<Risk>,
    /// Take only options for these topics, separated by commas.
    #[arg(short, long, value_delimiter = ',')]
    topic: Vec<String>,
    /// Go on to the next option if one, or work under way, frees nothing for this long.
    #[arg(long, default_value = "1m", value_name = "TIME", value_parser = units::duration)]
    wait: Duration,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    output: Output,
}

/// The output of `--json`.
#[derive(Serialize)]
struct Report<'a> {
    applied: &'a [Choice],
    /// The options that a dry run would take.
    planned: &'a [Choice],
    /// The state of the disks after the chosen commands have run.
    #[serde(flatten)]
    survey: &'a Survey,
}

impl Free {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let risk_max = self.up_to.or(self.lossless.then_some(Risk::Lossless));
        let may_agree = self.consent.is_agreed() || self.consent.is_dry_run() || is_interactive();
        ensure!(
            may_agree || risk_max <= Some(Risk::Lossless),
            "without a terminal to ask on, --up-to needs --yes"
        );

        let admin = connect::admin(&self.options).await?;
        for (name, topic) in admin.topics(self.topic.clone()).await {
            topic.with_context(|| format!("topic {}", printable(&name)))?;
        }
        let mut run = Run {
            free: &self,
            admin: &admin,
            survey: Survey::default(),
            applied: Vec::new(),
            planned: Vec::new(),
            allowances: Allowances::default(),
            middles: Middles::new(),
        };
        run.look().await?;
        let before = run.survey.directories.clone();
        let result = if self.consent.is_dry_run() {
            run.rehearse(risk_max).await
        } else {
            run.free_space(risk_max, &before).await
        };

        let report = Report { applied: &run.applied, planned: &run.planned, survey: &run.survey };
        let is_done = result.is_ok() && !self.consent.is_dry_run() && run.survey.failures.is_empty();
        let outlook = Outlook {
            before: &before,
            after: &run.survey.directories,
            applied: &run.applied,
            connection: self.options.arguments(),
        };
        self.output.result(&report, if is_done { outlook.to_string() } else { String::new() })?;
        match (result, run.survey.failures.finish()) {
            (Err(error), Err(failures)) => bail!("{}\n  {failures}", super::describe(&error)),
            (result, failures) => result.and(failures),
        }
    }
}
