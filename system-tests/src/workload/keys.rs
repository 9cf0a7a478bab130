//! The key of each record, and which records are tombstones. Both follow from the record's id, so that a
//! history need not store them.

use std::fmt;

use super::{Load, RecordId};

/// The number of keys that a producer cycles through.
const KEYS: u64 = 100;

/// The number of keys in use at a time, per producer and partition, in a workload with tombstones.
const SLOTS: u64 = 20;
/// The key lifetimes of the first six key slots: the number of writes before the slot switches to a new key, and
/// whether the last write is a tombstone. Lifetimes vary so that tombstones land both in the same segment as their
/// key's values and in much later segments.
const LIFETIMES: [(u64, bool); 6] = [(2, true), (4, true), (16, true), (64, true), (8, false), (32, false)];

/// A record's key, in a load without tombstones. No two producers share one.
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

/// The pattern of a load's keys.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Keys {
    /// The same keys are overwritten again and again.
    #[default]
    Cycling,
    /// Some keys are also deleted, and some are never written again.
    WithTombstones { partitions: u64 },
}

impl Keys {
    pub(crate) fn of(load: &Load, has_tombstones: bool) -> Self {
        let partitions = load.partitions.max(1).unsigned_abs().into();
        if has_tombstones { Self::WithTombstones { partitions } } else { Self::Cycling }
    }

    pub(crate) fn key(self, record: RecordId) -> Key {
        Key { producer: record.producer, number: self.place(record.sequence).0 }
    }

    pub(crate) fn is_tombstone(self, record: RecordId) -> bool {
        self.place(record.sequence).1
    }

    /// Returns the key number for the record with this sequence number, and whether that record is a tombstone.
    fn place(self, sequence: u64) -> (u64, bool) {
        let Self::WithTombstones { partitions } = self else { return (sequence % KEYS, false) };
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
