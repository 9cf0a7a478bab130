//! Tells systemd when a node has started, and what it does or waits for.
//!
//! `systemctl start` returns at `READY=1`. A rolling restart must not go on before the node has rejoined its cluster,
//! but the first node of a cluster cannot join until the operator has started the next. So a node that has done its
//! own part waits for a working quorum, and not for a missing one.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use sd_notify::NotifyState;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::node::{Progress, Stage};

/// How often the node's stage is checked.
const INTERVAL: Duration = Duration::from_millis(250);
/// How long a start waits for a quorum without a leader. It outlasts an election with the default timeouts.
const NO_LEADER_MAX: Duration = Duration::from_secs(5);
/// How long a start waits for other nodes in all, for example for a controller that refuses the broker.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// Reports a node's progress until the node ends. Does nothing if systemd did not start the process.
pub(super) struct Reporter {
    /// Locked while the progress is reported, so that none is reported after the stop.
    is_stopping: Arc<Mutex<bool>>,
}

impl Reporter {
    pub(super) fn start(progress: watch::Receiver<Progress>) -> Self {
        let is_stopping = Arc::default();
        if std::env::var_os("NOTIFY_SOCKET").is_some() {
            tokio::spawn(report(progress, Arc::clone(&is_stopping)));
        }
        Self { is_stopping }
    }

    /// Reports that the node stops, and what it does until it exits.
    pub(super) fn stopping(&self, status: &str) {
        *self.is_stopping.lock() = true;
        notify(&[NotifyState::Stopping, NotifyState::Status(status)]);
    }
}

async fn report(mut progress: watch::Receiver<Progress>, is_stopping: Arc<Mutex<bool>>) {
    let (mut start, mut status) = (Start::Loading, String::new());
    loop {
        let current = progress.borrow_and_update().clone();
        let stage = current();
        let next = start.after(&stage, Instant::now());
        // A line break would end the message's field.
        let text = stage.text().replace('\n', " ");
        {
            let is_stopping = is_stopping.lock();
            if *is_stopping {
                return;
            }
            if text != status {
                notify(&[NotifyState::Status(&text)]);
            }
            if next == Start::Complete && start != Start::Complete {
                notify(&[NotifyState::Ready]);
            }
        }
        (start, status) = (next, text);
        if let Ok(Err(_closed)) = tokio::time::timeout(INTERVAL, progress.changed()).await {
            return;
        }
    }
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}

/// The state of `systemctl start`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    Loading,
    /// `leader_seen_at` is `since` if there has been no leader.
    Waiting {
        since: Instant,
        leader_seen_at: Instant,
    },
    Complete,
}

impl Start {
    fn after(self, stage: &Stage, now: Instant) -> Self {
        let (since, leader_seen_at) = match (self, stage) {
            (Self::Complete, _) | (_, Stage::Running(_)) => return Self::Complete,
            (_, Stage::Loading(_)) => return Self::Loading,
            (Self::Loading, _) => (now, now),
            (Self::Waiting { since, .. }, Stage::Joining(_)) => (since, now),
            (Self::Waiting { since, leader_seen_at }, Stage::NoLeader(_)) => (since, leader_seen_at),
        };
        if now - leader_seen_at >= NO_LEADER_MAX || now - since >= WAIT_MAX {
            Self::Complete
        } else {
            Self::Waiting { since, leader_seen_at }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type StageOf = fn(String) -> Stage;

    /// The second at which the start completes, if the node spends these seconds in these stages.
    fn completed_at(stages: &[(StageOf, usize)]) -> Option<u64> {
        let (began_at, mut start) = (Instant::now(), Start::Loading);
        let each_second = stages.iter().flat_map(|(stage, seconds)| vec![stage(String::new()); *seconds]);
        (0..).zip(each_second).find_map(|(second, stage)| {
            start = start.after(&stage, began_at + Duration::from_secs(second));
            (start == Start::Complete).then_some(second)
        })
    }

    #[test]
    fn a_start_waits_for_its_own_work_and_for_a_working_quorum_but_not_for_a_missing_one() {
        use Stage::{Joining, Loading, NoLeader, Running};
        assert_eq!(completed_at(&[(Loading, 10_000)]), None);
        assert_eq!(completed_at(&[(Loading, 1000), (NoLeader, 1000)]), Some(1005));
        assert_eq!(completed_at(&[(NoLeader, 3), (Joining, 60), (NoLeader, 3), (Running, 1)]), Some(66));
        assert_eq!(completed_at(&[(Loading, 1000), (Joining, 1000)]), Some(1120));
    }
}
