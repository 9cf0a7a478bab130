//! Remembers the directories that have just come back online, so that a second `plimsoll free` does not delete again
//! for the same shortage.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use storage::{DirectoryStatus, State};
use wire::ids::DirectoryId;

/// A directory counts as relieved for at most this long after it was seen saturated.
pub(super) const RELIEF_MAX: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub(super) struct Reliefs(HashMap<DirectoryId, Relief>);

#[derive(Debug, Default)]
struct Relief {
    /// How often the directory had been saturated when it was last observed.
    saturated_count: u64,
    /// When it was last seen saturated; `None` once it is no longer relieved.
    saturated_at: Option<Instant>,
    /// Its free bytes when it was first seen online after that.
    returned_bytes: Option<u64>,
}

impl Reliefs {
    /// Ends the relief of a directory that is no longer short of space.
    pub(super) fn forget(&mut self, id: DirectoryId) {
        self.0.entry(id).or_default().saturated_at = None;
    }

    /// Returns whether the directory has come back online, and still has half of the space that it came back with.
    /// One that has used more is short for a lasting reason.
    pub(super) fn observe(&mut self, id: DirectoryId, status: &DirectoryStatus, now: Instant) -> bool {
        let relief = self.0.entry(id).or_default();
        let DirectoryStatus { state, saturated_count, usable_bytes, .. } = *status;
        if state == State::Saturated || saturated_count > relief.saturated_count {
            *relief = Relief { saturated_count, saturated_at: Some(now), returned_bytes: None };
        }
        if state == State::Saturated {
            return false;
        }
        let has_half = usable_bytes >= *relief.returned_bytes.get_or_insert(usable_bytes) / 2;
        relief.saturated_at.take_if(|at| !has_half || now.duration_since(*at) >= RELIEF_MAX);
        relief.saturated_at.is_some()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::pressure) fn status(
        state: State,
        saturated_count: u64,
        usable_bytes: u64,
    ) -> DirectoryStatus {
        DirectoryStatus {
            id: None,
            path: "/data".into(),
            state,
            reason: None,
            total_bytes: 1000,
            usable_bytes,
            ballast_bytes: 0,
            saturated_count,
            relieved_count: 0,
            detached_logs: 0,
            cordoned: None,
            stalled: false,
        }
    }

    #[test]
    fn relief_ends_with_half_of_the_space_or_after_an_hour() {
        let (mut reliefs, id, now) = (Reliefs::default(), DirectoryId::random(), Instant::now());
        assert!(!reliefs.observe(id, &status(State::Online, 0, 100), now));
        assert!(!reliefs.observe(id, &status(State::Saturated, 0, 40), now));
        assert_eq!(
            [100, 50, 49, 100].map(|free| reliefs.observe(id, &status(State::Online, 0, free), now)),
            [true, true, false, false]
        );
        reliefs.observe(id, &status(State::Saturated, 1, 40), now);
        assert!(!reliefs.observe(id, &status(State::Online, 1, 100), now + RELIEF_MAX));
    }

    #[test]
    fn a_directory_is_relieved_even_if_nobody_saw_it_saturated() {
        let (mut reliefs, id, now) = (Reliefs::default(), DirectoryId::random(), Instant::now());
        assert!(reliefs.observe(id, &status(State::Online, 1, 100), now));
    }
}
