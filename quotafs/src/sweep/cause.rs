//! Diagnoses a failed run, such as a missing `fsync`, from the workload's calls and the changes that were lost.

use std::path::{Path, PathBuf};

use super::child::Exit;
use super::job::Trial;
use super::point::Observed;
use super::{Fault, Point};
use crate::fault::Operation;
use crate::trace::Traced;

const TRUNCATED: &str = "truncated in place before its new content was written";

/// The diagnosis of a failed run: a file and what went wrong with it. Failures with the same text and similar
/// paths are reported together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cause {
    pub(super) path: String,
    pub(super) text: String,
}

fn cause(path: impl Into<String>, text: impl Into<String>) -> Cause {
    Cause { path: path.into(), text: text.into() }
}

/// Diagnoses a failed run. For a power loss, `trial.lost` must already be reduced to the changes needed to
/// reproduce the failure.
pub(super) fn of(point: Point, trial: &Trial) -> Cause {
    let history = trial.recovery.as_ref().unwrap_or(&trial.history);
    let calls = &history.calls;
    let (before, after) = calls.split_at(history.hit.unwrap_or(calls.len()).min(calls.len()));
    let hit = after.first().map(|call| &call.traced);
    if let Exit::TimedOut(_) = trial.workload {
        let (path, operation) =
            hit.map(|hit| (hit.path.clone(), format!(" in {}", hit.operation))).unwrap_or_default();
        return cause(path, format!("the workload hangs after the fault `{}`{operation}", point.fault()));
    }

    match (point.fault(), hit) {
        (Fault::PowerLoss, _) if trial.recovery.is_some() => {
            // The power loss interrupted the check command, not the workload. Pass `None` as the next call, because
            // that argument is only used to detect writes that the workload acknowledged too early.
            let Cause { path, text } = power_loss(trial, before, None);
            cause(path, format!("in the recovery, {text}"))
        }
        (Fault::PowerLoss, _) => power_loss(trial, before, after.first()),
        (Fault::Full | Fault::ShortWrite, Some(hit)) => {
            let is_refused = |call: &&Traced| {
                call.error.as_deref() == Some("ENOSPC")
                    || call.operation == Operation::Write && call.bytes < Some(call.length)
            };
            let refused = after.iter().map(|call| &call.traced).find(is_refused).unwrap_or(hit);
            let last_change = before.iter().map(|call| &call.traced).rfind(|call| call.operation.changes());
            let is_emptied =
                last_change.is_some_and(|it| it.operation == Operation::Truncate && it.path == refused.path);
            if is_emptied && trial.workload != Exit::SUCCESS {
                return cause(&refused.path, TRUNCATED);
            }
            error(if refused.error.is_some() { "ENOSPC" } else { "a short count" }, refused, trial)
        }
        (Fault::Eio | Fault::Close, Some(hit)) => error("EIO", hit, trial),
        (Fault::Fsync, Some(hit)) => {
            let is_retry = |call: &Observed| call.traced.operation.is_sync() && call.traced.path == hit.path;
            let text = match (after.iter().skip(1).any(is_retry), trial.workload) {
                (true, _) => "synced again after a failed sync, which does not write the lost changes",
                (false, Exit::SUCCESS) => "a failed sync was ignored",
                (false, _) => "the changes that a failed sync lost are not recovered from",
            };
            cause(&hit.path, text)
        }
        (Fault::TornWrite, Some(hit)) => cause(&hit.path, "a torn write is not recovered from"),
        (_, None) => cause("", "the check fails without a fault"),
    }
}

fn error(name: &str, call: &Traced, trial: &Trial) -> Cause {
    let outcome = match trial.workload {
        Exit::SUCCESS => "went unreported: the workload exited with 0",
        _ => "left a state that fails the check",
    };
    let operation =
        if call.operation == Operation::Flush { "close".to_owned() } else { call.operation.to_string() };
    cause(&call.path, format!("{name} from {operation} {outcome}"))
}

fn power_loss(trial: &Trial, before: &[Observed], next: Option<&Observed>) -> Cause {
    let done: Vec<_> = before.iter().map(|call| &call.traced).filter(|call| call.error.is_none()).collect();
    let data = || unsynced_data(&done, trial.lost.files.iter().map(|(path, _)| path));
    let names = || unsynced_name(&done, &trial.lost.names);
    let attributes = || {
        let path = trial.lost.attributes.first()?;
        Some(cause(path.to_string_lossy(), "its owner, permissions or extended attributes were not synced"))
    };
    let mut found = data().or_else(attributes).or_else(names);
    if let Some(found) = found.as_mut().filter(|_| trial.is_reordered) {
        found.text =
            "unsynced changes reached the disk out of order: a sync between them is missing".to_owned();
    }
    found.unwrap_or_else(|| not_atomic(before, next))
}

/// Diagnoses a non-atomic update: the check failed although no change was lost, so the state between two calls is
/// invalid.
fn not_atomic(before: &[Observed], next: Option<&Observed>) -> Cause {
    let last = before.iter().rfind(|call| call.traced.error.is_none() && call.traced.operation.changes());
    let is_acknowledged = |next: &&Observed| next.output_bytes > last.map_or(0, |last| last.output_bytes);
    if let Some(Observed { traced, .. }) =
        next.filter(is_acknowledged).filter(|next| next.traced.operation.changes())
    {
        return cause(&traced.path, format!("acknowledged before its {} was done", traced.operation));
    }
    let Some(Observed { traced: last, .. }) = last else {
        return cause("", "the check fails before any change");
    };
    let text = match last.operation {
        Operation::Truncate => TRUNCATED.to_owned(),
        Operation::Unlink => "removed before its replacement was in place".to_owned(),
        Operation::Create => "created under its final name before its content was written".to_owned(),
        operation => format!("the update is not atomic: the state after this {operation} fails the check"),
    };
    cause(&last.path, text)
}

/// Picks one of the files that lost data as the failure's cause. Prefers a file that was renamed with unsynced
/// data, then the file with the oldest unsynced change.
fn unsynced_data<'a>(done: &[&Traced], lost: impl Iterator<Item = &'a PathBuf>) -> Option<Cause> {
    let files = lost.map(|path| (history_of(done, path), path));
    let ((is_renamed, _), path) = files.min_by_key(|((is_renamed, oldest), _)| (!is_renamed, *oldest))?;
    let text = if is_renamed { "renamed before its data was synced" } else { "its data was not synced" };
    Some(cause(path.to_string_lossy(), text))
}

/// Traces a file back to its last sync. Returns whether it was renamed with unsynced data, and the call
/// number of its oldest unsynced change.
fn history_of(done: &[&Traced], path: &Path) -> (bool, u64) {
    let mut path = path.to_owned();
    let mut has_moved = false;
    let mut found = (false, u64::MAX);

    for call in done.iter().rev() {
        let inside = call.other_path.as_ref().and_then(|target| path.strip_prefix(target).ok());
        if let (Operation::Rename, Some(inside)) = (call.operation, inside) {
            (path, has_moved) = (Path::new(&call.path).join(inside), true);
        } else if path == Path::new(&call.path) {
            if let (Operation::Link, Some(source)) = (call.operation, &call.other_path) {
                (path, has_moved) = (source.into(), true);
                continue;
            }
            if call.operation.is_sync() || call.operation == Operation::Create {
                break;
            }
            if call.operation.changes() && call.operation.has_range() {
                found = (has_moved, call.number);
            }
        }
    }
    found
}

/// Picks one of the lost directory entries as the failure's cause: the entry whose last change is the oldest.
fn unsynced_name(done: &[&Traced], lost: &[PathBuf]) -> Option<Cause> {
    let last_change = |name: &PathBuf| {
        let is_about =
            |call: &Traced| call.other_path.iter().chain([&call.path]).any(|path| name == Path::new(path));
        done.iter().rfind(|call| call.operation.is_about_names() && is_about(call))
    };
    let call = lost.iter().filter_map(last_change).min_by_key(|call| call.number)?;
    let (path, change) = match (call.operation, &call.other_path) {
        (Operation::Rename, Some(target)) => (target, "renamed"),
        (Operation::Unlink | Operation::Rmdir, _) => (&call.path, "removed"),
        _ => (&call.path, "created"),
    };
    Some(cause(path, format!("{change}, but its directory was not synced")))
}
