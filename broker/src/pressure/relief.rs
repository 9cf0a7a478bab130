//! Follows a directory from its saturation through its return, so that a second `plimsoll free` does not delete again
//! for the same shortage.

use std::cell::LazyCell;
use std::time::{Duration, Instant};

use storage::{DirectoryStatus, State};

/// A directory is followed for at most this long after it was seen saturated.
const RELIEF_MAX: Duration = Duration::from_secs(3600);
/// The free space in a directory's status may be this old.
const SPACE_AGE_MAX: Duration = Duration::from_secs(2);

/// What a directory's last saturation still means for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Relief {
    /// It has come back online, and still has half of the space that its followers left when they caught up. One that
    /// has used more is short for a lasting reason.
    pub(super) is_relieved: bool,
    /// It came back online and a follower has been behind ever since, even if it is saturated again.
    pub(super) has_backlog: bool,
}

/// The state of a directory's followers. The greatest one stands for all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Followers {
    InSync,
    /// One may have missed records, but has no leader to copy them from.
    Leaderless,
    Behind,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// It is saturated, or its followers copy what they have missed.
    Behind {
        /// When it last filled again before they had caught up.
        refilled_at: Option<Instant>,
    },
    /// They are in sync, but its free space may not show their last writes yet.
    CaughtUp {
        at: Instant,
    },
    Measured {
        left_bytes: u64,
    },
}

#[derive(Debug, Default)]
pub(super) struct ReliefTracker {
    /// How often the directory had been saturated when it was last observed.
    saturated_count: u64,
    /// How often it had come back online when it was last seen saturated.
    relieved_count: u64,
    /// When it was last seen saturated, and its phase. `None` once its relief has ended.
    last: Option<(Instant, Phase)>,
    /// When it was last seen saturated, if a follower has had no leader since. Its catch-up is still to come.
    postponed: Option<Instant>,
}

impl ReliefTracker {
    pub(super) fn observe(
        &mut self,
        status: &DirectoryStatus,
        followers: impl FnOnce() -> Followers,
        now: Instant,
    ) -> Relief {
        let is_recent = |at: Instant| now.duration_since(at) < RELIEF_MAX;
        let followers = LazyCell::new(followers);
        if let Some(saturated_at) = self.postponed
            && is_recent(saturated_at)
            && *followers != Followers::Leaderless
        {
            self.postponed = None;
            self.last = Some((saturated_at, Phase::Behind { refilled_at: None }));
        }

        let is_saturated = status.state == State::Saturated;
        if is_saturated || status.saturated_count > self.saturated_count {
            let refilled_at = match self.last {
                Some((_, Phase::Behind { .. })) if status.relieved_count > self.relieved_count => Some(now),
                Some((_, Phase::Behind { refilled_at })) => refilled_at,
                _ => None,
            };
            self.saturated_count = status.saturated_count;
            self.postponed = None;
            self.last = Some((now, Phase::Behind { refilled_at }));
            if is_saturated {
                self.relieved_count = status.relieved_count;
                return Relief { is_relieved: false, has_backlog: refilled_at.is_some_and(is_recent) };
            }
        }

        let Some((saturated_at, phase)) = self.last.take() else { return Relief::default() };
        let phase = match phase {
            _ if !is_recent(saturated_at) => return Relief::default(),
            Phase::Behind { .. } if *followers != Followers::Behind => {
                if *followers == Followers::Leaderless {
                    self.postponed = Some(saturated_at);
                }
                Phase::CaughtUp { at: now }
            }
            Phase::CaughtUp { at } if now.duration_since(at) >= SPACE_AGE_MAX => {
                Phase::Measured { left_bytes: status.usable_bytes }
            }
            Phase::Measured { left_bytes } if status.usable_bytes < left_bytes / 2 => {
                return Relief::default();
            }
            unchanged => unchanged,
        };
        self.last = Some((saturated_at, phase));
        Relief { is_relieved: true, has_backlog: matches!(phase, Phase::Behind { .. }) }
    }

    /// Notes that the directory is not short of space. That ends its relief, unless its followers may yet take the space.
    pub(super) fn observe_room(&mut self) {
        if matches!(self.last, Some((_, Phase::Measured { .. }))) {
            self.last = None;
        }
    }

    /// Notes that the directory is short of space. If its relief has ended, no later catch-up is the reason.
    pub(super) fn observe_shortage(&mut self) {
        if self.last.is_none() {
            self.postponed = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(state: State, saturated_count: u64, usable_bytes: u64) -> DirectoryStatus {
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

    fn followers(is_behind: bool) -> Followers {
        if is_behind { Followers::Behind } else { Followers::InSync }
    }

    /// Observes a directory that was saturated once, unseen, and has room with 200 free bytes. Each sample has the
    /// seconds since the first, the free bytes, and whether a follower is behind.
    fn are_relieved<const N: usize>(samples: [(u64, u64, bool); N]) -> [bool; N] {
        let (mut tracker, start) = (ReliefTracker::default(), Instant::now());
        assert_eq!(
            tracker.observe(&status(State::Online, 0, 100), || Followers::Behind, start),
            Relief::default()
        );
        samples.map(|(seconds, free, is_behind)| {
            let now = start + Duration::from_secs(seconds);
            let relief = tracker.observe(&status(State::Online, 1, free), || followers(is_behind), now);
            if free >= 200 {
                tracker.observe_room();
            }
            relief.is_relieved
        })
    }

    #[test]
    fn relief_ends_with_half_of_the_space_with_room_or_after_an_hour() {
        assert_eq!(
            are_relieved([(0, 100, false), (2, 100, false), (3, 50, false), (4, 49, false), (5, 100, false)]),
            [true, true, true, false, false]
        );
        assert_eq!(are_relieved([(0, 200, false), (2, 200, false), (3, 199, false)]), [true, true, false]);
        assert_eq!(are_relieved([(0, 100, false), (3600, 100, false)]), [true, false]);
    }

    #[test]
    fn a_directory_that_starts_saturated_is_relieved_by_its_return() {
        let (mut tracker, now) = (ReliefTracker::default(), Instant::now());
        tracker.observe(&status(State::Saturated, 0, 0), || Followers::InSync, now);
        assert!(tracker.observe(&status(State::Online, 0, 100), || Followers::InSync, now).is_relieved);
    }

    #[test]
    fn only_the_space_used_after_a_backlog_ends_the_relief() {
        for (returned, is_backlog_seen) in [(100, true), (100, false), (900, true), (900, false)] {
            let first = (0, returned, is_backlog_seen);
            assert_eq!(
                are_relieved([first, (1, returned, false), (3, 20, false), (4, 10, false), (5, 9, false)]),
                [true, true, true, true, false]
            );
        }
    }

    #[test]
    fn a_returning_leader_renews_the_relief_unless_the_directory_was_short_without_it() {
        for was_short in [false, true] {
            let (mut tracker, start) = (ReliefTracker::default(), Instant::now());
            let (online, later) = (status(State::Online, 1, 900), start + SPACE_AGE_MAX);
            tracker.observe(&online, || Followers::Leaderless, start);
            tracker.observe(&online, || Followers::Leaderless, later);
            tracker.observe_room();
            if was_short {
                tracker.observe_shortage();
            }
            assert_eq!(tracker.observe(&online, || Followers::InSync, later).is_relieved, !was_short);
        }
    }

    #[test]
    fn a_backlog_lasts_from_the_return_until_no_follower_is_behind() {
        let start = Instant::now();
        let mut tracker = ReliefTracker::default();
        let mut observe = |state, relieved_count, is_behind, hours| {
            let saturated_count = relieved_count + u64::from(state == State::Saturated);
            let status = DirectoryStatus { relieved_count, ..status(state, saturated_count, 0) };
            let relief = tracker.observe(&status, || followers(is_behind), start + hours * RELIEF_MAX);
            assert!(state == State::Online || !relief.is_relieved);
            relief.has_backlog
        };
        assert!(!observe(State::Saturated, 0, true, 0));
        assert!(observe(State::Online, 1, true, 0));
        assert!(observe(State::Saturated, 1, true, 0));
        assert!(!observe(State::Saturated, 1, true, 1));
        assert!(observe(State::Saturated, 2, true, 1), "nobody saw it online");
        assert!(!observe(State::Online, 3, false, 1));
        assert!(!observe(State::Saturated, 3, true, 1));
        assert!(!observe(State::Online, 4, true, 2));
        assert!(!observe(State::Saturated, 4, true, 2));
    }
}
