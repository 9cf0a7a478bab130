//! The latest offset of each key, in memory that is bounded.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use wire::ids::Offset;

/// The size of an entry: a 16-byte hash, an offset, and its share of the empty slots.
const ENTRY_BYTES: usize = 32;

/// Keys are kept as two hashes with random secrets: that two of them collide is less likely than a disk's
/// error.
#[derive(Debug)]
pub(in crate::log) struct Keys {
    secrets: [RandomState; 2],
    latest: HashMap<[u64; 2], Offset>,
    entries_max: usize,
}

impl Keys {
    pub(in crate::log) fn new(memory_bytes: usize) -> Self {
        let secrets = [RandomState::new(), RandomState::new()];
        Self { secrets, latest: HashMap::new(), entries_max: (memory_bytes / ENTRY_BYTES).max(1) }
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        self.secrets.each_ref().map(|secret| secret.hash_one(key))
    }

    /// Notes a record.
    pub(in crate::log) fn insert(&mut self, key: &[u8], offset: Offset) {
        self.latest.insert(self.hash(key), offset);
    }

    /// Notes a record unless a later one has its key.
    pub(in crate::log) fn raise(&mut self, key: &[u8], offset: Offset) {
        let latest = self.latest.entry(self.hash(key)).or_insert(offset);
        *latest = offset.max(*latest);
    }

    pub(in crate::log) fn contains(&self, key: &[u8]) -> bool {
        self.latest.contains_key(&self.hash(key))
    }

    /// Whether there is no room for `more` keys. For those of one batch there always is, or there would be no
    /// progress.
    pub(in crate::log) fn is_full_with(&self, more: usize) -> bool {
        !self.latest.is_empty() && self.latest.len().saturating_add(more) > self.entries_max
    }

    /// Whether a younger record has the key.
    pub(in crate::log) fn supersedes(&self, key: &[u8], offset: Offset) -> bool {
        self.latest.get(&self.hash(key)).is_some_and(|latest| *latest > offset)
    }
}
