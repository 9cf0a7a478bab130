//! Diagnoses a failed run, such as a missing `fsync`, from the workload's calls and the changes that were lost.

mod errors;
mod mistake;
mod power_loss;
mod rewrites;

use std::fmt;

use super::child::Exit;
use super::job::Trial;
use super::recording::Recording;
use super::{Fault, Point};
pub(super) use mistake::Mistake;
pub(super) use rewrites::Rewrites;

/// The diagnosis of a failed run: a file and what went wrong with it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cause {
    pub(super) path: String,
    /// Whether the check made the mistake, while it recovered from a power loss.
    pub(super) is_in_recovery: bool,
    pub(super) mistake: Mistake,
}

impl Cause {
    fn new(path: impl Into<String>, mistake: Mistake) -> Self {
        Self { path: path.into(), is_in_recovery: false, mistake }
    }

    /// Diagnoses a failed run. For a power loss, `trial.lost` must already be reduced to the changes needed to
    /// reproduce the failure.
    pub(super) fn of(point: Point, trial: &Trial, recording: &Recording) -> Self {
        let history = trial.last_history();
        let hit = history.hit().map(|call| &call.traced);
        let fault = point.fault();
        if let Exit::TimedOut(_) = trial.workload {
            return match hit {
                Some(hit) => Self::new(&hit.path, Mistake::Hang(format!("`{fault}` in {}", hit.operation))),
                None => Self::new("", Mistake::Hang(format!("`{fault}`"))),
            };
        }

        match (fault, hit) {
            (Fault::PowerLoss, _) => Self {
                is_in_recovery: trial.recovery.is_some(),
                ..power_loss::cause(trial, &recording.rewrites)
            },
            (_, None) => Self::new("", Mistake::FailsWithoutFault),
            (Fault::Full | Fault::ShortWrite | Fault::SpaceReturns, Some(hit)) => {
                errors::full_disk(trial, hit, recording)
            }
            (Fault::Eio | Fault::Close, Some(hit)) => errors::failed_call(trial, hit, recording),
            (Fault::Fsync | Fault::FsyncFull, Some(hit)) => errors::failed_sync(trial, hit, recording),
            (Fault::TornWrite, Some(hit)) if recording.rewrites.include(&history.calls, hit) => {
                Self::new(&hit.path, Mistake::OverwrittenInPlace)
            }
            (Fault::TornWrite, Some(hit)) => Self::new(&hit.path, Mistake::TornWrite),
        }
    }

    /// `is_covered` says that one update covers the file with several writes.
    pub(super) fn is_explained_by(&self, other: &Self, is_covered: bool) -> bool {
        let is_part_of_rewrite =
            is_covered && other.mistake == Mistake::OverwrittenInPlace && self.mistake.is_partial_update();
        self.path == other.path
            && self.is_in_recovery == other.is_in_recovery
            && (is_part_of_rewrite || self.mistake.is_explained_by(&other.mistake))
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let when = if self.is_in_recovery { "in the recovery, " } else { "" };
        write!(formatter, "/{}: {when}{}", self.path.escape_debug(), self.mistake)
    }
}
