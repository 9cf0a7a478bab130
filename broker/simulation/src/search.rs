//! Runs many seeds on all CPUs, and reports what fails and what is never reached.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use rustix::thread::{CpuSet, sched_getaffinity};

use crate::check::{Kind, Outcome};
use crate::plan::Plan;
use crate::run;
use crate::world::log::BRANCHES;

const KNOWN_FAILURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../ci/known-failures.txt");
const KNOWN_PLANS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/known-failures");
/// The check of retriable errors must apply for this share of the time, in at least half of the runs.
const SETTLED_PERCENT_MIN: u64 = 10;

#[derive(clap::Args)]
pub(crate) struct Search {
    /// The first seed. The default is a random one.
    #[arg(long)]
    first: Option<u64>,
    /// Stop after this many runs.
    #[arg(long, default_value_t = u64::MAX, hide_default_value = true)]
    runs: u64,
    /// Start no run after this time, such as 10m.
    #[arg(long = "for", value_parser = humantime::parse_duration)]
    duration: Option<Duration>,
    /// Run each seed twice, and fail if the traces differ.
    #[arg(long)]
    twice: bool,
    /// Fail if an event never takes effect, a rare branch is never reached, or the clusters are rarely settled.
    #[arg(long)]
    require_coverage: bool,
    /// Use this many CPUs instead of all.
    #[arg(long)]
    jobs: Option<usize>,
}

#[derive(Default)]
struct Totals {
    runs: u64,
    simulated_ms: u64,
    settled_percents: Vec<u64>,
    /// In how many runs each count was above zero.
    reached: BTreeMap<String, u64>,
    failed: BTreeMap<Kind, Vec<u64>>,
    errors: u64,
}

/// The seeds that ci/known-failures.txt lists, and the paths of the plans that it names.
pub(crate) fn known_failures() -> BTreeSet<String> {
    let text = std::fs::read_to_string(KNOWN_FAILURES).expect("the checkout has the list");
    let words = text.lines().filter_map(|line| line.strip_prefix("simulation ")?.split_whitespace().next());
    let plan = |word: &str| match word.parse::<u64>() {
        Ok(_) => word.to_owned(),
        Err(_) => format!("{KNOWN_PLANS}/{word}.json"),
    };
    words.map(plan).collect()
}

impl Search {
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let first = self.first.unwrap_or_else(|| rand::random::<u32>().into());
        let known = known_failures();
        let seeds = Mutex::new(
            (first..first.saturating_add(self.runs)).filter(|seed| !known.contains(&seed.to_string())),
        );
        let totals = Mutex::new(Totals::default());
        let began = Instant::now();
        let next_seed = || {
            if self.duration.is_some_and(|duration| began.elapsed() >= duration) {
                None
            } else {
                seeds.lock().ok()?.next()
            }
        };
        let allowed = sched_getaffinity(None)?;
        println!("searching from seed {first}");
        std::thread::scope(|scope| {
            for cpu in
                (0..CpuSet::MAX_CPU).filter(|cpu| allowed.is_set(*cpu)).take(self.jobs.unwrap_or(usize::MAX))
            {
                let (next_seed, totals) = (&next_seed, &totals);
                scope.spawn(move || {
                    while let Some(seed) = next_seed() {
                        let outcome = self.run_seed(seed, cpu);
                        totals.lock().expect("adding does not panic").add(seed, outcome);
                    }
                });
            }
        });
        totals.into_inner()?.report(began.elapsed(), self.require_coverage)
    }

    fn run_seed(&self, seed: u64, cpu: usize) -> anyhow::Result<Outcome> {
        let plan = Plan::generate(seed);
        let outcome = run::in_child(&plan, None, Some(cpu))?;
        if self.twice {
            anyhow::ensure!(
                run::in_child(&plan, None, Some(cpu))? == outcome,
                "a second run has another trace"
            );
        }
        Ok(outcome)
    }
}

impl Totals {
    fn add(&mut self, seed: u64, outcome: anyhow::Result<Outcome>) {
        self.runs += 1;
        let Ok(outcome) = outcome.inspect_err(|error| println!("seed {seed}: {error:#}")) else {
            return self.errors += 1;
        };
        self.simulated_ms += outcome.simulated_ms;
        self.settled_percents.push(outcome.settled_percent);
        outcome.counts.into_keys().for_each(|name| *self.reached.entry(name).or_default() += 1);
        for finding in &outcome.findings {
            println!("seed {seed}: {finding}");
        }
        if let Some(first) = outcome.findings.first() {
            self.failed.entry(first.kind).or_default().push(seed);
        }
    }

    fn report(mut self, elapsed: Duration, requires_coverage: bool) -> anyhow::Result<()> {
        let events = (0..2000).flat_map(|seed| Plan::generate(seed).steps).map(|step| step.event.name());
        events
            .chain(BRANCHES.iter().map(|branch| (*branch).to_owned()))
            .for_each(|name| _ = self.reached.entry(name).or_default());
        println!("\n  runs  that reached");
        self.reached.iter().for_each(|(name, runs)| println!("{runs:6}  {name}"));
        println!(
            "\n{} runs of {:.1} simulated minutes on average, {:.0} runs an hour",
            self.runs,
            self.simulated_ms as f64 / 60_000.0 / self.runs.max(1) as f64,
            self.runs as f64 * 3600.0 / elapsed.as_secs_f64()
        );
        self.settled_percents.sort_unstable();
        let settled_percent = self.settled_percents.get(self.settled_percents.len() / 2).map_or(0, |it| *it);
        println!("In the median run, the cluster was settled for {settled_percent}% of the clients' time");
        for (kind, seeds) in &self.failed {
            println!(
                "{kind:?} in seeds {seeds:?}. To shrink the first and replay it: ci/simulate shrink {}",
                seeds[0]
            );
        }
        let unreached =
            Vec::from_iter(self.reached.iter().filter(|(_, runs)| **runs == 0).map(|(name, _)| name));
        anyhow::ensure!(self.failed.is_empty() && self.errors == 0, "some seeds fail");
        anyhow::ensure!(!requires_coverage || unreached.is_empty(), "never reached: {unreached:?}");
        anyhow::ensure!(
            !requires_coverage || settled_percent >= SETTLED_PERCENT_MIN,
            "most clusters are settled for less than {SETTLED_PERCENT_MIN}% of the time"
        );
        Ok(())
    }
}
