//! Transaction invariants: a transaction is visible atomically, and only after its commit.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use super::{Anomaly, Index};
use crate::clients::workload::{Fate, History, RecordId, Sent};

/// A producer and its transaction number.
type Key = (u32, u32);

/// Finds records that were read before their transaction's last record was sent.
pub(super) fn intermediate(history: &History) -> Vec<Anomaly> {
    let mut open_until: HashMap<Key, Duration> = HashMap::new();
    for (key, sent) in transactional(history) {
        let last = open_until.entry(key).or_default();
        *last = (*last).max(sent.sent_at);
    }
    let check_read = |read: &crate::clients::workload::Read| {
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
    history.read.iter().filter_map(check_read).collect()
}

/// Finds transactions with an unknown outcome that are only partly visible.
pub(super) fn torn(history: &History, index: &Index<'_>, missing: &[&Sent]) -> Vec<Anomaly> {
    let mut absent: BTreeMap<Key, RecordId> = BTreeMap::new();
    // Skip committed transactions: their missing records are already reported as lost.
    for sent in missing.iter().filter(|sent| history.fate(&sent.stamp) == Fate::Unknown) {
        if let Some(transaction) = sent.stamp.transaction {
            absent.entry((sent.stamp.id.producer, transaction)).or_insert(sent.stamp.id);
        }
    }
    let torn = transactional(history).filter_map(|(key @ (producer, transaction), sent)| {
        let there = sent.stamp.id;
        index.places_of(there).next()?;
        Some(Anomaly::Torn { producer, transaction, there, missing: absent.remove(&key)? })
    });
    torn.collect()
}

fn transactional(history: &History) -> impl Iterator<Item = (Key, &Sent)> {
    let sent = history.sent.iter();
    sent.filter_map(|sent| Some(((sent.stamp.id.producer, sent.stamp.transaction?), sent)))
}
