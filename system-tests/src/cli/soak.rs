//! `system-tests soak`

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use clap::Args;

use super::run::cast;
use super::{TargetName, files, verdict};
use crate::action::Action;
use crate::cluster::has_libfaketime;
use crate::plan::Plan;
use crate::sabotage::Bug;
use crate::scenario::{Options, Suite};
use crate::view::View;
use crate::{report, soak, wait};

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The duration, such as 90s, 10m or 2h.
    #[arg(long = "for", value_parser = super::duration, default_value = "10m")]
    duration: Duration,
    /// The seed of a soak to repeat.
    #[arg(long)]
    seed: Option<u64>,
    /// Run this steps.json or scenario file once, instead of random steps.
    #[arg(long, conflicts_with_all = ["seed", "duration"])]
    steps: Option<PathBuf>,
    /// Save a failing sequence as it is, without searching for a shorter one.
    #[arg(long)]
    no_shrink: bool,
    /// The brokers to run on.
    #[arg(long, value_enum, default_value = "plimsoll")]
    target: TargetName,
    /// Break every broker on purpose, to see that it is noticed.
    #[arg(long, value_enum)]
    sabotage: Option<Bug>,
    /// Write the report, the nodes' logs and the steps of a failure into this directory.
    #[arg(long, default_value = "soak")]
    report: PathBuf,
}

impl Arguments {
    /// Soaks until the time is over or something breaks; whether everything passed.
    pub(super) fn run(self) -> anyhow::Result<bool> {
        let plan = self.steps.as_deref().map(files::read).transpose()?;
        let view = View::new();
        let cast = cast(self.target, &view)?.with_bug(self.sabotage)?;
        let seed = self.seed.unwrap_or_else(|| u64::from(rand::random::<u32>()));
        let report = Some(self.report.clone());
        let mut suite = Suite::new(Options { cast, seed, patience: wait::TIMEOUT, report, view })?;
        let passed = match plan {
            Some(plan) => files::run(&mut suite, &plan)?,
            None => self.soak(&mut suite, seed)?,
        };
        report::write(&self.report, suite.record())?;
        ensure!(!wait::is_interrupted(), "interrupted; the report is in {}", self.report.display());
        let (verdict, runs) = (if passed { "passed" } else { "FAILED" }, suite.record().scenarios.len());
        println!("{verdict} in {runs} runs; the report is in {}", self.report.display());
        verdict::notes(suite.record()).iter().for_each(|note| println!("{note}"));
        Ok(passed)
    }

    fn soak(&self, suite: &mut Suite, mut seed: u64) -> anyhow::Result<bool> {
        let started = Instant::now();
        loop {
            let draws = soak::draw(seed, has_libfaketime());
            let plan = soak::schedule(&format!("seed-{seed}"), &draws);
            let passed = files::run(suite, &plan)?;
            if !passed && !wait::is_interrupted() {
                self.save(&plan)?;
                self.shrink(suite, &plan.name, draws, started)?;
            }
            if !passed || wait::is_interrupted() || started.elapsed() >= self.duration {
                return Ok(passed);
            }
            seed = seed.wrapping_add(1);
        }
    }

    /// Shortens a failing sequence, for at most as long again as the soak was to take, and saves it.
    fn shrink(
        &self,
        suite: &mut Suite,
        name: &str,
        draws: Vec<Action>,
        started: Instant,
    ) -> anyhow::Result<()> {
        let (count, mut attempts) = (draws.len(), 0);
        let fewer = soak::shrink(draws, |draws| {
            // A step whose removal was not tried is kept.
            if self.no_shrink
                || started.elapsed() >= self.duration.saturating_mul(2)
                || wait::is_interrupted()
            {
                return Ok(false);
            }
            attempts += 1;
            let passed = files::run(suite, &soak::schedule(&format!("shorten-{attempts}"), draws))?;
            Ok(!passed && !wait::is_interrupted())
        })?;
        if fewer.len() < count {
            let plan = soak::schedule(&format!("{name}-short"), &fewer);
            self.save(&plan)?;
            plan.steps.iter().for_each(|step| println!("  {}", step.task));
        }
        Ok(())
    }

    fn save(&self, plan: &Plan) -> anyhow::Result<()> {
        let path = self.report.join(format!("{}.toml", plan.name));
        fs::write(&path, plan.to_toml()?).with_context(|| format!("writing {}", path.display()))?;
        println!("these steps fail; replay them with: system-tests run {}", files::quoted(&path));
        Ok(())
    }
}
