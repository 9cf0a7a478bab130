//! Remembers the directories that have just come back online, so that a second `plimsoll free` does not delete again
//! for the same shortage.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use wire::ids::DirectoryId;

/// A directory counts as relieved for at most this long after it was seen saturated.
const RELIEF_MAX: Duration = Duration::from_secs(3600);

/// For each directory, when it was last seen saturated, and its free bytes when it was first seen online after that.
#[derive(Debug, Default)]
pub(super) struct Reliefs(HashMap<DirectoryId, (Instant, Option<u64>)>);

impl Reliefs {
    pub(super) fn note_saturated(&mut self, id: DirectoryId, now: Instant) {
        self.0.insert(id, (now, None));
    }

    pub(super) fn forget(&mut self, id: DirectoryId) {
        self.0.remove(&id);
    }

    /// Notes an online directory, and returns whether it still has half of the space that it came back with. One that
    /// has used more is short for a lasting reason.
    pub(super) fn is_relieved(&mut self, id: DirectoryId, free_bytes: u64, now: Instant) -> bool {
        let is_relieved = self.0.get_mut(&id).is_some_and(|(saturated_at, returned_bytes)| {
            now.duration_since(*saturated_at) < RELIEF_MAX
                && free_bytes >= *returned_bytes.get_or_insert(free_bytes) / 2
        });
        if !is_relieved {
            self.forget(id);
        }
        is_relieved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relief_ends_with_half_of_the_space_or_after_an_hour() {
        let (mut reliefs, id, now) = (Reliefs::default(), DirectoryId::random(), Instant::now());
        assert!(!reliefs.is_relieved(id, 100, now));
        reliefs.note_saturated(id, now);
        assert_eq!(
            [100, 50, 49, 100].map(|free| reliefs.is_relieved(id, free, now)),
            [true, true, false, false]
        );
        reliefs.note_saturated(id, now);
        assert!(!reliefs.is_relieved(id, 100, now + RELIEF_MAX));
    }
}
