//! The result of a sweep.

use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

use super::{Fault, Point};
use crate::durability::Model;

/// The maximum number of fault points listed per failure in the text report.
const POINTS_SHOWN: usize = 8;
/// The number of trailing lines of the check's output shown in the text report.
const LINES_SHOWN: usize = 6;

/// The result of a sweep. It is displayed as text, and serializes to the JSON of `quotafs sweep --json`.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Report {
    /// The durability model.
    pub model: Model,
    /// The random seed used to sample fault points and to choose which unsynced changes a power loss discards.
    pub seed: u64,
    /// The number of calls that the workload makes without a fault.
    pub calls: usize,
    /// The total number of fault points, including those that were not run.
    pub total_points: usize,
    /// The number of times the check step ran after an injected fault. For a power loss, it runs once for each
    /// distinct disk state that is tried.
    pub runs: usize,
    /// The number of post-crash disk states that were checked, including duplicates of an earlier state.
    pub crash_states: u64,
    /// The number of disk states that the injected power losses could have left, saturating at `u64::MAX`.
    pub total_crash_states: u64,
    /// The time that the sweep took.
    pub seconds: f64,
    /// Whether the sweep was stopped before all selected fault points were run.
    pub interrupted: bool,
    /// The result for each injected fault, in call order.
    pub points: Vec<PointResult>,
    /// The failures, grouped by cause.
    pub failures: Vec<Failure>,
    /// Warnings that the result may be unreliable, for example because the workload's calls differ between runs.
    pub warnings: Vec<String>,
    /// Notes on limitations of the simulation that may have caused a reported failure.
    pub notes: Vec<String>,
}

/// The result of running the workload with one fault injected at one call.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct PointResult {
    /// The kind of fault, and the number of the call at which it was to be injected.
    pub point: Point,
    /// The call that got the fault, such as `write /log 0+100`.
    pub call: Option<String>,
    /// The result.
    pub outcome: Outcome,
}

/// Whether a run with an injected fault passed the check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outcome {
    /// The check passed.
    Passed,
    /// The check failed, or the workload timed out.
    Failed,
    /// The workload exited before the call at which the fault was to be injected, and the check passed.
    NotReached,
}

/// A group of fault points that failed with the same cause. The details are those of the first point that showed
/// the cause by itself. A power loss can have several causes.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Failure {
    /// The affected file and what the workload did wrong, such as `/conf: renamed before its data was synced`.
    pub cause: String,
    /// The injected faults that led to this failure, in call order.
    pub points: Vec<Point>,
    /// A description of the injected fault and of how the workload and the check exited.
    pub detail: String,
    /// The end of the check's output.
    pub check_output: String,
    /// The directory that holds the failed run's artifacts: the disk contents before the check, the commands'
    /// output and the trace.
    pub saved: PathBuf,
    /// A one-line command that reproduces the failure.
    pub replay: String,
}

impl Report {
    /// Whether the sweep was completed without a failure, and is not [inconclusive](Self::is_inconclusive).
    pub fn passed(&self) -> bool {
        self.failures.is_empty() && !self.interrupted && !self.is_inconclusive()
    }

    /// Whether nothing failed, but most calls did not get their fault, for example if the workload does nothing when it
    /// is rerun.
    pub fn is_inconclusive(&self) -> bool {
        let at_calls = self.points.iter().filter(|result| result.point.call().is_some()).count();
        self.failures.is_empty() && 2 * self.count(Outcome::NotReached) > at_calls
    }

    pub(super) fn count(&self, outcome: Outcome) -> usize {
        self.points.iter().filter(|point| point.outcome == outcome).count()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut points: Vec<_> = self.points.iter().take(POINTS_SHOWN).map(ToString::to_string).collect();
        if self.points.len() > POINTS_SHOWN {
            points.push(format!("and {} more", self.points.len() - POINTS_SHOWN));
        }
        writeln!(
            formatter,
            "FAILED {}\n  points: {}\n  first:  {}",
            self.cause,
            points.join(" "),
            self.detail
        )?;
        let lines: Vec<_> = self.check_output.lines().collect();
        for line in lines.iter().skip(lines.len().saturating_sub(LINES_SHOWN)) {
            writeln!(formatter, "        | {line}")?;
        }
        writeln!(formatter, "  saved:  {}\n  replay: {}", self.saved.display(), self.replay)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.failures.iter().try_for_each(|failure| writeln!(formatter, "{failure}"))?;
        for fault in Fault::ALL {
            let points = || self.points.iter().filter(|result| result.point.fault() == *fault);
            let failed = points().filter(|result| result.outcome == Outcome::Failed).count();
            if points().next().is_some() {
                writeln!(
                    formatter,
                    "{:<13} {:>6} points {failed:>6} failed",
                    fault.to_string(),
                    points().count()
                )?;
            }
        }

        match self.total_crash_states {
            0 => {}
            u64::MAX => writeln!(formatter, "{} of over 2^64 crash states checked", self.crash_states)?,
            total => writeln!(formatter, "{} of {total} crash states checked", self.crash_states)?,
        }
        self.notes.iter().try_for_each(|note| writeln!(formatter, "note: {note}"))?;
        self.warnings.iter().try_for_each(|warning| writeln!(formatter, "warning: {warning}"))?;

        let verdict = match (self.interrupted, self.count(Outcome::Failed)) {
            (true, failed) => format!("INTERRUPTED, {failed} failed"),
            (false, 0) if self.is_inconclusive() => "INCONCLUSIVE, most points were not reached".to_owned(),
            (false, 0) => "passed".to_owned(),
            (false, failed) => format!("FAILED at {failed}"),
        };
        let Self { total_points, runs, seconds, model, seed, .. } = self;
        writeln!(
            formatter,
            "{} of {total_points} points ({runs} runs, {seconds:.1} s, model {model}, seed {seed}): {verdict}",
            self.points.len() - self.count(Outcome::NotReached)
        )
    }
}
