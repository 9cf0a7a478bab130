//! `system-tests soak`

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;

use super::TargetName;
use super::run::cast;
use crate::sabotage::Sabotage;
use crate::scenario::{Options, Suite};
use crate::step::Script;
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
    /// Run the steps in this file once, instead of random ones.
    #[arg(long, conflicts_with_all = ["seed", "duration"])]
    steps: Option<PathBuf>,
    /// The brokers to run on.
    #[arg(long, value_enum, default_value = "plimsoll")]
    target: TargetName,
    /// Break every broker on purpose, to see that it is noticed.
    #[arg(long, value_enum)]
    sabotage: Option<Sabotage>,
    /// Write the report, the nodes' logs and the steps of a failure into this directory.
    #[arg(long, default_value = "soak")]
    report: PathBuf,
}

impl Arguments {
    /// Soaks until the time is over or something breaks; whether everything held.
    pub(super) fn run(self) -> anyhow::Result<bool> {
        let started = Instant::now();
        let view = View::new();
        let cast = cast(self.target, &view)?.sabotaged(self.sabotage)?;
        let first = self.seed.unwrap_or_else(|| u64::from(rand::random::<u32>()));
        let mut suite = Suite::new(Options {
            cast,
            seed: first,
            patience: wait::TIMEOUT,
            report: Some(self.report.clone()),
            view,
        })?;
        let mut held = true;
        if let Some(file) = &self.steps {
            let script = Script::read(file)?;
            held = suite.run_as("steps", &format!("The steps of {}.", file.display()), |context| {
                soak::run(context, &script)
            })?;
        } else {
            for seed in first.. {
                let script = soak::script(seed);
                let name = format!("seed-{seed}");
                held =
                    suite.run_as(&name, "Whatever happens, no acknowledged record is lost.", |context| {
                        soak::run(context, &script)
                    })?;
                if !held && !wait::is_interrupted() {
                    self.keep_failure(&mut suite, script, started)?;
                }
                if !held || wait::is_interrupted() || started.elapsed() >= self.duration {
                    break;
                }
            }
        }
        report::write(&self.report, suite.record())?;
        println!(
            "{} in {} runs; the report is in {}",
            if held { "passed" } else { "FAILED" },
            suite.record().scenarios.len(),
            self.report.display()
        );
        Ok(held)
    }

    /// Shortens a failing sequence, for at most as long again as the soak was to take, and saves it.
    fn keep_failure(&self, suite: &mut Suite, mut script: Script, started: Instant) -> anyhow::Result<()> {
        let deadline = started + 2 * self.duration;
        let all = script.clone();
        script.steps = soak::shorten(script.steps, |steps| {
            // A step whose removal was not tried is kept.
            if Instant::now() >= deadline || wait::is_interrupted() {
                return Ok(false);
            }
            let fewer = Script { steps: steps.to_vec(), ..all.clone() };
            let shows = format!("{} steps of {}.", steps.len(), all.steps.len());
            Ok(!suite.run_as("shorten", &shows, |context| soak::run(context, &fewer))?)
        })?;
        let path = self.report.join("steps.json");
        script.write(&path)?;
        println!("these steps fail; replay them with `system-tests soak --steps {}`:", path.display());
        script.steps.iter().for_each(|step| println!("  {step}"));
        Ok(())
    }
}
