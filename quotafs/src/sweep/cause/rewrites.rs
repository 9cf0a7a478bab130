//! Recognizes the calls that replace a file's whole content in place.
//!
//! A rewrite either empties the file first, or writes over it from the start and may truncate it afterwards. A database
//! that overwrites some of its pages is not rewriting.

use std::collections::{HashMap, HashSet};

use crate::fault::Operation;
use crate::sweep::point::Observed;
use crate::trace::Traced;

#[derive(Debug)]
pub(in crate::sweep) struct Rewrites {
    /// The files that are rewritten without being emptied. A run that ends at a fault cannot tell.
    overwritten: HashSet<String>,
    /// The files that several writes cover, with no sync or acknowledgement between them. Data that is followed by its
    /// commit mark looks the same, so these count as rewritten only if the state between two of the writes is invalid.
    covered: HashSet<String>,
}

/// The adjacent writes that have gone over a file from its start.
struct Progress<'a> {
    old_bytes: u64,
    last: &'a Observed,
    is_one_write: bool,
    /// Whether there was no sync or acknowledgement since the first write.
    is_one_update: bool,
}

impl<'a> Progress<'a> {
    fn followed_by(self, call: &'a Observed) -> Self {
        let is_same_write = call.continues(self.last);
        let is_same_update = !self.last.is_synchronous && call.output_bytes == self.last.output_bytes;
        Self {
            old_bytes: self.old_bytes,
            last: call,
            is_one_write: self.is_one_write && is_same_write,
            is_one_update: self.is_one_update && (is_same_write || is_same_update),
        }
    }
}

impl Rewrites {
    /// Finds the rewrites of a run without a fault.
    pub(in crate::sweep) fn new(calls: &[Observed]) -> Self {
        let mut overwritten = HashSet::new();
        let mut covered = HashSet::new();
        let mut files = HashMap::<&str, Progress<'_>>::new();
        for call in calls {
            let Traced { operation, path, offset, .. } = &call.traced;
            if call.is_sync_of_all {
                files.values_mut().for_each(|progress| progress.is_one_update = false);
            } else if operation.is_sync()
                && let Some(progress) = files.get_mut(path.as_str())
            {
                progress.is_one_update = false;
            }
            if !call.has_changed_disk() {
                continue;
            }

            let so_far = files.remove(path.as_str()).filter(|progress| progress.last.end() == *offset);
            let progress = match (operation, so_far) {
                (Operation::Write, _) if *offset == 0 && call.file_bytes > 0 => Progress {
                    old_bytes: call.file_bytes,
                    last: call,
                    is_one_write: true,
                    is_one_update: true,
                },
                (Operation::Write, Some(so_far)) => so_far.followed_by(call),
                (Operation::Truncate, Some(_)) => {
                    overwritten.insert(path.clone());
                    continue;
                }
                _ => continue,
            };
            let is_complete = call.end() >= progress.old_bytes;
            if is_complete && progress.is_one_write {
                overwritten.insert(path.clone());
            } else if is_complete && progress.is_one_update {
                covered.insert(path.clone());
            }
            files.insert(path, progress);
        }
        Self { overwritten, covered }
    }

    /// Whether one update covers the file with several writes.
    pub(in crate::sweep) fn is_covered(&self, path: &str) -> bool {
        self.covered.contains(path)
    }

    /// Whether `call`, which is one of `calls`, is a step of a rewrite or the sync that ends one.
    pub(super) fn include(&self, calls: &[Observed], call: &Traced) -> bool {
        Self::is_step(calls, call, self.overwritten.contains(&call.path))
    }

    /// Like [`include`](Self::include), for a call after which the file is invalid although no change is lost.
    pub(super) fn include_invalid(&self, calls: &[Observed], call: &Traced) -> bool {
        Self::is_step(calls, call, self.overwritten.contains(&call.path) || self.is_covered(&call.path))
    }

    fn is_step(calls: &[Observed], call: &Traced, is_overwritten: bool) -> bool {
        use Operation::{CopyFileRange, Fallocate, Flush, Truncate, Write};
        let is_step = |operation: Operation| {
            matches!(operation, Write | CopyFileRange | Fallocate | Truncate)
                || operation.is_sync()
                || operation.is_about_names()
        };
        if !is_step(call.operation) && call.operation != Flush {
            return false;
        }
        let earlier = calls.iter().rev().skip_while(|other| other.traced.number > call.number);
        let mut steps = earlier
            .filter(|other| other.traced.path == call.path && is_step(other.traced.operation))
            .peekable();

        // Go backwards: a last truncation, syncs, and then the writes, between which nothing was acknowledged.
        let is_sync = |step: &&Observed| step.traced.operation.is_sync();
        while steps.next_if(is_sync).is_some() {}
        steps.next_if(|step| step.traced.operation == Truncate && step.traced.offset > 0);
        while steps.next_if(is_sync).is_some() {}
        let mut output_bytes = None;
        for step in steps {
            let is_at_start = step.traced.offset == 0 && step.file_bytes > 0;
            match step.traced.operation {
                Truncate if step.traced.offset == 0 => return is_at_start,
                Write | CopyFileRange
                    if *output_bytes.get_or_insert(step.output_bytes) != step.output_bytes =>
                {
                    break;
                }
                Write if is_at_start && is_overwritten => return true,
                Write | CopyFileRange | Fallocate | Truncate => {}
                _ => break,
            }
        }
        false
    }
}
