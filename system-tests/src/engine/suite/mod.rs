//! Runs a set of scenarios, sequentially or in parallel.

mod job;
mod results;
mod watchdog;

use std::collections::VecDeque;
use std::num::NonZeroUsize;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use parking_lot::Mutex;

use job::JobRunner;
pub(crate) use job::{Job, Observer};
use results::Results;

use super::{Scenario, TestContext};
use crate::cluster::RunFolder;
use crate::cluster::target::ClusterSpec;
use crate::report::RunRecord;
use crate::report::view::View;
use crate::wait;

/// The options of a run.
#[derive(Debug)]
pub struct Options {
    /// The brokers and hosts of the clusters.
    pub cast: ClusterSpec,
    /// The seed of the run's random choices.
    pub seed: u64,
    /// The timeout for each awaited condition.
    pub patience: Duration,
    /// Where the nodes' logs are kept.
    pub report: Option<PathBuf>,
    /// Where progress is shown.
    pub view: View,
}

/// A run of several scenarios. It owns the run's temporary directory and collects the results.
#[derive(Debug)]
pub struct Suite {
    options: Options,
    folder: RunFolder,
    results: Results,
    secure: bool,
}

impl Suite {
    /// Begins a run.
    ///
    /// # Errors
    /// When the run's directory cannot be made.
    pub fn new(options: Options) -> anyhow::Result<Self> {
        let started = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let folder = RunFolder::create().context("creating the run's directory")?;
        let record = RunRecord {
            started_at_ms: u64::try_from(started.as_millis()).unwrap_or(0),
            seed: options.seed,
            scenarios: Vec::new(),
        };
        let results = Results::new(record, options.report.clone());
        Ok(Self { options, folder, results, secure: false })
    }

    /// Enables SASL_SSL listeners and ACLs on every cluster started after this call.
    pub fn secure(&mut self) {
        self.secure = true;
    }

    /// Names the directory that receives the report and logs once a scenario fails, unless
    /// [`Options::report`] is set.
    pub fn report_failures_in(&mut self, directory: PathBuf) {
        self.results.failure_report = Some(directory);
    }

    /// Runs a scenario. Returns whether it passed or was skipped.
    ///
    /// # Errors
    /// When the scenario's working directory cannot be created.
    pub fn run(&mut self, scenario: &Scenario) -> anyhow::Result<bool> {
        self.run_as(scenario.name, scenario.shows, |context| scenario.run(context))
    }

    /// Runs the function `play` as a scenario called `name`, with `shows` as its description.
    ///
    /// If the scenario or its teardown blocks past its deadline, the report is written and the process exits
    /// with code 1.
    ///
    /// # Errors
    /// When the scenario's working directory cannot be created.
    pub fn run_as(
        &mut self,
        name: &str,
        shows: &str,
        play: impl FnOnce(&TestContext) -> anyhow::Result<()>,
    ) -> anyhow::Result<bool> {
        let spec = self.options.cast.clone();
        let view = self.options.view.clone();
        let position = self.results.next_position();
        self.runner(&view).run(position, Job { name, shows, spec: &spec, is_slow: false, play })
    }

    /// Runs the scenarios in `jobs`, at most `at_once` at a time, until all have finished or the run is interrupted.
    /// Results are recorded in the order of `jobs`.
    pub(crate) fn run_all<F>(
        &mut self,
        jobs: Vec<Job<'_, F>>,
        at_once: NonZeroUsize,
        observer: &dyn Observer,
    ) -> anyhow::Result<()>
    where
        F: FnOnce(&TestContext) -> anyhow::Result<()> + Send,
    {
        let workers = at_once.get().min(jobs.len());
        let mut queue = Vec::from_iter((self.results.next_position()..).zip(jobs));
        if workers > 1 {
            queue.sort_by_key(|(_, job)| !job.is_slow);
        }
        let queue = Mutex::new(VecDeque::from(queue));

        let runner = self.runner(observer);
        let next = || queue.lock().pop_front().filter(|_| !wait::is_interrupted());
        let work = || {
            while let Some((position, job)) = next() {
                runner.run(position, job).inspect_err(|_| queue.lock().clear())?;
            }
            Ok(())
        };
        std::thread::scope(|scope| {
            let workers: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
            workers
                .into_iter()
                .try_for_each(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
        })
    }

    fn runner<'a>(&'a mut self, observer: &'a dyn Observer) -> JobRunner<'a> {
        JobRunner {
            directory: self.folder.path(),
            seed: self.options.seed,
            timeout: self.options.patience,
            secure: self.secure,
            observer,
            results: Mutex::new(&mut self.results),
        }
    }

    /// The directory for the report and logs: the configured one, or else the fallback used after a failure.
    pub(crate) fn report_directory(&self) -> Option<&Path> {
        self.results.report.as_deref()
    }

    /// Writes the report so far, without logs.
    pub(crate) fn write_report(&self, directory: &Path) -> anyhow::Result<()> {
        self.results.write(directory)
    }

    /// Uses these brokers and hosts for later scenarios.
    pub fn switch_to(&mut self, cast: &ClusterSpec) {
        self.options.cast = cast.clone();
    }

    /// The results of the run.
    #[must_use]
    pub const fn record(&self) -> &RunRecord {
        &self.results.record
    }
}
