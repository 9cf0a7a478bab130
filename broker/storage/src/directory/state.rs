//! The state machine of a log directory.

use std::fmt;

/// The state of a log directory, which determines the operations that it accepts.
///
/// | state ↓ event → | [`NoSpace`](Event::NoSpace) | [`Failed`](Event::Failed) | [`Relieved`](Event::Relieved) | [`Vanished`](Event::Vanished) | [`Restored`](Event::Restored) |
/// |---|---|---|---|---|---|
/// | `Online`    | **`Saturated`** | **`Offline`** | –              | **`Detached`** | –            |
/// | `Saturated` | –               | **`Offline`** | **`Online`**   | **`Detached`** | –            |
/// | `Offline`   | –               | –             | –              | –              | –            |
/// | `Detached`  | –               | –             | –              | –              | **`Online`** |
///
/// In the table, `–` means that the state does not change. As in Kafka, an offline directory stays offline until the
/// broker restarts. A detached directory ignores I/O errors and keeps its files open, because the open descriptors
/// may be the only way to restore those files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum State {
    /// Reads, appends and all background work continue.
    Online = 0,
    /// The filesystem is full, so produce requests are rejected. Reads, deletion and retention continue. Compaction
    /// and coordinator writes also continue, as long as the reserved space lasts.
    Saturated = 1,
    /// An I/O error occurred that is neither a lack of space nor confined to a part of a file. No further I/O is done.
    Offline = 2,
    /// The directory was deleted or replaced, or its filesystem was unmounted. Its logs are not read or written until
    /// it is restored.
    Detached = 3,
}

/// An input of the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// An operation failed, and the filesystem says that it has no space left.
    NoSpace,
    /// An operation failed for any other reason.
    Failed,
    /// A full directory has free space again, and its ballast file has been recreated.
    Relieved,
    /// The directory's path no longer leads to the directory that is open.
    Vanished,
    /// The path leads to the directory's files again.
    Restored,
}

impl State {
    /// Returns the state after `event`. The documentation of `State` has the transition table.
    #[must_use]
    pub const fn transition(self, event: Event) -> Self {
        match (self, event) {
            (Self::Online, Event::NoSpace) => Self::Saturated,
            (Self::Online | Self::Saturated, Event::Failed) => Self::Offline,
            (Self::Saturated, Event::Relieved) | (Self::Detached, Event::Restored) => Self::Online,
            (Self::Online | Self::Saturated, Event::Vanished) => Self::Detached,
            (state, _) => state,
        }
    }

    pub(crate) const fn from_repr(repr: u8) -> Self {
        match repr {
            0 => Self::Online,
            1 => Self::Saturated,
            3 => Self::Detached,
            _ => Self::Offline,
        }
    }

    /// Whether records may be appended.
    #[must_use]
    pub const fn accepts_appends(self) -> bool {
        matches!(self, Self::Online)
    }

    /// Whether reads, deletions and small administrative writes are allowed.
    #[must_use]
    pub const fn accepts_administration(self) -> bool {
        matches!(self, Self::Online | Self::Saturated)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Online => "online",
            Self::Saturated => "saturated",
            Self::Offline => "offline",
            Self::Detached => "detached",
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn events() -> impl Strategy<Value = Vec<Event>> {
        use Event::{Failed, NoSpace, Relieved, Restored, Vanished};
        proptest::collection::vec(
            proptest::sample::select(vec![NoSpace, Failed, Relieved, Vanished, Restored]),
            0..20,
        )
    }

    proptest! {
        /// Computes the expected state from the event history alone: events between `Vanished` and `Restored` are
        /// ignored, `Failed` is permanent, and otherwise the last event decides.
        #[test]
        fn a_failure_is_permanent_and_otherwise_the_last_event_decides(events in events()) {
            let state = events.iter().fold(State::Online, |state, event| state.transition(*event));
            let mut is_gone = false;
            let mut has_failed = false;
            let mut is_full = false;
            for event in events {
                match event {
                    Event::Vanished => is_gone = !has_failed,
                    Event::Restored if is_gone => (is_gone, is_full) = (false, false),
                    Event::Failed if !is_gone => has_failed = true,
                    Event::NoSpace if !is_gone => is_full = true,
                    Event::Relieved if !is_gone => is_full = false,
                    _ => {}
                }
            }
            let expected = match (is_gone, has_failed, is_full) {
                (true, ..) => State::Detached,
                (_, true, _) => State::Offline,
                (.., true) => State::Saturated,
                _ => State::Online,
            };
            prop_assert_eq!(state, expected);
            prop_assert_eq!(state.accepts_appends(), state == State::Online);
            prop_assert_eq!(state.accepts_administration(), matches!(state, State::Online | State::Saturated));
        }
    }
}
