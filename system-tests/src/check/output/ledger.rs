//! Matches the records of an input and an output topic by their ids, without I/O.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::time::Duration;

use super::reading::Reading;
use super::{Expectation, Offsets, Record};

/// The maximum number of records tracked per topic. Each takes up to 400 bytes of memory.
const RECORDS_MAX: u64 = 2_000_000;
/// The maximum number of bytes of a record ID or key that are stored for use in error messages.
const LABEL_BYTES: usize = 40;

/// A record ID or key, stored as a prefix and a hash of the rest to bound memory use.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Label {
    start: Box<[u8]>,
    /// The hash of the bytes after `start`, if there are any.
    rest: Option<u64>,
}

impl Label {
    fn new(bytes: &[u8]) -> Self {
        let (start, rest) = bytes.split_at(bytes.len().min(LABEL_BYTES));
        Self { start: start.into(), rest: (!rest.is_empty()).then(|| hash(rest)) }
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ellipsis = if self.rest.is_some() { "…" } else { "" };
        write!(f, "{:?}{ellipsis}", String::from_utf8_lossy(&self.start))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) partition: i32,
    pub(super) offset: i64,
}

impl Position {
    pub(super) const fn of(record: &Record) -> Self {
        Self { partition: record.partition, offset: record.offset }
    }

    pub(super) fn describe(self, topic: &str) -> String {
        format!("{topic}-{} offset {}", self.partition, self.offset)
    }
}

pub(super) struct InputEntry {
    pub(super) position: Position,
    pub(super) key: Option<Label>,
    /// How many times the record appears in the input topic; more than 1 if its producer sent duplicates.
    pub(super) copies: u32,
    content_hash: u64,
}

pub(super) struct OutputEntry {
    pub(super) first: Position,
    pub(super) last: Position,
    pub(super) copies: u32,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) inputs: u64,
    pub(crate) outputs: u64,
    /// The inputs that have no output yet.
    pub(crate) pending: u64,
}

/// The input and output records seen so far. The topics may be read in any order, but each partition must be read
/// in offset order.
pub(crate) struct Ledger {
    pub(crate) expectation: Expectation,
    pub(super) inputs: HashMap<Label, InputEntry>,
    pub(super) outputs: HashMap<Label, OutputEntry>,
    /// Every output record, also those without an id.
    pub(crate) output_reading: Reading,
    /// The offset after the last input record of each partition. The application's consumer group reaches this offset
    /// once it has processed all input.
    pub(crate) input_ends: Offsets,
    pub(crate) counts: Counts,
    /// The offsets of the output that were removed before they were read. As many inputs may lack an output.
    pub(crate) unread_outputs: u64,
    /// The first error that made it impossible to compare the input and output topics.
    pub(crate) error: Option<String>,
}

impl Ledger {
    pub(crate) fn new(expectation: Expectation) -> Self {
        Self {
            expectation,
            inputs: HashMap::new(),
            outputs: HashMap::new(),
            output_reading: Reading::default(),
            input_ends: Offsets::new(),
            counts: Counts::default(),
            unread_outputs: 0,
            error: None,
        }
    }

    pub(crate) fn add_input(&mut self, record: &Record) {
        self.counts.inputs += 1;
        self.input_ends.insert(record.partition, record.offset.saturating_add(1));
        if let Err(cause) = self.match_input(record) {
            self.error.get_or_insert_with(|| unmatchable(&self.expectation.input, record, &cause));
        }
    }

    /// Adds an output record that was read at this time, unless it was read before.
    pub(crate) fn add_output(&mut self, record: &Record, read_at: Duration) {
        if self.output_reading.has(record) {
            return;
        }
        self.counts.outputs += 1;
        if let Err(cause) = self.match_output(record, read_at) {
            self.error.get_or_insert_with(|| unmatchable(&self.expectation.output, record, &cause));
        }
    }

    fn match_input(&mut self, record: &Record) -> Result<(), String> {
        check_limit(self.counts.inputs)?;
        let id = Label::new(&self.expectation.input_id.id(record)?);
        let content_hash = hash((&record.key, &record.value, &record.headers));
        match self.inputs.entry(id) {
            Entry::Vacant(entry) => {
                self.counts.pending += u64::from(!self.outputs.contains_key(entry.key()));
                let key = record.key.as_deref().map(Label::new);
                entry.insert(InputEntry { position: Position::of(record), key, copies: 1, content_hash });
            }
            Entry::Occupied(mut entry) if entry.get().content_hash == content_hash => {
                entry.get_mut().copies += 1
            }
            // Reject different input records with the same id: an output for one would hide the loss of the other.
            Entry::Occupied(entry) => {
                let other = entry.get().position.describe(&self.expectation.input);
                return Err(format!(
                    "{other} has the id {} too, and `match` must select a unique one",
                    entry.key()
                ));
            }
        }
        Ok(())
    }

    fn match_output(&mut self, record: &Record, read_at: Duration) -> Result<(), String> {
        check_limit(self.counts.outputs)?;
        self.output_reading.add(record, read_at);
        let id = match self.expectation.output_id.id(record) {
            Err(_) if self.expectation.allow_unmatched => return Ok(()),
            id => Label::new(&id?),
        };
        let position = Position::of(record);
        let entry = self.outputs.entry(id).or_insert_with_key(|id| {
            self.counts.pending -= u64::from(self.inputs.contains_key(id));
            OutputEntry { first: position, last: position, copies: 0 }
        });
        entry.last = position;
        entry.copies += 1;
        Ok(())
    }
}

fn check_limit(records: u64) -> Result<(), String> {
    if records > RECORDS_MAX {
        return Err(format!("an expectation covers at most {RECORDS_MAX} records of a topic"));
    }
    Ok(())
}

fn unmatchable(topic: &str, record: &Record, cause: &str) -> String {
    format!("the record at {} cannot be matched: {cause}", Position::of(record).describe(topic))
}

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
