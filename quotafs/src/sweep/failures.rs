//! Collects the failures of a sweep by cause, each with the artifacts of one run.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::cause::Cause;
use super::injector::History;
use super::job::{CHECK_OUTPUT, Job, Trial};
use super::recording::Recording;
use super::{Failure, Fault, Point, tree};
use crate::durability::Loss;

pub(super) struct Failures<'a> {
    /// The directory for the artifacts.
    work: &'a Path,
    recording: &'a Recording,
    /// By cause, with a pattern in place of its path.
    found: Mutex<BTreeMap<Cause, Found>>,
}

struct Found {
    points: BTreeSet<Point>,
    example: Example,
}

/// The run that the report shows for a cause: the one whose fault was injected earliest.
struct Example {
    point: Point,
    cause: Cause,
    detail: String,
    check_output: String,
    saved: PathBuf,
}

impl<'a> Failures<'a> {
    pub(super) fn new(work: &'a Path, recording: &'a Recording) -> Self {
        Self { work, recording, found: Mutex::default() }
    }

    /// Diagnoses a failed run, and returns its cause with the key under which that is collected.
    fn diagnose(&self, point: Point, trial: &Trial) -> (Cause, Cause) {
        let cause = Cause::of(point, trial, self.recording);
        (Cause { path: self.recording.pattern(&cause.path), ..cause.clone() }, cause)
    }

    /// Adds a failed run if the report will not show it, and so needs no artifacts of it. Returns whether it did.
    pub(super) fn add_if_known(&self, point: Point, trial: &Trial) -> bool {
        let (key, _) = self.diagnose(point, trial);
        add_to_known(&mut self.found.lock(), &key, point)
    }

    /// Adds a failed run, whose artifacts are in the job's directory.
    pub(super) fn add(&self, job: &Job<'_>, point: Point, trial: &Trial) -> io::Result<()> {
        let (key, cause) = self.diagnose(point, trial);
        let mut found = self.found.lock();
        if add_to_known(&mut found, &key, point) {
            return Ok(());
        }
        let mut points = BTreeSet::from([point]);
        if let Some(later) = found.remove(&key) {
            points.extend(later.points);
            tree::remove(&later.example.saved)?;
        }

        let saved = tempfile::Builder::new().prefix("failure-").tempdir_in(self.work)?.keep();
        job.save(trial, &saved)?;
        let example = Example {
            point,
            cause,
            detail: detail(point, trial),
            check_output: job.tail(CHECK_OUTPUT),
            saved,
        };
        found.insert(key, Found { points, example });
        Ok(())
    }

    /// Merges each cause into one that explains it. Returns the failures in the order of their first points, each with
    /// the point that it describes.
    pub(super) fn merged(self) -> Vec<(Failure, Point)> {
        let mut found = self.found.into_inner();
        for key in Vec::from_iter(found.keys().cloned()) {
            let rewrites = &self.recording.rewrites;
            let is_covered =
                found.get(&key).is_some_and(|sign| rewrites.is_covered(&sign.example.cause.path));
            let root = found.keys().find(|other| key.is_explained_by(other, is_covered));
            let Some(root) = root.cloned() else { continue };
            if let Some(sign) = found.remove(&key)
                && let Some(root) = found.get_mut(&root)
            {
                root.points.extend(sign.points);
            }
        }

        let failure = |Found { points, example }| {
            let Example { point, cause, detail, check_output, saved } = example;
            let points = Vec::from_iter(points);
            (
                Failure {
                    cause: cause.to_string(),
                    points,
                    detail,
                    check_output,
                    saved,
                    replay: String::new(),
                },
                point,
            )
        };
        let mut failures: Vec<_> = found.into_values().map(failure).collect();
        failures.sort_by_key(|(failure, _)| failure.points.first().copied());
        failures
    }
}

fn add_to_known(found: &mut BTreeMap<Cause, Found>, key: &Cause, point: Point) -> bool {
    let Some(known) = found.get_mut(key).filter(|known| known.example.point <= point) else { return false };
    known.points.insert(point);
    true
}

/// Describes the fault, and how the run ended.
fn detail(point: Point, trial: &Trial) -> String {
    let call_of = |history: &History| {
        history.hit().map_or_else(|| "the exit".to_owned(), |call| format!("`{}`", call.traced.call()))
    };
    let mut call = call_of(&trial.history);
    if let Some(recovery) = &trial.recovery {
        call = format!("{call}, and another in the check at {}", call_of(recovery));
    }
    let check = match trial.check {
        Some(exit) => format!("the check {exit}"),
        None => format!("the workload {}", trial.workload),
    };
    match point.fault() {
        Fault::PowerLoss => {
            format!("a power loss at {call} {}; {check}", describe(&trial.lost, !trial.mixed.is_empty()))
        }
        fault => format!("{fault} at {call}; {check}"),
    }
}

fn describe(Loss { files, names, attributes }: &Loss, is_partial: bool) -> String {
    const PATHS_SHOWN: usize = 3;
    let data = if is_partial { "a part of the changes to" } else { "the data of" };
    let files: Vec<_> = files.iter().map(|(path, _)| path.clone()).collect();
    let mut parts = Vec::new();
    for (what, paths) in [(data, &files), ("the names", names), ("the attributes of", attributes)] {
        if paths.is_empty() {
            continue;
        }
        let shown =
            paths.iter().take(PATHS_SHOWN).map(|path| format!("/{}", path.to_string_lossy().escape_debug()));
        let more = if paths.len() > PATHS_SHOWN { " and others" } else { "" };
        parts.push(format!("{what} {}{more}", Vec::from_iter(shown).join(", ")));
    }
    if parts.is_empty() {
        "that kept every change".to_owned()
    } else {
        format!("that lost {}", parts.join(" and "))
    }
}
