//! Runs the check command on the disk states that one power loss could leave. If the check fails, minimizes the set
//! of lost changes that reproduces the failure.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::child::Exit;
use super::job::{Crash, Job, Trial};
use super::{Error, Fault, Point, Sweep, states};
use crate::fault::random;

/// Cached results of the check command. The key is the disk's fingerprint, the workload's output hash and exit
/// status, and whether a second power loss is injected during recovery.
pub(super) type Verdicts = Mutex<HashMap<(u64, u64, i32, bool), bool>>;

/// Counters of check runs and crash states.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) checks: usize,
    pub(super) tried: u64,
    /// The number of possible crash states, saturating at `u64::MAX`.
    pub(super) possible: u64,
}

impl Counts {
    pub(super) fn add(&mut self, other: Self) {
        self.checks += other.checks;
        self.tried += other.tried;
        self.possible = self.possible.saturating_add(other.possible);
    }
}

pub(super) struct Explorer<'a, 'b> {
    pub(super) sweep: &'a Sweep,
    pub(super) job: &'a mut Job<'b>,
    pub(super) verdicts: &'a Verdicts,
    pub(super) point: Point,
    pub(super) counts: Counts,
}

impl Explorer<'_, '_> {
    /// Runs the workload until the power loss at `self.point`, then checks the disk states that could result. If a
    /// check fails, the job's directory holds the failing disk state and the commands' output.
    pub(super) fn run(&mut self) -> Result<Trial, Error> {
        let (mut trial, crash) = self.job.run_until_power_loss(self.point)?;
        if !matches!(trial.workload, Exit::TimedOut(_)) {
            self.explore(&mut trial, crash)?;
        }
        Ok(trial)
    }

    /// Runs the check on the disk states that `crash` could leave, and records the result in `trial`. Returns
    /// whether all of them pass.
    fn explore(&mut self, trial: &mut Trial, mut crash: Crash) -> Result<bool, Error> {
        let groups = crash.snapshot.changes.groups();
        let seed = random::draw(self.sweep.seed, self.point.call);
        let chosen = states::choose(&groups, seed, self.sweep.states);
        let changes = u32::try_from(crash.snapshot.changes.len()).unwrap_or(u32::MAX);
        self.counts.possible = self.counts.possible.saturating_add(2u64.saturating_pow(changes));

        for mut lost in chosen {
            self.counts.tried += 1;
            crash.snapshot.changes.lose_dependents(&mut lost);
            if self.passes(trial, &mut crash, &lost)? {
                continue;
            }
            // If the failure came from a second power loss, injected while the check was recovering from this one,
            // there is nothing left to do: the recursive `explore` of that second power loss has already minimized
            // and saved the failing state.
            if trial.recovery.is_some() && !crash.is_in_recovery {
                return Ok(false);
            }

            let minimal = self.minimize(trial, &mut crash, lost)?;
            self.counts.checks += 1;
            let (exit, _) = self.job.check_state(self.point, trial, &crash, &minimal, None)?;
            self.job.keep_state(&crash, &minimal)?;
            // A flaky check that passes on this rerun still counts as a failure.
            trial.check = Some(if exit == Exit::SUCCESS { Exit::Unrepeatable } else { exit });
            trial.lost = crash.snapshot.changes.loss(&minimal);
            trial.is_reordered = groups.iter().any(|group| {
                let own = minimal.get(group.changes.clone()).unwrap_or_default();
                own.contains(&true) && own.contains(&false)
            });
            return Ok(false);
        }
        trial.check = Some(Exit::SUCCESS);
        Ok(true)
    }

    /// Simplifies the set of lost changes while the check keeps failing. The first pass tries keeping all changes
    /// to each file or directory entry. The second tries losing all changes to each partly lost file, to rule out
    /// write reordering as the cause.
    fn minimize(
        &mut self,
        trial: &mut Trial,
        crash: &mut Crash,
        mut lost: Vec<bool>,
    ) -> Result<Vec<bool>, Error> {
        for is_lost in [false, true] {
            for group in crash.snapshot.changes.groups() {
                let mut varied = lost.clone();
                let own = varied.get_mut(group.changes).unwrap_or_default();
                if own.contains(&true) {
                    own.fill(is_lost);
                    crash.snapshot.changes.lose_dependents(&mut varied);
                }
                if varied != lost && !self.check_once(trial, crash, &varied, false)? {
                    lost = varied;
                }
            }
        }
        Ok(lost)
    }

    fn passes(&mut self, trial: &mut Trial, crash: &mut Crash, lost: &[bool]) -> Result<bool, Error> {
        self.check_once(trial, crash, lost, self.sweep.interrupts_recovery && !crash.is_in_recovery)
    }

    /// Runs the check on a crash state, or returns the cached result for an identical state.
    fn check_once(
        &mut self,
        trial: &mut Trial,
        crash: &mut Crash,
        lost: &[bool],
        interrupts: bool,
    ) -> Result<bool, Error> {
        if self.sweep.stop.load(Ordering::Relaxed) {
            return Err(Error::Interrupted);
        }
        let key =
            (crash.snapshot.fingerprint(lost)?, trial.output_hash(), trial.workload.status(), interrupts);
        let known = self.verdicts.lock().get(&key).copied();
        // Use the cached result if there is one. The exception is a cached failure when power losses are also
        // injected during recovery: that check is rerun, because the report needs the call at which it fails.
        if let Some(has_passed) = known.filter(|has_passed| *has_passed || !interrupts) {
            return Ok(has_passed);
        }

        self.counts.checks += 1;
        let (exit, history) = self.job.check_state(self.point, trial, crash, lost, None)?;
        let mut has_passed = exit == Exit::SUCCESS;
        if has_passed && interrupts {
            for cut in Point::all(&history.calls, &[Fault::PowerLoss], self.sweep.model) {
                self.counts.checks += 1;
                let (_, history) = self.job.check_state(self.point, trial, crash, lost, Some(cut))?;
                let second = self.job.take_crash(true)?;
                if !self.explore(trial, second)? {
                    trial.recovery = Some(history);
                    has_passed = false;
                    break;
                }
            }
        }
        self.verdicts.lock().insert(key, has_passed);
        Ok(has_passed)
    }
}
