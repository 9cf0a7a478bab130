//! Decides the next step of an automatic replica move.

/// The progress of copying a replica to its target directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    NotBegun,
    Running,
    Arrived,
    /// The copy failed, or an operator cancelled it.
    Ended,
}

/// The inputs for deciding the next step of a replica move.
#[derive(Clone, Copy, Debug)]
pub(super) struct Conditions {
    pub(super) progress: Progress,
    /// Whether `log.dir.pressure.move.scope` allows the move.
    pub(super) is_enabled: bool,
    /// Whether `plimsoll hold` has paused reassignments, or has paused the placement of new replicas on the target
    /// broker.
    pub(super) is_held: bool,
    /// Whether the target broker has reserved space for the move, or `None` if it did not respond.
    pub(super) is_reserved: Option<bool>,
    /// Whether the target has not confirmed a reservation for a long time.
    pub(super) is_overdue: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    Begin,
    Complete,
    /// Cancels the move. Holds the reason for cancelling.
    Cancel(&'static str),
}

impl Conditions {
    pub(super) const fn next_step(self) -> Step {
        match (self.progress, self.is_reserved) {
            (Progress::Arrived, _) => Step::Complete,
            (Progress::Ended, _) => Step::Cancel("the copy failed or was cancelled"),
            _ if !self.is_enabled => Step::Cancel("automatic moves were turned off"),
            (Progress::NotBegun, _) if self.is_held => Step::Cancel("moves are paused"),
            (Progress::NotBegun, Some(true)) => Step::Begin,
            (Progress::Running, Some(false)) => Step::Cancel("the target has no room for it any more"),
            _ if self.is_overdue => Step::Cancel("the target does not confirm its reservation"),
            _ => Step::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_runs_only_with_a_reservation() {
        let ready = Conditions {
            progress: Progress::NotBegun,
            is_enabled: true,
            is_held: false,
            is_reserved: Some(true),
            is_overdue: false,
        };
        let running = Conditions { progress: Progress::Running, ..ready };
        assert_eq!(ready.next_step(), Step::Begin);
        for waiting in [
            Conditions { is_reserved: Some(false), ..ready },
            Conditions { is_reserved: None, ..running },
            Conditions { is_held: true, ..running },
        ] {
            assert_eq!(waiting.next_step(), Step::Wait, "{waiting:?}");
        }
        for cancelled in [
            Conditions { is_held: true, ..ready },
            Conditions { is_reserved: Some(false), is_overdue: true, ..ready },
            Conditions { is_reserved: Some(false), ..running },
            Conditions { is_reserved: None, is_overdue: true, ..running },
            Conditions { is_enabled: false, ..running },
        ] {
            assert!(matches!(cancelled.next_step(), Step::Cancel(_)), "{cancelled:?}");
        }
        let arrived = Conditions { progress: Progress::Arrived, is_enabled: false, ..ready };
        assert_eq!(arrived.next_step(), Step::Complete);
    }
}
