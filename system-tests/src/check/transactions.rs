//! Transaction invariants: a transaction is visible atomically, and only after its commit.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use super::{Anomaly, Index};
use crate::workload::{Fate, History, Outcome, Sent};

/// Producer, and the producer's count of its transactions.
type Key = (u32, u32);

/// A record that was read while its transaction still took records.
pub(super) fn intermediate(history: &History) -> Vec<Anomaly> {
    let mut open_until: HashMap<Key, Duration> = HashMap::new();
    for (key, sent) in transactional(history) {
        let last = open_until.entry(key).or_default();
        *last = (*last).max(sent.sent_at);
    }
    let judge = |read: &crate::workload::Read| {
        let stamp = read.stamp?;
        let open_until = open_until.get(&(stamp.id.producer, stamp.transaction?))?;
        (read.read_at < *open_until).then_some(Anomaly::Intermediate {
            record: stamp.id,
            partition: read.partition,
            offset: read.offset,
            read_at: read.read_at,
            open_until: *open_until,
        })
    };
    history.read.iter().filter_map(judge).collect()
}

/// A transaction of which one record is there and another is not, though nobody knows how it ended.
pub(super) fn torn(history: &History, index: &Index<'_>) -> Vec<Anomaly> {
    if !history.read_to_end || history.compacted {
        return Vec::new();
    }
    let mut records: BTreeMap<Key, [Option<&Sent>; 2]> = BTreeMap::new();
    for (key, sent) in transactional(history) {
        let is_acknowledged = matches!(sent.outcome, Outcome::Acknowledged { .. });
        let start = history.starts.get(&sent.partition).copied().unwrap_or(0);
        // Of the rest nobody can say that it must be there. What is lost of a committed transaction is told
        // as lost.
        if is_acknowledged && start == 0 && history.fate(&sent.stamp) == Fate::Unknown {
            let is_there = index.places.contains_key(&sent.stamp.id);
            if let Some(slot) = records.entry(key).or_default().get_mut(usize::from(is_there)) {
                slot.get_or_insert(sent);
            }
        }
    }
    let torn = records.into_iter().filter_map(|((producer, transaction), [missing, there])| {
        let (missing, there) = (missing?.stamp.id, there?.stamp.id);
        Some(Anomaly::Torn { producer, transaction, there, missing })
    });
    torn.collect()
}

fn transactional(history: &History) -> impl Iterator<Item = (Key, &Sent)> {
    let sent = history.sent.iter();
    sent.filter_map(|sent| Some(((sent.stamp.id.producer, sent.stamp.transaction?), sent)))
}
