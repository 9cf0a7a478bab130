//! Diagnoses a failure after a power loss.

use std::path::{Path, PathBuf};

use super::{Cause, Mistake, Rewrites};
use crate::durability::{Mix, MixedFile, Part};
use crate::fault::Operation;
use crate::sweep::injector::History;
use crate::sweep::job::Trial;
use crate::sweep::point::Observed;

/// The calls that made a file's unsynced changes.
struct Unsynced<'a> {
    path: &'a Path,
    /// Oldest first.
    calls: Vec<&'a Observed>,
    /// Whether the file got its name after one of these calls.
    is_renamed: bool,
}

pub(super) fn cause(trial: &Trial, rewrites: &Rewrites) -> Cause {
    let history = trial.last_history();
    let interrupted = history.interrupted_write();
    let done = history.before_fault().iter().filter(|call| call.traced.error.is_none());
    let done: Vec<_> = done.chain(interrupted).collect();
    let mix_of = |file: &Unsynced<'_>| {
        trial.mixed.iter().find(|mixed| mixed.path == file.path).map(|MixedFile { mix, .. }| mix)
    };

    // To lose all of a write that was in progress is to stop before it, which no sync prevents.
    let is_only_interrupted = |file: &Unsynced<'_>| {
        let first = file.calls.first().map(|call| call.traced.number);
        interrupted.is_some_and(|call| first == Some(call.traced.number)) && mix_of(file).is_none()
    };
    let files = trial.lost.files.iter().map(|(path, _)| Unsynced::of(path, &done, interrupted));
    // Prefer a file that was renamed with unsynced data, then the one with the oldest change.
    let file = files.filter(|file| !is_only_interrupted(file)).min_by_key(|file| {
        (!file.is_renamed, file.calls.first().map_or(u64::MAX, |call| call.traced.number))
    });

    if let Some(file) = file {
        Cause::new(file.path.to_string_lossy(), file.mistake(mix_of(&file), history, rewrites))
    } else if let Some(path) = trial.lost.attributes.first() {
        Cause::new(path.to_string_lossy(), Mistake::AttributesNotSynced)
    } else if let Some(cause) = unsynced_name(&done, &trial.lost.names) {
        cause
    } else {
        // What the check prints during a recovery acknowledges nothing.
        not_atomic(history, trial.recovery.is_none(), rewrites)
    }
}

impl<'a> Unsynced<'a> {
    /// Traces a file back through its renames to its last sync.
    fn of(path: &'a Path, done: &[&'a Observed], interrupted: Option<&Observed>) -> Self {
        let mut file = Self { path, calls: Vec::new(), is_renamed: false };
        let mut path = path.to_owned();
        let mut has_moved = false;

        for &observed in done.iter().rev().take_while(|call| !call.is_sync_of_all) {
            let call = &observed.traced;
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
                let is_interrupted = interrupted.is_some_and(|write| write.traced.number == call.number);
                let is_durable = observed.is_synchronous && !is_interrupted;
                if call.operation.changes() && call.operation.has_range() && !is_durable {
                    file.calls.push(observed);
                    file.is_renamed = has_moved;
                }
            }
        }
        file.calls.reverse();
        file
    }

    /// The calls, with the parts of each write that the kernel has split in one group.
    fn writes(&self) -> impl DoubleEndedIterator<Item = &[&'a Observed]> {
        self.calls.chunk_by(|earlier, later| later.continues(earlier))
    }

    fn mistake(&self, mix: Option<&Mix>, history: &History, rewrites: &Rewrites) -> Mistake {
        let is_rewriting = |call: &&Observed| rewrites.include(&history.calls, &call.traced);
        // The rewrite was synced before its last step, so even the synced content is neither the old nor the new.
        let is_half_synced = self.calls.first().is_some_and(|first| {
            first.traced.operation == Operation::Truncate && first.traced.offset > 0 && is_rewriting(first)
        });
        match mix {
            _ if self.is_renamed => Mistake::RenamedEarly,
            _ if is_half_synced => Mistake::OverwrittenInPlace,
            Some(_) if self.calls.last().is_some_and(is_rewriting) => Mistake::OverwrittenInPlace,
            Some(Mix::Zeros) if self.is_being_synced(history) => Mistake::TornWrite,
            None | Some(Mix::Journal | Mix::Zeros) => Mistake::DataNotSynced,
            Some(Mix::Torn(blocks)) => {
                let last_write = self.writes().next_back().unwrap_or_default();
                let is_last = last_write.is_empty() || last_write.iter().any(|call| call.overlaps(blocks));
                if is_last { Mistake::TornWrite } else { Mistake::ReorderedOrTorn }
            }
            Some(Mix::Changes { kept, lost }) => self.partial_loss(kept, lost),
        }
    }

    /// Whether the power was lost at the sync of the only write, with no output and no other change between them.
    fn is_being_synced(&self, history: &History) -> bool {
        let (Some(sync), Some(write)) = (history.hit(), self.calls.last()) else { return false };
        let last_change = history.before_fault().iter().rfind(|call| call.has_changed_disk());
        self.writes().count() == 1
            && sync.traced.operation.is_sync()
            && sync.traced.path == write.traced.path
            && sync.output_bytes == write.output_bytes
            && last_change.is_some_and(|call| call.traced.number == write.traced.number)
    }

    /// Tells a later call that overtook an earlier one from a single call that survived in part.
    fn partial_loss(&self, kept: &[Part], lost: &[Part]) -> Mistake {
        let has_made = |call: &Observed, part: &Part| match part {
            Part::Blocks(blocks) => call.overlaps(blocks),
            Part::Inode => call.is_resize(),
        };
        let writes: Vec<_> = self.writes().collect();
        let has_made_any = |write: &[&Observed], parts: &[Part]| {
            write.iter().any(|call| parts.iter().any(|part| has_made(call, part)))
        };

        let from_first_lost = writes.iter().skip_while(|write| !has_made_any(write, lost));
        // A length alone is not a later write that survived.
        let is_kept = |call: &&Observed| {
            let is_truncation = call.traced.operation == Operation::Truncate;
            kept.iter().any(|part| has_made(call, part) && (is_truncation || *part != Part::Inode))
        };
        let overtaking: Vec<_> =
            from_first_lost.skip(1).flat_map(|write| write.iter().copied()).filter(is_kept).collect();

        if !overtaking.is_empty() {
            let are_appends = overtaking.iter().all(|call| call.traced.offset >= call.file_bytes);
            return if are_appends { Mistake::ReorderedOrTorn } else { Mistake::Reordered };
        }
        if writes.len() < 2
            || writes.iter().any(|write| has_made_any(write, lost) && has_made_any(write, kept))
        {
            return Mistake::TornWrite;
        }
        Mistake::NotAtomic(Operation::Write.to_string())
    }
}

/// Diagnoses a non-atomic update: the check failed although no change was lost, so the state between two calls is
/// invalid.
fn not_atomic(history: &History, has_acknowledgements: bool, rewrites: &Rewrites) -> Cause {
    let last = history.before_fault().iter().rfind(|call| call.has_changed_disk());
    let next = history.hit().filter(|next| next.traced.operation.changes());
    let is_emptied =
        |call: &Observed| call.traced.operation == Operation::Truncate && call.traced.offset == 0;
    if let Some(next) = next
        && has_acknowledgements
        && next.output_bytes > last.map_or(0, |last| last.output_bytes)
    {
        return Cause::new(&next.traced.path, Mistake::AcknowledgedEarly(next.traced.operation.to_string()));
    }
    let Some(last) = last else { return Cause::new("", Mistake::FailsBeforeChange) };

    // A complete rewrite is not the mistake, if the update goes on in another file.
    let goes_on_in_file = history.hit().is_some_and(|next| next.traced.path == last.traced.path);
    let is_rewriting =
        is_emptied(last) || goes_on_in_file && rewrites.include_invalid(&history.calls, &last.traced);
    let mistake = match last.traced.operation {
        _ if is_rewriting => Mistake::OverwrittenInPlace,
        Operation::Unlink => Mistake::RemovedFirst,
        Operation::Create => Mistake::CreatedInPlace,
        _ if next.is_some_and(|next| next.continues(last)) => Mistake::TornWrite,
        operation => Mistake::NotAtomic(operation.to_string()),
    };
    Cause::new(&last.traced.path, mistake)
}

/// Picks one of the lost directory entries as the failure's cause: the entry whose last change is the oldest.
fn unsynced_name(done: &[&Observed], lost: &[PathBuf]) -> Option<Cause> {
    let last_change = |name: &PathBuf| {
        done.iter().map(|call| &call.traced).rfind(|call| {
            call.operation.is_about_names()
                && call.other_path.iter().chain([&call.path]).any(|path| name == Path::new(path))
        })
    };
    let call = lost.iter().filter_map(last_change).min_by_key(|call| call.number)?;
    let (path, change) = match (call.operation, &call.other_path) {
        (Operation::Rename, Some(target)) => (target, "renamed"),
        (Operation::Unlink | Operation::Rmdir, _) => (&call.path, "removed"),
        _ => (&call.path, "created"),
    };
    Some(Cause::new(path, Mistake::NameNotSynced(change)))
}
