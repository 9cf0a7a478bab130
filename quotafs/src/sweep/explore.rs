//! Runs the check command on the disk states that one power loss could leave. For each failure, minimizes the set of
//! lost changes that reproduces it, and goes on with the states that this set does not explain.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::child::Exit;
use super::failures::Failures;
use super::job::{Crash, Job, Trial};
use super::{Error, Fault, Point, Sweep, states};
use crate::durability::{ChangeGroup, CrashState};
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
    pub(super) failures: &'a Failures<'a>,
    pub(super) point: Point,
    pub(super) counts: Counts,
}

/// The result of checking one crash state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Passed,
    Failed,
    /// The check fails only after a second power loss. Those failures have been collected.
    FailedInRecovery,
}

impl Explorer<'_, '_> {
    /// Runs the workload until the power loss at `self.point`, then checks the disk states that could result and
    /// collects their failures. Returns the run, and whether it passed.
    pub(super) fn run(&mut self) -> Result<(Trial, bool), Error> {
        let (mut trial, crash) = self.job.run_until_power_loss(self.point)?;
        if matches!(trial.workload, Exit::TimedOut(_)) {
            self.failures.add(self.job, self.point, &trial)?;
            return Ok((trial, false));
        }
        let has_passed = self.explore(&mut trial, crash)?;
        Ok((trial, has_passed))
    }

    /// Runs the check on the disk states that `crash` could leave. Returns whether all of them pass.
    fn explore(&mut self, trial: &mut Trial, mut crash: Crash) -> Result<bool, Error> {
        let changes = &crash.snapshot.changes;
        let groups = changes.groups();
        let seed = random::draw(self.sweep.seed, self.point.call);
        let chosen = states::choose(changes, trial.last_history(), seed, self.sweep.states);
        self.counts.possible = self.counts.possible.saturating_add(changes.possible_states());

        let interrupts = self.sweep.interrupts_recovery && !crash.is_in_recovery;
        let mut has_passed = true;
        let mut failing = Vec::new();
        for state in chosen {
            if failing.iter().any(|known| explains(known, &state, &groups)) {
                continue;
            }
            self.counts.tried += 1;
            let verdict = self.check(trial, &mut crash, &state, interrupts)?;
            has_passed &= verdict == Verdict::Passed;
            if verdict == Verdict::Failed {
                let minimal = self.minimize(trial, &mut crash, state)?;
                self.collect(trial, &crash, &minimal)?;
                failing.push(minimal);
            }
        }
        Ok(has_passed)
    }

    /// Adds the failure of a minimized state. If the report will show it, runs the check again for its artifacts.
    fn collect(&mut self, trial: &mut Trial, crash: &Crash, state: &CrashState) -> Result<(), Error> {
        trial.lost = crash.snapshot.changes.loss(state);
        trial.mixed = crash.snapshot.changes.mixed_files(state);
        if self.failures.add_if_known(self.point, trial) {
            return Ok(());
        }
        self.counts.checks += 1;
        let (exit, _) = self.job.check_state(self.point, trial, crash, state, None)?;
        self.job.keep_state(crash, state)?;
        // A flaky check that passes on this rerun still counts as a failure.
        trial.check = Some(if exit == Exit::SUCCESS { Exit::Unrepeatable } else { exit });
        Ok(self.failures.add(self.job, self.point, trial)?)
    }

    /// Simplifies the set of lost changes while the check keeps failing. The first pass tries keeping all changes
    /// to each file or directory entry. The second tries losing all changes to each partly lost file, to rule out
    /// write reordering as the cause.
    fn minimize(
        &mut self,
        trial: &mut Trial,
        crash: &mut Crash,
        mut state: CrashState,
    ) -> Result<CrashState, Error> {
        for is_lost in [false, true] {
            for group in crash.snapshot.changes.groups() {
                if !state.of(&group).contains(&true) {
                    continue;
                }
                let mut varied = state.with_group(&group, is_lost);
                crash.snapshot.changes.lose_dependents(&mut varied.lost);
                if varied != state && self.check(trial, crash, &varied, false)? == Verdict::Failed {
                    state = varied;
                }
            }
        }
        Ok(state)
    }

    /// Runs the check on a crash state, or returns the cached result for an identical state. With `interrupts`, a check
    /// that passes is also interrupted by a second power loss at each of its changes.
    fn check(
        &mut self,
        trial: &mut Trial,
        crash: &mut Crash,
        state: &CrashState,
        interrupts: bool,
    ) -> Result<Verdict, Error> {
        if self.sweep.stop.load(Ordering::Relaxed) {
            return Err(Error::Interrupted);
        }
        let key =
            (crash.snapshot.fingerprint(state)?, trial.output_hash(), trial.workload.status(), interrupts);
        let known = self.verdicts.lock().get(&key).copied();
        match known {
            Some(true) => return Ok(Verdict::Passed),
            Some(false) if !interrupts => return Ok(Verdict::Failed),
            // A failure with interruptions is repeated, because the report needs the check's call at which it occurs.
            _ => {}
        }

        self.counts.checks += 1;
        let (exit, history) = self.job.check_state(self.point, trial, crash, state, None)?;
        let mut verdict = if exit == Exit::SUCCESS { Verdict::Passed } else { Verdict::Failed };
        if verdict == Verdict::Passed && interrupts {
            for cut in Point::all(&history.calls, &[Fault::PowerLoss], self.sweep.model) {
                self.counts.checks += 1;
                let (_, history) = self.job.check_state(self.point, trial, crash, state, Some(cut))?;
                let second = self.job.take_crash(true)?;
                trial.recovery = Some(history);
                if !self.explore(trial, second)? {
                    verdict = Verdict::FailedInRecovery;
                }
                trial.recovery = None;
            }
        }
        self.verdicts.lock().insert(key, verdict == Verdict::Passed);
        Ok(verdict)
    }
}

/// Whether `state` damages every file and name that the minimized state `failing` needs, and in the same way. Its check
/// would then most likely fail for the same cause.
fn explains(failing: &CrashState, state: &CrashState, groups: &[ChangeGroup]) -> bool {
    groups.iter().filter(|group| failing.of(group).contains(&true)).all(|group| {
        let loses_length = group.needs_journal && state.lost.first() == Some(&true);
        let is_damaged = state.of(group).contains(&true) || loses_length;
        is_damaged && (failing.loses_all_of(group) || failing.tears(group) == state.tears(group))
    })
}
