//! Keyed timers, ordered by deadline.

use std::collections::{BTreeMap, BTreeSet};

use crate::journal::Millis;

/// A set of timers with at most one per key. Timers are only ever moved earlier. If a deadline is postponed, the
/// timer still fires at the old time, and the caller sets it again.
#[derive(Debug)]
pub(crate) struct Timers<K> {
    by_time: BTreeSet<(Millis, K)>,
    by_key: BTreeMap<K, Millis>,
}

impl<K: Ord> Default for Timers<K> {
    fn default() -> Self {
        Self { by_time: BTreeSet::new(), by_key: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> Timers<K> {
    /// Sets the timer for `key`, unless it is already set to fire earlier.
    pub(crate) fn set(&mut self, key: &K, at: Millis) {
        if self.by_key.get(key).is_some_and(|present| *present <= at) {
            return;
        }
        if let Some(later) = self.by_key.insert(key.clone(), at) {
            self.by_time.remove(&(later, key.clone()));
        }
        self.by_time.insert((at, key.clone()));
        debug_assert_eq!(self.by_time.len(), self.by_key.len(), "a key has exactly one timer");
    }

    /// Removes one expired timer and returns its key.
    pub(crate) fn next_due(&mut self, now: Millis) -> Option<K> {
        self.next_at().filter(|at| *at <= now)?;
        let (_, key) = self.by_time.pop_first()?;
        self.by_key.remove(&key);
        Some(key)
    }

    /// Removes all expired timers and returns their keys.
    pub(crate) fn take_due(&mut self, now: Millis) -> Vec<K> {
        std::iter::from_fn(|| self.next_due(now)).collect()
    }

    /// The earliest deadline.
    pub(crate) fn next_at(&self) -> Option<Millis> {
        self.by_time.first().map(|(at, _)| *at)
    }
}
