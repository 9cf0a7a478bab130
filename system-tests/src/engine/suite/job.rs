//! Runs one scenario under a watchdog that detects hangs, and records the result.

use std::fs;
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;

use super::results::Results;
use super::watchdog;
use crate::clients::workload::Clock;
use crate::cluster::backend::Skip;
use crate::cluster::target::ClusterSpec;
use crate::engine::TestContext;
use crate::report::view::View;
use crate::report::{Recorder, ScenarioRecord, TestOutcome, terminal_text};
use crate::wait::WaitError;

/// One scenario to run against one broker implementation.
pub(crate) struct Job<'a, F> {
    pub(crate) name: &'a str,
    pub(crate) shows: &'a str,
    pub(crate) spec: &'a ClusterSpec,
    /// Whether a parallel run should start it first, to minimize the total time.
    pub(crate) is_slow: bool,
    pub(crate) play: F,
}

/// Shows the progress of jobs, which may run at the same time.
pub(crate) trait Observer: Sync {
    /// Called when a job starts. Returns the view in which to display the job's steps.
    fn begin(&self, name: &str, spec: &ClusterSpec) -> View;

    /// Called when a job ends, after its last output to `view`.
    fn end(&self, view: &View, scenario: &ScenarioRecord);
}

/// Shows jobs one after the other, with all their steps.
impl Observer for View {
    fn begin(&self, _: &str, _: &ClusterSpec) -> View {
        self.clone()
    }

    fn end(&self, _: &View, _: &ScenarioRecord) {}
}

/// Runs scenarios, and holds the settings and results that they share.
pub(super) struct JobRunner<'a> {
    pub(super) directory: &'a Path,
    pub(super) seed: u64,
    pub(super) timeout: Duration,
    pub(super) secure: bool,
    pub(super) observer: &'a dyn Observer,
    pub(super) results: Mutex<&'a mut Results>,
}

impl JobRunner<'_> {
    /// Runs the scenario, and returns true if it passed or was skipped. The scenario runs on the calling thread,
    /// because its child processes and network namespace are tied to that thread.
    pub(super) fn run(
        &self,
        position: usize,
        job: Job<'_, impl FnOnce(&TestContext) -> anyhow::Result<()>>,
    ) -> anyhow::Result<bool> {
        let Job { name, shows, spec, play, .. } = job;
        let folder = create_unique(self.directory, name)?;
        let view = self.observer.begin(name, spec);
        view.say(&format!("{name}: {shows}"));

        let record = ScenarioRecord {
            name: name.into(),
            shows: shows.into(),
            target: spec.name(),
            ..ScenarioRecord::default()
        };
        let context = TestContext {
            cast: spec.clone(),
            folder: folder.clone(),
            recorder: Arc::new(Recorder::new(Clock::start(), view.clone(), record)),
            seed: self.seed,
            secure: self.secure,
            timeout: self.timeout,
        };
        let result = supervise(&context, play, |failure| self.abort(position, &context, &view, failure));

        let is_interrupted =
            result.as_ref().is_err_and(|error| matches!(error.downcast_ref(), Some(WaitError::Interrupted)));
        let verdict = verdict(result);
        let passed = verdict.failure().is_none();
        if !passed && !is_interrupted {
            self.results.lock().enable_report();
        }
        self.conclude(position, &context, &view, verdict)?;

        fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))?;
        Ok(passed)
    }

    /// Reports a hung scenario as failed and exits the process without teardown. The brokers and FUSE mounts go away
    /// with the process, and the next run removes the leftover files.
    fn abort(&self, position: usize, context: &TestContext, view: &View, failure: String) -> ! {
        self.results.lock().enable_report();
        if let Err(error) = self.conclude(position, context, view, TestOutcome::Failed(failure)) {
            eprintln!("error: {error:#}");
        }
        eprintln!("FAILED: the scenario is blocked, so the run ends here (seed {})", self.seed);

        // Hold the lock, so that the process does not exit while another job is writing the report.
        let _results = self.results.lock();
        std::process::exit(1)
    }

    fn conclude(
        &self,
        position: usize,
        context: &TestContext,
        view: &View,
        verdict: TestOutcome,
    ) -> anyhow::Result<()> {
        if let TestOutcome::Skipped(reason) | TestOutcome::Failed(reason) = &verdict {
            terminal_text(reason, 2).lines().for_each(|line| view.say(line));
        }
        view.clear();
        let scenario = context.recorder.finish(verdict);

        let mut results = self.results.lock();
        let added = results.add(position, scenario.clone(), context);
        if let (Ok(()), Some(_), Some(directory)) = (&added, scenario.verdict.failure(), &results.report) {
            view.say(&format!("  report and logs: {}", directory.display()));
        }
        self.observer.end(view, &scenario);
        added
    }
}

/// Creates a directory called `name` in `parent`. Appends a number if the name is taken, as it is when the same
/// scenario is already running.
fn create_unique(parent: &Path, name: &str) -> anyhow::Result<PathBuf> {
    let mut path = parent.join(name);
    let mut number = 1;
    loop {
        match fs::create_dir(&path) {
            Ok(()) => return Ok(path),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                number += 1;
                path = parent.join(format!("{name}.{number}"));
            }
            Err(error) => return Err(error).with_context(|| format!("creating {}", path.display())),
        }
    }
}

/// Runs the scenario function `play` under a watchdog thread, which calls `on_blocked` if the scenario hangs.
fn supervise(
    context: &TestContext,
    play: impl FnOnce(&TestContext) -> anyhow::Result<()>,
    on_blocked: impl FnOnce(String) + Send,
) -> anyhow::Result<()> {
    std::thread::scope(|scope| {
        let (_running, receiver) = mpsc::sync_channel(0);
        scope.spawn(move || {
            if let Some(failure) = watchdog::watch(&context.recorder, context.timeout, &receiver) {
                on_blocked(failure);
            }
        });
        // Turn a panic into a failure of this scenario, so that the other scenarios still run.
        catch_unwind(AssertUnwindSafe(|| play(context)))
            .unwrap_or_else(|panic| Err(anyhow::anyhow!("panicked: {}", panic_text(panic.as_ref()))))
    })
}

fn verdict(result: anyhow::Result<()>) -> TestOutcome {
    let Err(error) = result else { return TestOutcome::Held };
    match error.chain().find_map(|cause| cause.downcast_ref::<Skip>()) {
        Some(unable) => TestOutcome::Skipped(unable.to_string()),
        None => TestOutcome::Failed(format!("{error:#}")),
    }
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("without a word")
}
