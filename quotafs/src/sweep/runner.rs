//! Records a workload's calls in a fault-free run, then reruns it for each fault point on parallel workers.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::child::Exit;
use super::explore::{Counts, Explorer, Verdicts};
use super::failures::Failures;
use super::job::{CHECK_OUTPUT, ERRORS, Job, OUTPUT, Trial};
use super::recording::Recording;
use super::{Error, Fault, Outcome, Point, PointResult, Progress, Report, Sweep, input, named, save, tree};
use crate::sync_calls;

/// The default timeout for the setup and the fault-free run. Runs with a fault get `TIMEOUT_FACTOR` times the
/// fault-free run's duration, and at least `TIMEOUT_MIN`.
const RECORDING_TIMEOUT: Duration = Duration::from_secs(600);
const TIMEOUT_FACTOR: u32 = 20;
const TIMEOUT_MIN: Duration = Duration::from_secs(30);

struct Runner<'a> {
    sweep: &'a Sweep,
    work: &'a Path,
    recording: &'a Recording,
    failures: Failures<'a>,
    points: Vec<Point>,
    next: AtomicUsize,
    has_error: AtomicBool,
    results: Mutex<Results>,
    verdicts: Verdicts,
}

#[derive(Default)]
struct Results {
    points: Vec<PointResult>,
    failed: usize,
    counts: Counts,
    /// The number of runs that diverged from the fault-free run before their fault was injected.
    diverged: usize,
    /// A sample of where a run first diverged from the fault-free run.
    difference: Option<String>,
}

pub(super) fn run(sweep: &Sweep) -> Result<Report, Error> {
    let start = Instant::now();
    let directory = tempfile::Builder::new().prefix("quotafs-sweep-").tempdir()?;
    let work = std::fs::canonicalize(directory.path())?;
    let copied_input = match &sweep.input {
        Some(path) => input::copy_if_stream(path, &work).map_err(|error| named(path, &error))?,
        None => None,
    };
    let sweep = &Sweep { input: copied_input.clone().or(sweep.input.clone()), ..sweep.clone() };
    let mut job = Job::start(sweep, &work, 0, sweep.timeout.unwrap_or(RECORDING_TIMEOUT))?;
    let setup_timeout = job.timeout;
    let (recording, mut warnings) = record(sweep, &mut job)?;

    let all = Point::all(&recording.calls, &sweep.faults, sweep.model);
    let total_points = all.len();
    let points = match (sweep.replay, sweep.sample) {
        (Some(point), _) => vec![point],
        (None, Some(count)) => Point::sample(all, count, sweep.seed),
        (None, None) => all,
    };
    if points.is_empty() {
        return Err(Error::NoPoints);
    }

    let misses_sync_calls = !job.sees_sync_calls() || sweep.workload.words().is_none();
    let (next, has_error, results, verdicts) = Default::default();
    let failures = Failures::new(&work, &recording);
    let runner = Runner {
        sweep,
        work: &work,
        recording: &recording,
        failures,
        points,
        next,
        has_error,
        results,
        verdicts,
    };
    let interrupted = match runner.run_jobs(job, setup_timeout) {
        Err(Error::Interrupted) => true,
        finished => finished.map(|()| false)?,
    };

    let Results { mut points, counts, diverged, difference, .. } = runner.results.into_inner();
    points.sort_by_key(|result| result.point);
    let failures = save::failures(sweep, copied_input.as_deref(), runner.failures.merged())?;
    tree::empty(&work)?;

    let not_reached = points.iter().filter(|result| result.outcome == Outcome::NotReached).count();
    if sweep.replay.is_some() && not_reached > 0 {
        return Err(Error::NoPoints);
    }
    if diverged + not_reached > 0 {
        let example = difference.map(|difference| format!("; {difference}")).unwrap_or_default();
        warnings.push(format!(
            "the workload is not deterministic: at {diverged} points its calls differed from the recording \
             before the fault, and {not_reached} points were not reached{example}"
        ));
    }

    let loses_power = points.iter().any(|result| result.point.fault().loses_power());
    Ok(Report {
        model: sweep.model,
        seed: sweep.seed,
        calls: recording.calls.len(),
        total_points,
        runs: counts.checks,
        crash_states: counts.tried,
        total_crash_states: counts.possible,
        seconds: start.elapsed().as_secs_f64(),
        interrupted,
        points,
        failures,
        warnings,
        notes: (loses_power && misses_sync_calls)
            .then(|| sync_calls::UNSEEN.to_owned())
            .into_iter()
            .collect(),
    })
}

/// Runs the workload twice without a fault, and derives the job's timeout. Returns the recorded calls and any
/// warnings.
fn record(sweep: &Sweep, job: &mut Job<'_>) -> Result<(Recording, Vec<String>), Error> {
    let start = Instant::now();
    let Trial { history, output_bytes, .. } = run_without_fault(job)?;
    let recording = Recording::new(history.calls, output_bytes);
    if recording.calls.is_empty() {
        return Err(Error::NoCalls);
    }
    job.timeout = sweep.timeout.unwrap_or((start.elapsed() * TIMEOUT_FACTOR).max(TIMEOUT_MIN));

    let mut warnings = Vec::new();
    if recording.calls.iter().all(|call| call.output_bytes == 0) && job.tail(OUTPUT).lines().count() > 1 {
        let warning = "the workload printed nothing before its last call, so the check sees no acknowledgements \
                       after a power loss; flush each line if the output is buffered";
        warnings.push(warning.to_owned());
    }

    let again = run_without_fault(job)?.history.calls;
    job.repeats_workload = !job.is_check_repeatable()?;
    let shorter = (again.len() < recording.calls.len()).then_some(again.len());
    if let Some(index) = recording.first_difference(&again).or(shorter) {
        warnings.push(format!(
            "the workload is not deterministic, so points can be missed and replays can differ: {}",
            recording.describe_difference(index, &again)
        ));
    }
    Ok((recording, warnings))
}

fn run_without_fault(job: &mut Job<'_>) -> Result<Trial, Error> {
    let trial = job.run(None)?;
    match trial.check {
        Some(Exit::SUCCESS) if trial.workload == Exit::SUCCESS => Ok(trial),
        Some(exit) if trial.workload == Exit::SUCCESS => {
            Err(Error::Check { exit: exit.to_string(), output: job.tail(CHECK_OUTPUT) })
        }
        _ => Err(Error::Workload { exit: trial.workload.to_string(), output: job.tail(ERRORS) }),
    }
}

impl Runner<'_> {
    fn run_jobs(&self, first: Job<'_>, setup_timeout: Duration) -> Result<(), Error> {
        self.show_progress(&self.results.lock());
        let timeout = first.timeout;
        let repeats_workload = first.repeats_workload;
        let work = |job: Result<Job<'_>, Error>| {
            let result = job.and_then(|mut job| {
                job.timeout = timeout;
                job.repeats_workload = repeats_workload;
                self.run_points(&mut job)
            });
            self.has_error.fetch_or(result.is_err(), Ordering::Relaxed);
            result
        };

        std::thread::scope(|scope| {
            let start =
                |number| scope.spawn(move || work(Job::start(self.sweep, self.work, number, setup_timeout)));
            let others: Vec<_> = (1..self.sweep.jobs.min(self.points.len())).map(start).collect();
            let result = work(Ok(first));
            let others = others
                .into_iter()
                .map(|job| job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            others.fold(result, Result::and)
        })
    }

    fn run_points(&self, job: &mut Job<'_>) -> Result<(), Error> {
        while let Some(&point) = self.points.get(self.next.fetch_add(1, Ordering::Relaxed)) {
            if self.sweep.stop.load(Ordering::Relaxed) {
                return Err(Error::Interrupted);
            }
            if self.has_error.load(Ordering::Relaxed) {
                break;
            }

            let ((trial, has_passed), counts) = if point.fault() == Fault::PowerLoss {
                let mut explorer = Explorer {
                    sweep: self.sweep,
                    job,
                    verdicts: &self.verdicts,
                    failures: &self.failures,
                    point,
                    counts: Counts::default(),
                };
                (explorer.run()?, explorer.counts)
            } else {
                let trial = job.run(Some(point))?;
                let has_passed = trial.has_passed();
                if !has_passed {
                    self.failures.add(job, point, &trial)?;
                }
                ((trial, has_passed), Counts { checks: 1, ..Counts::default() })
            };
            self.add(point, &trial, has_passed, counts);
        }
        Ok(())
    }

    fn add(&self, point: Point, trial: &Trial, has_passed: bool, counts: Counts) {
        let call = trial.history.hit().map(|call| call.traced.call());
        let outcome = match has_passed {
            false => Outcome::Failed,
            true if call.is_none() && point.call().is_some() => Outcome::NotReached,
            true => Outcome::Passed,
        };

        let calls = &trial.history.calls;
        let before_fault = trial.history.hit.and_then(|hit| calls.get(..=hit)).unwrap_or(calls);
        let difference = self.recording.first_difference(before_fault);

        let mut results = self.results.lock();
        results.counts.add(counts);
        if let Some(index) = difference {
            results.diverged += 1;
            results.difference.get_or_insert_with(|| self.recording.describe_difference(index, calls));
        }
        if outcome == Outcome::Failed {
            results.failed += 1;
        }
        results.points.push(PointResult { point, call, outcome });
        self.show_progress(&results);
    }

    fn show_progress(&self, results: &Results) {
        if let Some(progress) = &self.sweep.progress {
            progress(Progress {
                done: results.points.len(),
                failed: results.failed,
                total: self.points.len(),
            });
        }
    }
}
