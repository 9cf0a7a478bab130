//! The limits of a cache of fetch sessions or share sessions.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use tokio::time::Instant;

/// The minimum idle time before a session can be evicted, like Kafka's `min.incremental.fetch.session.eviction.ms`.
pub(crate) const SESSION_IDLE_MIN: Duration = Duration::from_secs(120);

/// A session that can be evicted when it is idle.
pub(crate) trait CachedSession {
    /// The memory that it is charged.
    fn bytes(&self) -> usize;
    /// The time of its last request.
    fn used(&self) -> Instant;
}

/// The most that a cache holds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionLimits {
    pub(crate) count_max: usize,
    pub(crate) bytes_max: usize,
}

impl SessionLimits {
    /// Evicts idle sessions, oldest first, until another of `bytes` fits. Returns false, and evicts none, if that
    /// would not be enough.
    pub(crate) fn make_room<K: Clone + Eq + Hash, S: CachedSession>(
        self,
        sessions: &mut HashMap<K, S>,
        bytes: usize,
        now: Instant,
    ) -> bool {
        let mut count = sessions.len() + 1;
        let mut total_bytes = sessions.values().map(S::bytes).sum::<usize>() + bytes;
        let fits =
            |count: usize, total_bytes: usize| count <= self.count_max && total_bytes <= self.bytes_max;
        if fits(count, total_bytes) {
            return true;
        }

        let is_idle = |session: &S| now.saturating_duration_since(session.used()) > SESSION_IDLE_MIN;
        let mut idle: Vec<_> = sessions.iter().filter(|(_, session)| is_idle(session)).collect();
        idle.sort_by_key(|(_, session)| session.used());
        let mut evicted = Vec::new();
        for (key, session) in idle {
            if fits(count, total_bytes) {
                break;
            }
            count -= 1;
            total_bytes -= session.bytes();
            evicted.push(key.clone());
        }
        if !fits(count, total_bytes) {
            return false;
        }
        for key in evicted {
            sessions.remove(&key);
        }
        true
    }
}
