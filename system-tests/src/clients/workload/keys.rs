//! Derives a record's key, and whether the record is a tombstone, from its ID. The history of sent records therefore
//! does not need to store either.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use super::{Load, RecordId};

/// The number of keys that a producer cycles through.
const KEYS: u64 = 100;

/// The number of keys in use at a time, per producer and partition, in a workload with tombstones.
const SLOTS: u64 = 20;
/// Controls how keys are retired. A producer writes to `SLOTS` keys in rotation, and each entry here applies to one
/// of the first six positions. It gives the number of writes before that key is replaced with a new one, and whether
/// the last write is a tombstone. The counts vary so that some tombstones land in the same segment as their key's
/// values, and others much later.
const LIFETIMES: [(u64, bool); 6] = [(2, true), (4, true), (16, true), (64, true), (8, false), (32, false)];

/// Returns a record's key in a workload without tombstones. Different producers never use the same key.
#[must_use]
pub fn key_of(record: RecordId) -> String {
    Keys::Cycling.key(record).to_string()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    producer: u32,
    number: u64,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.producer, self.number)
    }
}

/// How a producer workload chooses its record keys.
#[derive(Clone, Debug, Default)]
pub(crate) enum Keys {
    /// The same keys are overwritten again and again.
    #[default]
    Cycling,
    /// Some keys are also deleted, and some are never written again.
    WithTombstones { partitions: u64 },
    /// Another program chose the keys. Each record has a hash of its key, and whether it is a tombstone.
    Listed(Arc<HashMap<RecordId, (u64, bool)>>),
}

impl Keys {
    pub(crate) fn of(load: &Load, has_tombstones: bool) -> Self {
        let partitions = load.partitions.max(1).unsigned_abs().into();
        if has_tombstones { Self::WithTombstones { partitions } } else { Self::Cycling }
    }

    pub(crate) fn key(&self, record: RecordId) -> Key {
        let producer = if matches!(self, Self::Listed(_)) { 0 } else { record.producer };
        Key { producer, number: self.place(record).0 }
    }

    pub(crate) fn is_tombstone(&self, record: RecordId) -> bool {
        self.place(record).1
    }

    /// Returns the record's key number, and whether it is a tombstone.
    fn place(&self, record: RecordId) -> (u64, bool) {
        let sequence = record.sequence;
        let partitions = match self {
            Self::Cycling => return (sequence % KEYS, false),
            Self::Listed(keys) => return keys.get(&record).copied().unwrap_or((sequence, false)),
            Self::WithTombstones { partitions } => partitions,
        };
        let index = sequence / partitions;
        let slot = index % SLOTS;
        let round = index / SLOTS;
        match LIFETIMES.get(slot as usize) {
            Some((rounds, deletes)) => {
                (round / rounds * SLOTS + slot, *deletes && (round + 1).is_multiple_of(*rounds))
            }
            None => (slot, false),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn a_tombstone_follows_a_value_in_its_partition_and_is_its_keys_last_record() {
        let keys = Keys::WithTombstones { partitions: 3 };
        let mut written = HashSet::new();
        let mut deleted = HashSet::new();
        for sequence in 0..10_000 {
            let record = RecordId { producer: 0, sequence };
            let key = (sequence % 3, keys.key(record));
            assert!(!deleted.contains(&key));
            if keys.is_tombstone(record) {
                assert!(written.contains(&key));
                deleted.insert(key);
            }
            written.insert(key);
        }
        assert!(deleted.len() > 300);
    }
}
