//! Runs scenarios one after the other.

use std::collections::BTreeMap;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;

use super::{Scenario, TestContext, watchdog};
use crate::backend::Skip;
use crate::cluster::RunFolder;
use crate::report::{self, Recorder, RunRecord, ScenarioRecord, TestOutcome};
use crate::target::ClusterSpec;
use crate::view::View;
use crate::wait::WaitError;
use crate::workload::Clock;

/// The options of a run.
#[derive(Debug)]
pub struct Options {
    /// The brokers and hosts of the clusters.
    pub cast: ClusterSpec,
    /// Repeats the run's choices.
    pub seed: u64,
    /// The timeout for each awaited condition.
    pub patience: Duration,
    /// Where the nodes' logs are kept.
    pub report: Option<PathBuf>,
    /// Where progress is shown.
    pub view: View,
}

/// A run: its directory, and the record of what it has shown so far.
#[derive(Debug)]
pub struct Suite {
    options: Options,
    folder: RunFolder,
    record: RunRecord,
    failure_report: Option<PathBuf>,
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
        Ok(Self { options, folder, record, failure_report: None, secure: false })
    }

    /// Gives every cluster from now on SASL_SSL listeners and ACLs.
    pub fn secure(&mut self) {
        self.secure = true;
    }

    /// Names the directory that receives the report and logs once a scenario fails, unless
    /// [`Options::report`] is set.
    pub fn report_failures_in(&mut self, directory: PathBuf) {
        self.failure_report = Some(directory);
    }

    /// Runs a scenario; whether it held, or could not be run here.
    ///
    /// # Errors
    /// When its directory cannot be made.
    pub fn run(&mut self, scenario: &Scenario) -> anyhow::Result<bool> {
        self.run_as(scenario.name, scenario.shows, scenario.play)
    }

    /// The former name of [`run`](Self::run).
    #[deprecated(note = "renamed to `run`")]
    pub fn play(&mut self, scenario: &Scenario) -> anyhow::Result<bool> {
        self.run(scenario)
    }

    /// Runs a function as a scenario of this name.
    ///
    /// If the scenario or its teardown blocks past its deadline, the report is written and the process exits
    /// with code 1.
    ///
    /// # Errors
    /// When its directory cannot be made.
    pub fn run_as(
        &mut self,
        name: &str,
        shows: &str,
        play: impl FnOnce(&TestContext) -> anyhow::Result<()>,
    ) -> anyhow::Result<bool> {
        let view = &self.options.view;
        view.say(&format!("{name}: {shows}"));
        let record = ScenarioRecord {
            name: name.into(),
            shows: shows.into(),
            target: self.options.cast.name(),
            ..ScenarioRecord::default()
        };
        let folder = self.folder.path().join(name);
        fs::create_dir_all(&folder).with_context(|| format!("creating {}", folder.display()))?;
        let recorder = Arc::new(Recorder::new(Clock::start(), view.clone(), record));
        let context = TestContext {
            cast: self.options.cast.clone(),
            folder: folder.clone(),
            recorder: Arc::clone(&recorder),
            seed: self.options.seed,
            secure: self.secure,
            timeout: self.options.patience,
        };
        let result = self.supervise(&context, play);
        let is_interruption =
            |error: &anyhow::Error| matches!(error.downcast_ref(), Some(WaitError::Interrupted));
        let interrupted = result.as_ref().is_err_and(is_interruption);
        let verdict = verdict(result);
        let passed = verdict.failure().is_none();
        if !passed && !interrupted {
            self.enable_report();
        }
        self.conclude(&context, verdict)?;
        fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))?;
        Ok(passed)
    }

    /// The former name of [`run_as`](Self::run_as).
    #[deprecated(note = "renamed to `run_as`")]
    pub fn play_as(
        &mut self,
        name: &str,
        shows: &str,
        play: impl FnOnce(&TestContext) -> anyhow::Result<()>,
    ) -> anyhow::Result<bool> {
        self.run_as(name, shows, play)
    }

    /// Runs a scenario beside its watchdog. It stays on this thread, which owns its processes and network
    /// namespace.
    fn supervise(
        &mut self,
        context: &TestContext,
        play: impl FnOnce(&TestContext) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        std::thread::scope(|scope| {
            let (_running, receiver) = mpsc::sync_channel(0);
            scope.spawn(move || {
                if let Some(failure) = watchdog::watch(&context.recorder, context.timeout, &receiver) {
                    self.abort(context, failure);
                }
            });
            // A scenario that panics has failed, and the others still run.
            catch_unwind(AssertUnwindSafe(|| play(context)))
                .unwrap_or_else(|panic| Err(anyhow::anyhow!("panicked: {}", panic_text(panic.as_ref()))))
        })
    }

    /// Reports a blocked scenario and exits. Nodes and mounts end with the process; the next run removes the
    /// files.
    fn abort(&mut self, context: &TestContext, failure: String) -> ! {
        self.enable_report();
        if let Err(error) = self.conclude(context, TestOutcome::Failed(failure)) {
            eprintln!("error: {error:#}");
        }
        eprintln!("FAILED: the scenario is blocked, so the run ends here (seed {})", context.seed);
        std::process::exit(1)
    }

    fn enable_report(&mut self) {
        self.options.report = self.options.report.take().or(self.failure_report.take());
    }

    /// Records a verdict and updates the report, so that it survives whatever happens to later scenarios.
    fn conclude(&mut self, context: &TestContext, verdict: TestOutcome) -> anyhow::Result<()> {
        let view = &self.options.view;
        if let TestOutcome::Skipped(reason) | TestOutcome::Failed(reason) = &verdict {
            view.say(&format!("  {reason}"));
        }
        view.clear();
        let failed = verdict.failure().is_some();
        let scenario = context.recorder.finish(verdict);
        let logs = format!("logs/{}-{}", scenario.name, scenario.target.replace(' ', "-"));
        self.record.scenarios.push(scenario);
        let Some(directory) = &self.options.report else { return Ok(()) };
        report::write(directory, &self.record)?;
        keep(&context.folder, &context.recorder.last_metrics(), &directory.join(logs))?;
        if failed {
            view.say(&format!("  report and logs: {}", directory.display()));
        }
        Ok(())
    }

    /// Runs what follows on other brokers.
    pub fn switch_to(&mut self, cast: &ClusterSpec) {
        self.options.cast = cast.clone();
    }

    /// The results of the run.
    #[must_use]
    pub const fn record(&self) -> &RunRecord {
        &self.record
    }
}

fn verdict(result: anyhow::Result<()>) -> TestOutcome {
    let Err(error) = result else { return TestOutcome::Held };
    match error.chain().find_map(|cause| cause.downcast_ref::<Skip>()) {
        Some(unable) => TestOutcome::Skipped(unable.to_string()),
        None => TestOutcome::Failed(format!("{error:#}")),
    }
}

/// Copies the logs of nodes and applications out of the run's directory, and adds each node's last metrics.
fn keep(folder: &Path, metrics: &BTreeMap<i32, String>, kept: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(kept).with_context(|| format!("creating {}", kept.display()))?;
    for node in fs::read_dir(folder).with_context(|| format!("listing {}", folder.display()))?.flatten() {
        let logs = ["server.log", "output.log"].map(|name| node.path().join(name));
        if let Some(log) = logs.into_iter().find(|log| log.exists()) {
            let copy = kept.join(format!("{}.log", node.file_name().display()));
            fs::copy(&log, &copy).with_context(|| format!("writing {}", copy.display()))?;
        }
    }
    for (node, metrics) in metrics {
        let file = kept.join(format!("node-{node}.metrics"));
        fs::write(&file, metrics).with_context(|| format!("writing {}", file.display()))?;
    }
    Ok(())
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("without a word")
}
