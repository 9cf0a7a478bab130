//! Finds the entries that a request names more than once.

use std::collections::HashSet;
use std::hash::Hash;

/// The items that occur at least twice.
pub fn duplicates<T: Eq + Hash>(items: impl IntoIterator<Item = T>) -> HashSet<T> {
    let mut seen = HashSet::new();
    items.into_iter().filter_map(|item| seen.replace(item)).collect()
}

/// Keeps the first entry with each key, and tells whether the key occurs again.
pub(super) fn distinct<T, K: Eq + Hash>(entries: Vec<T>, key: impl Fn(&T) -> K) -> Vec<(T, bool)> {
    let repeated = duplicates(entries.iter().map(&key));
    let mut seen = HashSet::new();
    let first = entries.into_iter().filter(|entry| seen.insert(key(entry)));
    let flagged = first.map(|entry| {
        let is_repeated = repeated.contains(&key(&entry));
        (entry, is_repeated)
    });
    flagged.collect()
}
