//! The invariants of a history, under any faults.
//!
//! The anomalies are those of Jepsen's Kafka tests, put in the words of an operator. Every check is pure: it
//! looks at a [`History`] and names the records, partitions, offsets and times of what is wrong in it.

mod anomaly;
mod index;
mod transactions;

use std::collections::BTreeMap;

pub use anomaly::Anomaly;
use index::Index;

use crate::workload::{Fate, History, Outcome, Read};

/// Everything that is wrong in `history`, the worst first.
#[must_use]
pub fn check(history: &History) -> Vec<Anomaly> {
    let index = Index::of(history);
    let mut anomalies = lost(history, &index);
    anomalies.extend(misplaced(history, &index));
    anomalies.extend(unaccounted(history, &index));
    anomalies.extend(disagreements(history));
    if history.idempotent {
        anomalies.extend(duplicates(&index));
        anomalies.extend(reordered(&index));
    }
    anomalies.extend(transactions::torn(history, &index));
    anomalies.extend(transactions::intermediate(history));
    anomalies.extend(went_back(history));
    anomalies.extend(skipped(history, &index));
    anomalies
}

/// An acknowledged record that is not there, though every partition was read to its end.
fn lost(history: &History, index: &Index<'_>) -> Vec<Anomaly> {
    if !history.read_to_end {
        return Vec::new();
    }
    let must_be_read = |fate| fate == Fate::Committed;
    history
        .sent
        .iter()
        .filter_map(|sent| match sent.outcome {
            Outcome::Acknowledged { offset } => Some((sent, offset)),
            Outcome::Unknown { .. } => None,
        })
        .filter(|(sent, _)| {
            must_be_read(history.fate(&sent.stamp)) && !index.places.contains_key(&sent.stamp.id)
        })
        .filter(|(sent, offset)| {
            // Of a record at an unknown offset nobody can say that retention did not take it, unless it took
            // nothing.
            offset.unwrap_or(0) >= history.starts.get(&sent.partition).copied().unwrap_or(0)
        })
        .filter(|(sent, _)| !index.is_superseded(sent.partition, sent.stamp.id))
        .map(|(sent, offset)| Anomaly::Lost {
            record: sent.stamp.id,
            partition: sent.partition,
            offset,
            acknowledged_at: sent.done_at,
        })
        .collect()
}

/// A record that is elsewhere than its acknowledgement said.
fn misplaced(history: &History, index: &Index<'_>) -> Vec<Anomaly> {
    history
        .sent
        .iter()
        .filter_map(|sent| {
            let Outcome::Acknowledged { offset: Some(offset) } = sent.outcome else { return None };
            let places = index.places.get(&sent.stamp.id)?;
            let found = places.iter().next().copied()?;
            (!places.contains(&(sent.partition, offset))).then_some(Anomaly::Misplaced {
                record: sent.stamp.id,
                acknowledged: (sent.partition, offset),
                found,
            })
        })
        .collect()
}

/// A record that should not be readable: damaged, never sent, or of an aborted transaction.
fn unaccounted(history: &History, index: &Index<'_>) -> Vec<Anomaly> {
    let judge = |read: &Read| {
        let (partition, offset, read_at) = (read.partition, read.offset, read.read_at);
        let Some(stamp) = &read.stamp else { return Some(Anomaly::Damaged { partition, offset, read_at }) };
        if !index.sent.contains(&stamp.id) {
            return Some(Anomaly::NeverSent { record: stamp.id, partition, offset });
        }
        (history.fate(stamp) == Fate::Aborted).then_some(Anomaly::Aborted {
            record: stamp.id,
            partition,
            offset,
            read_at,
        })
    };
    history.read.iter().filter_map(judge).collect()
}

/// Two reads of one offset that found different records.
fn disagreements(history: &History) -> Vec<Anomaly> {
    let mut first = BTreeMap::new();
    let mut anomalies = Vec::new();
    for read in &history.read {
        let Some(stamp) = &read.stamp else { continue };
        let seen = *first.entry((read.partition, read.offset)).or_insert(stamp.id);
        if seen != stamp.id {
            anomalies.push(Anomaly::Disagreement {
                partition: read.partition,
                offset: read.offset,
                records: [seen, stamp.id],
            });
        }
    }
    anomalies
}

/// A record that is there more than once.
fn duplicates(index: &Index<'_>) -> Vec<Anomaly> {
    let several = index.places.iter().filter(|(_, places)| places.len() > 1);
    several
        .map(|(record, places)| Anomaly::Duplicated {
            record: *record,
            places: places.iter().copied().collect(),
        })
        .collect()
}

/// A producer's later record that lies before an earlier one in the same partition.
fn reordered(index: &Index<'_>) -> Vec<Anomaly> {
    let mut last: BTreeMap<(i32, u32), (u64, i64)> = BTreeMap::new();
    let mut anomalies = Vec::new();
    for ((partition, offset), record) in &index.records {
        let key = (*partition, record.producer);
        match last.get(&key) {
            Some((sequence, before)) if *sequence > record.sequence => anomalies.push(Anomaly::Reordered {
                partition: *partition,
                producer: record.producer,
                sequences: [*sequence, record.sequence],
                offsets: [*before, *offset],
            }),
            _ => {
                last.insert(key, (record.sequence, *offset));
            }
        }
    }
    anomalies
}

/// A reader that was given an offset again, or an earlier one, without a new assignment.
fn went_back(history: &History) -> Vec<Anomaly> {
    let mut last = BTreeMap::new();
    let mut anomalies = Vec::new();
    for read in &history.read {
        let before = last.insert((read.reader, read.assignment, read.partition), read.offset);
        if let Some(before) = before.filter(|before| *before >= read.offset) {
            anomalies.push(Anomaly::WentBack {
                reader: read.reader,
                partition: read.partition,
                offsets: [before, read.offset],
                read_at: read.read_at,
            });
        }
    }
    anomalies
}

/// A reader that was not given a record between two others, though it is there.
fn skipped(history: &History, index: &Index<'_>) -> Vec<Anomaly> {
    if history.compacted {
        return Vec::new();
    }
    let mut last = BTreeMap::new();
    let mut anomalies = Vec::new();
    for read in &history.read {
        let (partition, offset) = (read.partition, read.offset);
        let before = last.insert((read.reader, read.assignment, partition), offset);
        let Some(before) = before.filter(|before| *before + 1 < offset) else { continue };
        // Records deleted by retention were read earlier by others.
        let before = before.max(history.starts.get(&partition).map_or(-1, |start| start - 1));
        if let Some((place, record)) =
            index.records.range((partition, before + 1)..(partition, offset.max(before + 1))).next()
        {
            anomalies.push(Anomaly::Skipped {
                reader: read.reader,
                record: *record,
                partition,
                offset: place.1,
                read_at: read.read_at,
            });
        }
    }
    anomalies
}

#[cfg(test)]
mod tests;
