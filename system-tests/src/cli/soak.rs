//! `system-tests soak`

use std::fs;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use clap::builder::RangedU64ValueParser;
use clap::{ArgGroup, Args};

use super::run::cast;
use super::{TargetName, files, verdict};
use crate::cluster::has_libfaketime;
use crate::cluster::target::sabotage::Bug;
use crate::engine::{Options, Suite};
use crate::plan::Plan;
use crate::report::TestOutcome;
use crate::report::view::View;
use crate::soak::{Coverage, Draw, Feature, KnownFailure, OwnScenario, Selection};
use crate::{report, soak, wait};

/// How many consecutive seeds the soak tries before it gives up on finding one whose generated scenario satisfies
/// filters such as `--with` and `--without`.
const SKIPPED_SEEDS_MAX: u64 = 20_000;
/// The number of attempts to reproduce a known failure. Several are needed because a seed determines the steps but
/// not the brokers' timing.
const RECHECK_ATTEMPTS: u32 = 4;
const EVENTS_MAX: u64 = 10_000;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("drawing").multiple(true).args(["runs", "events", "with", "without", "only", "print"]))]
pub(super) struct Arguments {
    /// Add the random faults to this scenario file, with its cluster, applications and expectations.
    #[arg(conflicts_with_all = ["steps", "known_failures"])]
    scenario: Option<PathBuf>,
    /// The duration, such as 90s, 10m or 2h.
    #[arg(long = "for", value_parser = super::duration, default_value = "10m")]
    duration: Duration,
    /// The seed of a soak to repeat.
    #[arg(long)]
    seed: Option<u64>,
    /// Run so many seeds, however long they take.
    #[arg(long, value_name = "COUNT")]
    runs: Option<NonZeroU64>,
    /// The number of faults and admin actions that each seed draws.
    #[arg(long, value_name = "COUNT", default_value_t = soak::EVENTS, value_parser = RangedU64ValueParser::<usize>::new().range(..=EVENTS_MAX))]
    events: usize,
    /// Skip the seeds that lack one of these features.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "FEATURE,...")]
    with: Vec<Feature>,
    /// Leave out these faults, and skip the seeds whose clusters have one of these features.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "FEATURE,...", hide_possible_values = true)]
    without: Vec<Feature>,
    /// Leave out all faults but these.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "FEATURE,...", hide_possible_values = true)]
    only: Vec<Feature>,
    /// Avoid the seeds and the combinations of features that this file lists.
    #[arg(long, value_name = "FILE")]
    known_failures: Option<PathBuf>,
    /// Run the known failures instead, and fail if one of them passes.
    #[arg(long, requires = "known_failures", conflicts_with_all = ["seed", "duration", "steps", "drawing"])]
    recheck: bool,
    /// Go on to the next seed after a failure.
    #[arg(long)]
    keep_going: bool,
    /// The timeout of each step, in place of 90s.
    #[arg(long, value_parser = super::duration)]
    timeout: Option<Duration>,
    /// Print the scenario file of the first seed instead of running it.
    #[arg(long)]
    print: bool,
    /// Run this steps.json or scenario file once, instead of random steps.
    #[arg(long, conflicts_with_all = ["seed", "duration", "drawing"])]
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
    /// Runs randomly generated scenarios, one per seed, until the time is up or one fails. Returns whether all
    /// passed.
    pub(super) fn run(self) -> anyhow::Result<bool> {
        let plan = self.steps.as_deref().map(files::read).transpose()?;
        let selection = self.selection()?;
        let seed = self.seed.unwrap_or_else(|| u64::from(rand::random::<u32>()));
        if self.print {
            let (seed, draw) = next_draw(&selection, seed, self.events)?;
            print!("{}", selection.plan(&format!("seed-{seed}"), &draw).to_toml()?);
            return Ok(true);
        }

        let view = View::new();
        let cast = cast(self.target, &view)?.with_bug(self.sabotage)?;
        let report = Some(self.report.clone());
        let patience = self.timeout.unwrap_or(wait::TIMEOUT);
        let mut suite = Suite::new(Options { cast, seed, patience, report, view })?;
        let passed = match plan {
            Some(plan) => files::run(&mut suite, &plan)?,
            None if self.recheck => recheck(&mut suite, &selection.known)?,
            None => self.soak(&mut suite, &selection, seed)?,
        };
        report::write(&self.report, suite.record())?;
        ensure!(!wait::is_interrupted(), "interrupted; the report is in {}", self.report.display());
        let verdict = if passed { "passed" } else { "FAILED" };
        let runs = suite.record().scenarios.len();
        println!("{verdict} in {runs} runs; the report is in {}", self.report.display());
        verdict::notes(suite.record()).iter().for_each(|note| println!("{note}"));
        Ok(passed)
    }

    fn selection(&self) -> anyhow::Result<Selection> {
        use Feature::{Advice, ClockStep, ConfirmRemoval, DropDamaged, Security, Tiering};
        if let Some(feature) = self.only.iter().find(|feature| !feature.is_fault()) {
            bail!("--only takes faults; {feature} is a feature of the cluster, for --with");
        }
        let mut without = self.without.clone();
        without.extend((!has_libfaketime()).then_some(ClockStep));
        if self.target != TargetName::Plimsoll || self.sabotage.is_some() {
            // Exclude the features that need Plimsoll's admin commands or its remote storage, because the target is
            // not an unmodified Plimsoll cluster. With `--sabotage`, also exclude security, because the proxy that
            // simulates broker bugs can parse only plaintext connections.
            without.extend([Advice, ConfirmRemoval, DropDamaged, Tiering]);
            without.extend(self.sabotage.map(|_| Security));
        }
        let known = self.known_failures.as_deref().map(KnownFailure::read).transpose()?.unwrap_or_default();
        let own = self
            .scenario
            .as_deref()
            .map(|path| OwnScenario::new(files::read(path)?).with_context(|| path.display().to_string()))
            .transpose()?;
        Ok(Selection { with: self.with.clone(), without, only: self.only.clone(), known, own })
    }

    fn soak(&self, suite: &mut Suite, selection: &Selection, mut next_seed: u64) -> anyhow::Result<bool> {
        let started = Instant::now();
        let mut coverage = Coverage::default();
        let mut all_passed = true;
        for run in 1.. {
            let (seed, draw) = next_draw(selection, next_seed, self.events)?;
            let plan = selection.plan(&format!("seed-{seed}"), &draw);
            let passed = files::run(suite, &plan)?;
            let steps = suite.record().scenarios.last().map_or(&[][..], |scenario| &scenario.steps);
            // Count a step toward feature coverage if it succeeded or if it made the run fail. Skip steps that failed
            // but were allowed to.
            let performed = steps.iter().filter(|step| step.held).chain(steps.last().filter(|_| !passed));
            coverage.add(&draw.features_in(&Vec::from_iter(performed.map(|step| step.name.as_str()))));

            if !passed && !wait::is_interrupted() {
                self.save(&plan)?;
                self.shrink(suite, selection, &plan.name, &draw, started)?;
            }
            all_passed &= passed;
            let is_over =
                self.runs.map_or_else(|| started.elapsed() >= self.duration, |runs| run >= runs.get());
            if is_over || wait::is_interrupted() || !(passed || self.keep_going) {
                break;
            }
            next_seed = seed.wrapping_add(1);
        }
        if selection.own.is_none() {
            println!("{coverage}");
        } else {
            println!("{}", coverage.faults());
        }
        Ok(all_passed)
    }

    /// Minimizes a failing sequence of events and saves it. No new attempt starts once twice the soak's configured
    /// duration has elapsed since `started`.
    fn shrink(
        &self,
        suite: &mut Suite,
        selection: &Selection,
        name: &str,
        draw: &Draw,
        started: Instant,
    ) -> anyhow::Result<()> {
        let mut attempts = 0;
        let fewer = soak::shrink(draw.events.clone(), |events| {
            // Once shrinking is disabled, out of time or interrupted, report each candidate as not failing, so
            // that no more events are removed.
            if self.no_shrink
                || started.elapsed() >= self.duration.saturating_mul(2)
                || wait::is_interrupted()
            {
                return Ok(false);
            }
            attempts += 1;
            let plan = selection.plan(&format!("{name}-shorten-{attempts}"), &draw.with_events(events));
            Ok(!files::run(suite, &plan)? && !wait::is_interrupted())
        })?;
        if fewer.len() < draw.events.len() {
            let plan = selection.plan(&format!("{name}-short"), &draw.with_events(&fewer));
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

/// Searches upwards from `first` for a seed that `selection` accepts. Returns the seed, with the cluster and events
/// that it generates.
fn next_draw(selection: &Selection, first: u64, events: usize) -> anyhow::Result<(u64, Draw)> {
    let mut seeds = (0..SKIPPED_SEEDS_MAX).map(|skipped| first.wrapping_add(skipped));
    seeds.find_map(|seed| Some((seed, selection.draw(seed, events)?))).with_context(|| {
        format!(
            "none of {SKIPPED_SEEDS_MAX} seeds from {first} on fits: the features exclude each other, are among \
             the known failures, or are not available for this target or machine"
        )
    })
}

/// Reruns the known failures, and returns whether all of them still fail. If an entry lists features instead of a
/// seed, it is run with the lowest seeds whose scenarios have those features.
fn recheck(suite: &mut Suite, known: &[KnownFailure]) -> anyhow::Result<bool> {
    let mut stale = Vec::new();
    'entries: for entry in known {
        let mut next_seed = 0;
        for attempt in 1..=RECHECK_ATTEMPTS {
            let (seed, draw) = next_draw(&entry.selection(), entry.seed.unwrap_or(next_seed), soak::EVENTS)?;
            let name = format!("known-{}-{attempt}", entry.name.replace([':', '+'], "-"));
            let passed = files::run(suite, &entry.selection().plan(&name, &draw))?;
            let last = suite.record().scenarios.last();
            if !passed || last.is_some_and(|run| matches!(run.verdict, TestOutcome::Skipped(_))) {
                continue 'entries;
            }
            next_seed = seed.wrapping_add(1);
        }
        stale.push(&entry.name);
    }
    for name in &stale {
        println!("{name} passed {RECHECK_ATTEMPTS} times; if it is fixed, delete it from the known failures");
    }
    Ok(stale.is_empty())
}
