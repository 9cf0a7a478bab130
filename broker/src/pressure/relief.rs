//! Remembers the directories that have just come back online, so that a second `plimsoll free` does not delete again
//! for the same shortage.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use storage::{DirectoryStatus, State};
use wire::ids::DirectoryId;

/// A directory counts as relieved for at most this long after it was seen saturated.
pub(super) const RELIEF_MAX: Duration = Duration::from_secs(3600);
/// The free space in a directory's status may be this old.
const SPACE_AGE_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Reliefs(HashMap<DirectoryId, Relief>);

#[derive(Debug, Default)]
struct Relief {
    /// How often the directory had been saturated when it was last observed.
    saturated_count: u64,
    /// When it was last seen saturated; `None` once it is no longer relieved.
    saturated_at: Option<Instant>,
    /// Its free bytes when it was first seen online after that, with its followers caught up.
    returned_bytes: Option<u64>,
    /// When its followers were last seen copying what they had missed.
    backlog_at: Option<Instant>,
}

impl Reliefs {
    /// Ends the relief of a directory that is no longer short of space.
    pub(super) fn forget(&mut self, id: DirectoryId) {
        self.0.entry(id).or_default().saturated_at = None;
    }

    /// Notes that the directory's followers are catching up. The space that they take does not end its relief.
    pub(super) fn observe_backlog(&mut self, id: DirectoryId, now: Instant) {
        self.0.entry(id).or_default().backlog_at = Some(now);
    }

    /// Returns whether the directory has come back online, and still has half of the space that it came back with.
    /// One that has used more is short for a lasting reason.
    pub(super) fn observe(&mut self, id: DirectoryId, status: &DirectoryStatus, now: Instant) -> bool {
        let relief = self.0.entry(id).or_default();
        let DirectoryStatus { state, saturated_count, usable_bytes, .. } = *status;
        if state == State::Saturated || saturated_count > relief.saturated_count {
            *relief = Relief { saturated_count, saturated_at: Some(now), ..Relief::default() };
        }
        if state == State::Saturated {
            return false;
        }
        if let Some(at) = relief.backlog_at {
            relief.returned_bytes = None;
            if now.duration_since(at) >= SPACE_AGE_MAX {
                relief.backlog_at = None;
            }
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
    fn only_the_space_used_after_a_backlog_ends_the_relief() {
        let (mut reliefs, id, now) = (Reliefs::default(), DirectoryId::random(), Instant::now());
        assert!(reliefs.observe(id, &status(State::Online, 1, 100), now));
        reliefs.observe_backlog(id, now);
        assert!(reliefs.observe(id, &status(State::Online, 1, 45), now));
        assert_eq!(
            [20, 10, 9].map(|free| reliefs.observe(id, &status(State::Online, 1, free), now + SPACE_AGE_MAX)),
            [true, true, false]
        );
    }

    #[test]
    fn a_directory_is_relieved_even_if_nobody_saw_it_saturated() {
        let (mut reliefs, id, now) = (Reliefs::default(), DirectoryId::random(), Instant::now());
        assert!(reliefs.observe(id, &status(State::Online, 1, 100), now));
    }
}
