//! Conditions that restrict when a fault rule fires.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{Call, input, random};
use crate::process;

/// A file type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Symlink,
    /// A pipe, a socket or a device.
    Special,
}

/// The properties of a call's target, which are looked up on demand.
pub trait Subject {
    /// The path in the mount.
    fn path(&self) -> PathBuf;
    /// The second path, if any: the destination of a rename, or the source of a copy or link.
    fn other_path(&self) -> Option<PathBuf>;
    /// The file's type and size.
    fn file(&self) -> Option<(Kind, u64)>;
    /// Free bytes of the mount.
    fn free_bytes(&self) -> u64;
    /// Whether the call is page cache I/O (a fill or a writeback) rather than a direct request from a program.
    fn is_paging(&self) -> bool {
        false
    }
    /// Whether the call is a write that is durable when it returns, as with `O_DSYNC`.
    fn is_synchronous(&self) -> bool {
        false
    }
    /// The blocks that writing this range of the file would allocate, in order.
    fn new_blocks(&self, _offset: u64, _length: u64) -> Vec<std::ops::Range<u64>> {
        Vec::new()
    }
    /// The calling thread, if it is known.
    fn thread(&self) -> Option<u32> {
        None
    }
}

/// Conditions in addition to the operation and the path. All that are set must hold.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Only {
    /// A regular expression that the path must match, in addition to the rule's glob.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path_regex: Option<String>,
    /// The file type.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<Kind>,
    /// The caller's process id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub process: Option<u32>,
    /// The name of the caller's thread or process, as in `/proc/PID/comm`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    /// Fires only on calls that overlap this half-open byte range.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "input::pair_of_bytes")]
    pub bytes: Option<(u64, u64)>,
    /// The minimum file size.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "input::optional_bytes")]
    pub file_bytes_min: Option<u64>,
    /// The maximum file size.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "input::optional_bytes")]
    pub file_bytes_max: Option<u64>,
    /// Fires only while the mount has fewer free bytes than this.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "input::optional_bytes")]
    pub free_bytes_below: Option<u64>,
    /// Fires only while the mount has at least this many free bytes.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "input::optional_bytes")]
    pub free_bytes_from: Option<u64>,
    /// Fires only for this many milliseconds after the rule is added.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "input::optional_milliseconds")]
    pub for_ms: Option<u64>,
    /// `(on, off)`: the rule is active for `on` milliseconds, then inactive for `off` milliseconds, repeatedly.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "input::pair_of_milliseconds")]
    pub alternating_ms: Option<(u64, u64)>,
    /// Fires only after matching calls have transferred this many bytes.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "input::optional_bytes")]
    pub after_bytes: Option<u64>,
    /// Fires only on the nth matching call, counting from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nth: Option<u64>,
    /// Fires on every nth matching call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<u64>,
    /// Fires on each matching call with this probability, using the mount's seed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probability: Option<f64>,
    /// The maximum number of times that the rule fires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hits: Option<u64>,
}

impl Only {
    /// The reason why the conditions are invalid, if they are.
    pub(super) fn validation_error(&self) -> Option<&'static str> {
        let counts = |number: Option<u64>| number != Some(0);
        let is_range = |(start, end): (u64, u64)| start < end;
        let rules = [
            (self.bytes.is_none_or(is_range), "`bytes` is [first byte, byte after the last]"),
            (
                self.file_bytes_min <= self.file_bytes_max.or(Some(u64::MAX)),
                "`file_bytes_min` is at most `file_bytes_max`",
            ),
            (self.alternating_ms != Some((0, 0)), "`alternating_ms` is [on, off], not both 0"),
            (counts(self.nth), "`nth` counts from 1"),
            (counts(self.every), "`every` counts from 1"),
            (counts(self.hits), "`hits` counts from 1"),
            (
                self.probability.is_none_or(|share| (0.0..=1.0).contains(&share)),
                "`probability` is from 0 to 1",
            ),
        ];
        rules.iter().find(|(is_kept, _)| !is_kept).map(|(_, allowed)| *allowed)
    }

    /// Evaluates the conditions that depend only on this call.
    pub(super) fn holds(&self, call: &Call, subject: &dyn Subject, age_ms: u64) -> bool {
        let in_turn = |(on, off): (u64, u64)| age_ms % on.saturating_add(off).max(1) < on;
        // Treat a call without a length, such as a truncate, as touching the single byte at its offset.
        let last = call.offset.saturating_add(call.length.saturating_sub(1));
        let touches = |(start, end)| call.operation.has_range() && call.offset < end && last >= start;
        self.for_ms.is_none_or(|for_ms| age_ms < for_ms)
            && self.alternating_ms.is_none_or(in_turn)
            && self.bytes.is_none_or(touches)
            && self.file_holds(call, subject)
            && self.space_holds(subject)
            && self.process.is_none_or(|process| is_thread_of(call.thread, process))
            && self.program.as_ref().is_none_or(|program| has_program_name(call.thread, program))
    }

    fn file_holds(&self, call: &Call, subject: &dyn Subject) -> bool {
        if self.kind.is_none() && self.file_bytes_min.is_none() && self.file_bytes_max.is_none() {
            return true;
        }
        let created = call.operation.created_kind().map(|kind| (kind, 0));
        created.or_else(|| subject.file()).is_some_and(|(kind, bytes)| {
            self.kind.is_none_or(|wanted| wanted == kind)
                && self.file_bytes_min.is_none_or(|least| bytes >= least)
                && self.file_bytes_max.is_none_or(|most| bytes <= most)
        })
    }

    fn space_holds(&self, subject: &dyn Subject) -> bool {
        self.free_bytes_below.is_none_or(|mark| subject.free_bytes() < mark)
            && self.free_bytes_from.is_none_or(|mark| subject.free_bytes() >= mark)
    }

    /// Evaluates the conditions that depend on the call count. `number` is this call's position among the matching
    /// calls.
    pub(super) fn is_due(&self, number: u64, seed: u64) -> bool {
        self.nth.is_none_or(|nth| number == nth)
            && self.every.is_none_or(|every| number.is_multiple_of(every.max(1)))
            && self.probability.is_none_or(|probability| random::fraction(seed, number) < probability)
    }
}

fn is_thread_of(thread: u32, process: u32) -> bool {
    thread == process || Path::new(&format!("/proc/{process}/task/{thread}")).exists()
}

/// The kernel's limit on a process name.
const COMM_BYTES_MAX: usize = 15;

fn has_program_name(thread: u32, program: &str) -> bool {
    let file_name = program.rsplit('/').next().unwrap_or(program);
    let names =
        [program, file_name].map(|name| name.as_bytes().get(..COMM_BYTES_MAX).unwrap_or(name.as_bytes()));
    let is_name_of =
        |id| process::name(id).is_some_and(|found| names.iter().any(|name| found == name.trim_ascii_end()));
    is_name_of(thread) || process::of_thread(thread).is_some_and(is_name_of)
}
