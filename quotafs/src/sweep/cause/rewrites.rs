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
}

impl Rewrites {
    /// Finds the rewrites of a run without a fault.
    pub(in crate::sweep) fn new(calls: &[Observed]) -> Self {
        let mut overwritten = HashSet::new();
        // For each file that is being written over from its start: its old length, and the write that got furthest.
        let mut progress = HashMap::<&str, (u64, &Observed)>::new();
        for call in calls.iter().filter(|call| call.has_changed_disk()) {
            let Traced { operation, path, offset, .. } = &call.traced;
            let so_far = progress.remove(path.as_str()).filter(|(_, last)| last.end() == *offset);
            let (old_bytes, is_one_write) = match (operation, so_far) {
                (Operation::Write, _) if *offset == 0 && call.file_bytes > 0 => (call.file_bytes, true),
                (Operation::Write, Some((old_bytes, last))) => (old_bytes, call.continues(last)),
                (Operation::Truncate, Some(_)) => {
                    overwritten.insert(path.clone());
                    continue;
                }
                _ => continue,
            };
            if is_one_write && call.end() >= old_bytes {
                overwritten.insert(path.clone());
            }
            progress.insert(path, (old_bytes, call));
        }
        Self { overwritten }
    }

    /// Whether `call`, which is one of `calls`, is a step of a rewrite or the sync that ends one.
    pub(super) fn include(&self, calls: &[Observed], call: &Traced) -> bool {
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
                Write if is_at_start && self.overwritten.contains(&call.path) => return true,
                Write | CopyFileRange | Fallocate | Truncate => {}
                _ => break,
            }
        }
        false
    }
}
