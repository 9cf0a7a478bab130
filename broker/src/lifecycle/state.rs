//! A broker's registration state.

/// A broker's registration state. Every change goes through [`State::transition`]:
///
/// | state ↓ event →  | `Registered` | `Answered`, unfenced | `Answered`, fenced | `Forgotten`   | `Stopped`     |
/// |------------------|--------------|----------------------|--------------------|---------------|---------------|
/// | `Registering`    | **`Fenced`** | –                    | –                  | –             | **`Left`**    |
/// | `Fenced`         | –            | **`Serving`**        | –                  | `Registering` | **`Leaving`** |
/// | `Serving`        | –            | –                    | **`Fenced`**       | `Registering` | **`Leaving`** |
/// | `Leaving`        | –            | –                    | –                  | **`Left`**    | –             |
///
/// `Released` moves `Leaving` to `Left`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// This incarnation is not registered yet.
    #[default]
    Registering,
    /// Registered, but not allowed to lead, because it is catching up on metadata or its heartbeats were
    /// late.
    Fenced,
    /// Leads and follows partitions.
    Serving,
    /// In controlled shutdown: its leaderships are moving to other brokers.
    Leaving,
    /// The broker may shut down.
    Left,
}

/// An event that changes a broker's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The controller has accepted the registration.
    Registered,
    /// The controller has answered a heartbeat.
    Answered {
        /// Whether the broker is fenced.
        fenced: bool,
    },
    /// The controller does not know the broker's epoch: the registration is lost.
    Forgotten,
    /// The broker is to shut down.
    Stopped,
    /// The controller allows the shutdown.
    Released,
}

impl State {
    /// The state after `event`. See the table on [`State`].
    #[must_use]
    pub const fn transition(self, event: Event) -> Self {
        match (self, event) {
            (Self::Registering, Event::Registered) | (Self::Serving, Event::Answered { fenced: true }) => {
                Self::Fenced
            }
            (Self::Fenced, Event::Answered { fenced: false }) => Self::Serving,
            (Self::Fenced | Self::Serving, Event::Forgotten) => Self::Registering,
            (Self::Fenced | Self::Serving, Event::Stopped) => Self::Leaving,
            (Self::Registering, Event::Stopped) | (Self::Leaving, Event::Released | Event::Forgotten) => {
                Self::Left
            }
            (state, _) => state,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_follow_from_registration_to_shutdown() {
        let events = [
            (Event::Answered { fenced: false }, State::Registering),
            (Event::Registered, State::Fenced),
            (Event::Answered { fenced: false }, State::Serving),
            (Event::Answered { fenced: true }, State::Fenced),
            (Event::Forgotten, State::Registering),
            (Event::Registered, State::Fenced),
            (Event::Stopped, State::Leaving),
            (Event::Answered { fenced: true }, State::Leaving),
            (Event::Released, State::Left),
            (Event::Registered, State::Left),
        ];
        let mut state = State::default();
        for (event, expected) in events {
            state = state.transition(event);
            assert_eq!(state, expected, "after {event:?}");
        }
    }
}
