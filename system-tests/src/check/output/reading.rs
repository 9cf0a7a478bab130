//! Turns two reads of an application's output into a history, so that it is judged like that of any topic.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use super::findings::paragraph;
use super::ledger::{Position, hash};
use super::{Offsets, Record};
use crate::check::{self, Anomaly, Finding, Removals, Rules};
use crate::clients::workload::{FINAL_READER, History, Keys, Outcome, Read, RecordId, Sent, Stamp};

/// The bytes that the transaction marker after a record may take in a log.
const MARKER_BYTES: usize = 128;

#[derive(Clone, Copy)]
struct Entry {
    key_hash: u64,
    is_tombstone: bool,
    timestamp_ms: i64,
    /// The scenario's time when it was first read.
    read_at: Duration,
}

/// Where a record is, and the hash of its content. After a truncation, another record can have the same position.
type Identity = (Position, u64);

fn identity(record: &Record) -> Identity {
    (Position::of(record), hash((&record.key, &record.value, &record.headers)))
}

/// The records of one read of a topic, without their content.
#[derive(Default)]
pub(crate) struct Reading {
    entries: BTreeMap<Identity, Entry>,
    record_bytes_max: usize,
}

/// A read of a whole topic at the end of a scenario.
pub(crate) struct FinalReading {
    pub(crate) reading: Reading,
    pub(crate) starts: Offsets,
    /// The scenario's time when it was read.
    pub(crate) at: Duration,
    /// The wall clock at that time, in milliseconds since the epoch.
    pub(crate) timestamp_ms: i64,
}

impl Reading {
    pub(super) fn has(&self, record: &Record) -> bool {
        self.entries.contains_key(&identity(record))
    }

    pub(crate) fn add(&mut self, record: &Record, read_at: Duration) {
        let entry = Entry {
            key_hash: hash(&record.key),
            is_tombstone: record.value.is_none(),
            timestamp_ms: record.timestamp_ms,
            read_at,
        };
        self.entries.insert(identity(record), entry);
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let header_bytes: usize = record.headers.iter().map(|(name, value)| name.len() + length(value)).sum();
        let bytes = length(&record.key) + length(&record.value) + header_bytes;
        self.record_bytes_max = self.record_bytes_max.max(bytes + MARKER_BYTES);
    }

    /// Describes the records of this reading that `last` lacks, unless `removals` explains that.
    pub(crate) fn lost_in(&self, last: &FinalReading, removals: &Removals, topic: &str) -> Option<String> {
        let (history, rules) = self.history(last, removals, topic);
        let lost = check::findings(&history, &rules).into_iter().filter_map(|finding| match finding {
            Finding::Anomaly(Anomaly::Lost { partition, offset, .. }) => {
                Some(Position { partition, offset: offset? })
            }
            _ => None,
        });
        let lost = Vec::from_iter(lost);
        let heading = format!(
            "lost: {} of {} outputs were read earlier, and are gone at the end",
            lost.len(),
            self.entries.len()
        );
        paragraph(heading, lost.iter().map(|position| position.describe(topic)))
    }

    /// A history in which each record of this reading was acknowledged when it was read, and `last` is the final read.
    fn history(&self, last: &FinalReading, removals: &Removals, topic: &str) -> (History, Rules) {
        let (mut sent, mut read) = (Vec::new(), Vec::new());
        let (mut keys, mut ages) = (HashMap::new(), HashMap::new());
        for (producer, (identity, entry)) in (0..).zip(&self.entries) {
            let (Position { partition, offset }, _) = *identity;
            let id = RecordId { producer, sequence: offset.unsigned_abs() };
            let stamp = Stamp { id, transaction: None };
            let outcome = Outcome::Acknowledged { offset: Some(offset) };
            sent.push(Sent { stamp, partition, outcome, sent_at: entry.read_at, done_at: entry.read_at });
            keys.insert(id, (entry.key_hash, entry.is_tombstone));
            // Retention goes by timestamps, which the application chooses.
            let age_ms = last.timestamp_ms.saturating_sub(entry.timestamp_ms).max(0);
            ages.insert(id, Duration::from_millis(age_ms.unsigned_abs()));
            if last.reading.entries.contains_key(identity) {
                read.push(Read {
                    reader: FINAL_READER,
                    assignment: 0,
                    partition,
                    offset,
                    stamp: Some(stamp),
                    read_at: last.at,
                });
            }
        }
        let history = History {
            topic: topic.into(),
            idempotent: false,
            sent,
            transactions: BTreeMap::new(),
            read,
            starts: last.starts.clone(),
            read_to_end: true,
            compacted: removals.is_compacted,
        };
        let rules = Rules {
            removals: removals.clone(),
            keys: Keys::Listed(Arc::new(keys)),
            ages: Arc::new(ages),
            record_bytes: self.record_bytes_max as u64,
            final_reader: Some(FINAL_READER),
            now: last.at,
        };
        (history, rules)
    }
}
