//! Checks the recorded history of produced and consumed records for guarantees that must hold under any fault.
//!
//! The anomalies are those of Jepsen's Kafka tests. Every check is a pure function of a [`History`], and
//! reports the records, partitions, offsets and times involved.

mod anomaly;
mod commits;
mod compaction;
mod finding;
mod index;
mod missing;
pub(crate) mod output;
mod removals;
mod replicas;
mod settings;
mod summary;
mod transactions;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

pub use anomaly::Anomaly;
pub(crate) use commits::rewound;
pub(crate) use finding::Finding;
use index::Index;
use missing::Explanations;
pub(crate) use removals::Removals;
pub(crate) use replicas::differences;
pub(crate) use settings::NodeSettings;
pub(crate) use summary::summary;

use crate::clients::workload::{Fate, History, Keys, Read, RecordId, Sent};

/// The expectations that a history is checked against.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rules {
    pub(crate) removals: Removals,
    pub(crate) keys: Keys,
    pub(crate) record_bytes: u64,
    /// The consumer that read the whole topic at the end of the test. With `None`, a record counts as present if any
    /// consumer read it.
    pub(crate) final_reader: Option<u32>,
    /// The current time, for computing the age of records.
    pub(crate) now: Duration,
    /// The ages of the records whose timestamps are not the times at which they were sent.
    pub(crate) ages: Arc<HashMap<RecordId, Duration>>,
}

impl Rules {
    /// The time at which a record sent with a true timestamp would be as old as `sent` is now.
    fn now_for(&self, sent: &Sent) -> Duration {
        self.ages.get(&sent.stamp.id).map_or(self.now, |age| sent.sent_at.saturating_add(*age))
    }
}

/// Returns all anomalies in `history`, most severe first.
///
/// This function assumes that records below the log start offsets in [`History::starts`] were deleted legitimately,
/// and counts a record as present if any consumer read it.
/// [`TestContext::verify`](crate::engine::TestContext::verify) is stricter and makes neither assumption.
#[must_use]
pub fn check(history: &History) -> Vec<Anomaly> {
    let rules = Rules { removals: Removals::below(history.starts.clone()), ..Rules::default() };
    let anomalies = findings(history, &rules).into_iter().filter_map(|finding| match finding {
        Finding::Anomaly(anomaly) => Some(anomaly),
        _ => None,
    });
    anomalies.collect()
}

/// Checks `history` against `rules` and returns all violations, most severe first.
pub(crate) fn findings(history: &History, rules: &Rules) -> Vec<Finding> {
    let after_loss = rules.removals.lost_until.map(|until| after_loss(history, until, rules));
    let history = after_loss.as_ref().unwrap_or(history);
    let index = Index::of(history, rules);
    let explanations = Explanations::of(history, &index, rules);
    let missing = if history.read_to_end { explanations.unexplained(history, &index) } else { Vec::new() };

    let mut anomalies = lost(history, &missing);
    anomalies.extend(misplaced(history, &index));
    anomalies.extend(unaccounted(history, &index));
    anomalies.extend(disagreements(history, &index));
    if history.idempotent {
        anomalies.extend(duplicates(&index));
        anomalies.extend(reordered(&index));
    }
    anomalies.extend(transactions::torn(history, &index, &missing));
    anomalies.extend(transactions::intermediate(history));
    anomalies.extend(went_back(history));
    anomalies.extend(skipped(history, &index));

    let returned = explanations.compaction.returned_keys(history, rules);
    anomalies.into_iter().map(Finding::from).chain(returned).collect()
}

/// Finds log start offsets that have moved although nothing may remove a record.
pub(crate) fn moved_starts(history: &History, rules: &Rules) -> Vec<Finding> {
    if history.compacted {
        return Vec::new();
    }
    let moved = history
        .starts
        .iter()
        .filter(|(partition, start)| !rules.removals.permit_start(**partition, **start, u64::MAX, rules.now));
    moved.map(|(&partition, &start)| Finding::StartMoved { partition, start }).collect()
}

/// The records that every group must receive, with their partitions and offsets: those in the final read that
/// are not eligible for removal by [`Rules::now`].
pub(crate) fn deliverable(history: &History, rules: &Rules) -> Vec<(RecordId, (i32, i64))> {
    let index = Index::of(history, rules);
    let explanations = Explanations::of(history, &index, rules);
    let stays = |(record, place): &(RecordId, _)| {
        index.sent(*record).is_some_and(|sent| !explanations.is_removable(sent, *place))
    };
    index.present.iter().copied().filter(stays).collect()
}

/// Restricts a history to the records sent after `until`, for scenarios that allow data loss up to that time. Offsets
/// may have been reused after the loss, so only the final read is kept.
fn after_loss(history: &History, until: Duration, rules: &Rules) -> History {
    let index = Index::of(history, rules);
    let is_later = |sent: &Sent| sent.sent_at > until;
    let counts = |read: &&Read| {
        rules.final_reader.is_none_or(|reader| reader == read.reader)
            && read.stamp.and_then(|stamp| index.sent(stamp.id)).is_none_or(is_later)
    };
    History {
        topic: history.topic.clone(),
        sent: history.sent.iter().filter(|sent| is_later(sent)).cloned().collect(),
        transactions: history.transactions.clone(),
        read: history.read.iter().filter(counts).cloned().collect(),
        starts: history.starts.clone(),
        ..*history
    }
}

/// Finds committed records that are missing although every partition was read to its end.
fn lost(history: &History, missing: &[&Sent]) -> Vec<Anomaly> {
    let committed = missing.iter().filter(|sent| history.fate(&sent.stamp) == Fate::Committed);
    committed
        .map(|sent| Anomaly::Lost {
            record: sent.stamp.id,
            partition: sent.partition,
            offset: sent.offset(),
            acknowledged_at: sent.done_at,
        })
        .collect()
}

/// Finds records that are not at their acknowledged offset.
fn misplaced(history: &History, index: &Index<'_>) -> Vec<Anomaly> {
    history
        .sent
        .iter()
        .filter_map(|sent| {
            let record = sent.stamp.id;
            let acknowledged = (sent.partition, sent.offset()?);
            if index.places_of(record).any(|place| place == acknowledged) {
                return None;
            }
            Some(Anomaly::Misplaced { record, acknowledged, found: index.places_of(record).next()? })
        })
        .collect()
}

/// Finds records that were read but are corrupt, were never sent, or belong to an aborted transaction.
fn unaccounted(history: &History, index: &Index<'_>) -> Vec<Anomaly> {
    let check_read = |read: &Read| {
        let partition = read.partition;
        let offset = read.offset;
        let read_at = read.read_at;
        let Some(stamp) = &read.stamp else { return Some(Anomaly::Damaged { partition, offset, read_at }) };
        if index.sent(stamp.id).is_none() {
            return Some(Anomaly::NeverSent { record: stamp.id, partition, offset });
        }
        (history.fate(stamp) == Fate::Aborted).then_some(Anomaly::Aborted {
            record: stamp.id,
            partition,
            offset,
            read_at,
        })
    };
    history.read.iter().filter_map(check_read).collect()
}

/// Finds offsets at which two reads returned different records.
fn disagreements(history: &History, index: &Index<'_>) -> Vec<Anomaly> {
    let mut anomalies = Vec::new();
    for read in &history.read {
        let Some(stamp) = &read.stamp else { continue };
        let Some((_, seen)) = index.record_from((read.partition, read.offset)) else { continue };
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

/// Finds records that appear more than once.
fn duplicates(index: &Index<'_>) -> Vec<Anomaly> {
    let several =
        index.places.chunk_by(|(first, _), (second, _)| first == second).filter(|all| all.len() > 1);
    several
        .filter_map(|all| {
            Some(Anomaly::Duplicated {
                record: all.first()?.0,
                places: all.iter().map(|(_, place)| *place).collect(),
            })
        })
        .collect()
}

/// Finds records of one producer that are out of order within a partition.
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

/// Pairs each read with its consumer's previous offset in the same partition and assignment.
fn successive(history: &History) -> impl Iterator<Item = (i64, &Read)> {
    let mut last = BTreeMap::new();
    history.read.iter().filter_map(move |read| {
        let (assignment, before) =
            last.insert((read.reader, read.partition), (read.assignment, read.offset))?;
        (assignment == read.assignment).then_some((before, read))
    })
}

/// Finds consumers whose offset repeated or went backwards within one assignment.
fn went_back(history: &History) -> Vec<Anomaly> {
    let mut anomalies = Vec::new();
    for (before, read) in successive(history) {
        if before >= read.offset {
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

/// Finds consumers that skipped an existing record.
fn skipped(history: &History, index: &Index<'_>) -> Vec<Anomaly> {
    if history.compacted {
        return Vec::new();
    }

    let mut anomalies = Vec::new();
    for (before, read) in successive(history).filter(|(before, read)| before + 1 < read.offset) {
        let partition = read.partition;
        let offset = read.offset;
        // A consumer is right to skip deleted records, so look for skipped records only from the log start offset on.
        // If the records below it should not have been deleted, the `lost` check reports them.
        let before = before.max(history.starts.get(&partition).map_or(-1, |start| start - 1));
        if let Some((place, record)) =
            index.record_from((partition, before + 1)).filter(|(place, _)| *place < (partition, offset))
        {
            anomalies.push(Anomaly::Skipped {
                reader: read.reader,
                record,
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
