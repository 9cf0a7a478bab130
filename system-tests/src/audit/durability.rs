//! Checks that the output which was read during a scenario is still there at its end.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use super::findings::paragraph;
use super::ledger::{Position, hash};
use super::{Offsets, Record};
use crate::check::Removals;

/// The bytes that a record may take in a log beside its key, value and headers, with a transaction marker after it.
const OVERHEAD_BYTES: u64 = 256;

#[derive(Clone, Copy)]
struct Entry {
    key_hash: Option<u64>,
    content_hash: u64,
    is_tombstone: bool,
}

/// The records of one read of a topic, without their content.
#[derive(Default)]
pub(super) struct Reading {
    entries: BTreeMap<Position, Entry>,
    record_bytes_max: u64,
}

impl Reading {
    pub(super) fn add(&mut self, record: &Record) {
        let entry = Entry {
            key_hash: record.key.as_ref().map(hash),
            content_hash: hash((&record.key, &record.value, &record.headers)),
            is_tombstone: record.value.is_none(),
        };
        self.entries.insert(Position::of(record), entry);
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let header_bytes: usize = record.headers.iter().map(|(name, value)| name.len() + length(value)).sum();
        let bytes = length(&record.key) + length(&record.value) + header_bytes;
        self.record_bytes_max = self.record_bytes_max.max(bytes as u64 + OVERHEAD_BYTES);
    }

    /// Describes the records of this reading that `last` lacks, unless `removals` explains that.
    pub(super) fn lost_in(&self, last: &FinalReading, removals: &Removals, topic: &str) -> Option<String> {
        if removals.lost_until.is_some() {
            return None;
        }
        let mut latest = HashMap::new();
        for (position, entry) in self.entries.iter().chain(&last.reading.entries) {
            let offset = latest.entry((position.partition, entry.key_hash)).or_insert(position.offset);
            *offset = position.offset.max(*offset);
        }
        let may_be_gone = |&Position { partition, offset }: &Position, entry: &Entry| {
            if last.starts.get(&partition).is_some_and(|start| offset < *start) {
                let offsets = last.ends.get(&partition).map_or(0, |end| end.abs_diff(offset));
                let bytes = offsets.saturating_mul(self.record_bytes_max);
                if removals.permit_start(partition, offset + 1, bytes, last.at) {
                    return true;
                }
            }
            let is_replaced = latest.get(&(partition, entry.key_hash)).is_some_and(|later| *later > offset);
            let has_expired = entry.is_tombstone && removals.permit_expiry(Duration::ZERO, last.at);
            removals.is_compacted && (is_replaced || has_expired)
        };
        let lost = Vec::from_iter(self.entries.iter().filter(|(position, entry)| {
            match last.reading.entries.get(position) {
                Some(found) => found.content_hash != entry.content_hash,
                None => !may_be_gone(position, entry),
            }
        }));
        let heading = format!(
            "lost: {} of {} outputs were read earlier, and are gone at the end",
            lost.len(),
            self.entries.len()
        );
        paragraph(heading, lost.iter().map(|(position, _)| position.describe(topic)))
    }
}

/// A read of a whole topic at the end of a scenario.
pub(super) struct FinalReading {
    pub(super) reading: Reading,
    pub(super) starts: Offsets,
    pub(super) ends: Offsets,
    /// The scenario's time when it was read.
    pub(super) at: Duration,
}
