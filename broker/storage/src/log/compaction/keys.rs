//! Compaction's offset map, which holds the latest offset of each key within a memory limit.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use wire::ids::Offset;

/// The memory per hash table slot: a 16-byte hash, an 8-byte offset, a control byte, and one byte to allow for
/// resizing.
const SLOT_BYTES: usize = 26;

/// The number of hash tables that the keys are sharded over. A resizing table holds both its old and new
/// allocation, so sharding lowers the peak memory.
const TABLES: usize = 16;

/// Maps each record key to its latest offset. A key is stored as two randomly seeded 64-bit hashes, so a collision
/// is less likely than a disk error.
#[derive(Debug)]
pub(in crate::log) struct Keys {
    secrets: [RandomState; 2],
    tables: [HashMap<[u64; 2], Offset>; TABLES],
    entries_max: usize,
}

impl Keys {
    pub(in crate::log) fn new(memory_bytes: usize) -> Self {
        let secrets = [RandomState::new(), RandomState::new()];
        // Round the slot count down to a power of two, and fill only 5/6 of it, to stay within `memory_bytes`. A
        // `HashMap` doubles at 7/8 full, and the margin allows for keys spreading unevenly over the tables.
        let slots = 1 << (memory_bytes / SLOT_BYTES).max(1).ilog2();
        Self { secrets, tables: Default::default(), entries_max: slots - slots / 6 }
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        self.secrets.each_ref().map(|secret| secret.hash_one(key))
    }

    fn get(&self, key: &[u8]) -> Option<Offset> {
        let hash = self.hash(key);
        self.tables.get(table_of(hash))?.get(&hash).copied()
    }

    /// Records `offset` as the key's latest offset.
    pub(in crate::log) fn insert(&mut self, key: &[u8], offset: Offset) {
        let hash = self.hash(key);
        if let Some(table) = self.tables.get_mut(table_of(hash)) {
            table.insert(hash, offset);
        }
    }

    /// Records `offset` unless the key already has a higher one.
    pub(in crate::log) fn raise(&mut self, key: &[u8], offset: Offset) {
        if !self.supersedes(key, offset) {
            self.insert(key, offset);
        }
    }

    /// Records `offset` unless the key already has a lower one.
    pub(in crate::log) fn lower(&mut self, key: &[u8], offset: Offset) {
        if !self.precedes(key, offset) {
            self.insert(key, offset);
        }
    }

    /// Whether the map has `key` at an offset before `offset`.
    pub(in crate::log) fn precedes(&self, key: &[u8], offset: Offset) -> bool {
        self.get(key).is_some_and(|found| found < offset)
    }

    pub(in crate::log) fn contains(&self, key: &[u8]) -> bool {
        self.get(key).is_some()
    }

    /// Whether the map lacks room for `more` keys. An empty map is never full, so compaction always processes at
    /// least one batch.
    pub(in crate::log) fn is_full_with(&self, more: usize) -> bool {
        let count: usize = self.tables.iter().map(HashMap::len).sum();
        count > 0 && count.saturating_add(more) > self.entries_max
    }

    /// Whether the map has `key` at an offset later than `offset`.
    pub(in crate::log) fn supersedes(&self, key: &[u8], offset: Offset) -> bool {
        self.get(key).is_some_and(|latest| latest > offset)
    }
}

const fn table_of([first, _]: [u64; 2]) -> usize {
    (first % TABLES as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_map_fits_its_memory_and_uses_a_third_of_it() {
        for memory_bytes in [3 << 20, 4 << 20] {
            let mut keys = Keys::new(memory_bytes);
            let mut count = 0_i64;
            while !keys.is_full_with(1) {
                keys.insert(&count.to_be_bytes(), Offset(count));
                count += 1;
            }
            let slots: usize = keys.tables.iter().map(|table| table.capacity() * 8 / 7).sum();
            assert!((memory_bytes / 3..memory_bytes * 9 / 8).contains(&(slots * 25)), "{slots} slots");
            assert!(keys.supersedes(&7_i64.to_be_bytes(), Offset(6)) && !keys.contains(b"other"));
        }
    }
}
