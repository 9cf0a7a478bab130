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
    content_hash: u64,
    is_tombstone: bool,
    timestamp_ms: i64,
}

/// The records of one read of a topic, without their content.
#[derive(Default)]
pub(crate) struct Reading {
    entries: BTreeMap<Position, Entry>,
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

impl FinalReading {
    /// How old a record is. `None` if its timestamp lies ahead, and so does not tell when it was written.
    fn age(&self, entry: &Entry) -> Option<Duration> {
        u64::try_from(self.timestamp_ms.saturating_sub(entry.timestamp_ms)).ok().map(Duration::from_millis)
    }
}

impl Reading {
    pub(crate) fn add(&mut self, record: &Record) {
        let entry = Entry {
            key_hash: hash(&record.key),
            content_hash: hash((&record.key, &record.value, &record.headers)),
            is_tombstone: record.value.is_none(),
            timestamp_ms: record.timestamp_ms,
        };
        self.entries.insert(Position::of(record), entry);
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let header_bytes: usize = record.headers.iter().map(|(name, value)| name.len() + length(value)).sum();
        let bytes = length(&record.key) + length(&record.value) + header_bytes;
        self.record_bytes_max = self.record_bytes_max.max(bytes + MARKER_BYTES);
    }

    /// Describes the records of this reading that `last` lacks, unless `removals` explains that.
    pub(crate) fn lost_in(&self, last: &FinalReading, removals: &Removals, topic: &str) -> Option<String> {
        let (history, keys) = self.history(last, removals, topic);
        // Retention goes by timestamps, and an application may give its records ones from before the scenario.
        let oldest =
            self.entries.values().filter_map(|entry| last.age(entry)).max().unwrap_or(Duration::ZERO);
        let rules = Rules {
            removals: removals.older_by(oldest.saturating_sub(last.at)),
            keys,
            record_bytes: self.record_bytes_max as u64,
            final_reader: Some(FINAL_READER),
            now: last.at,
        };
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

    /// A history in which every record of either reading was acknowledged, and `last` is the final read.
    fn history(&self, last: &FinalReading, removals: &Removals, topic: &str) -> (History, Keys) {
        let mut sent = Vec::new();
        let mut keys = HashMap::new();
        let mut stamp = |position: &Position, entry: &Entry| {
            // Other content at the offset of an earlier record is another record.
            let is_other = self.entries.get(position).is_some_and(|it| it.content_hash != entry.content_hash);
            let producer = position.partition.unsigned_abs() << 1 | u32::from(is_other);
            let id = RecordId { producer, sequence: position.offset.unsigned_abs() };
            let stamp = Stamp { id, transaction: None };
            if keys.insert(id, (entry.key_hash, entry.is_tombstone)).is_none() {
                let sent_at = last.age(entry).map_or(Duration::ZERO, |age| last.at.saturating_sub(age));
                let outcome = Outcome::Acknowledged { offset: Some(position.offset) };
                sent.push(Sent { stamp, partition: position.partition, outcome, sent_at, done_at: sent_at });
            }
            stamp
        };
        for (position, entry) in &self.entries {
            stamp(position, entry);
        }
        let read = last.reading.entries.iter().map(|(position, entry)| Read {
            reader: FINAL_READER,
            assignment: 0,
            partition: position.partition,
            offset: position.offset,
            stamp: Some(stamp(position, entry)),
            read_at: last.at,
        });
        let read = read.collect();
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
        (history, Keys::Listed(Arc::new(keys)))
    }
}
