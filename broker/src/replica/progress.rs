//! A leader's state for one follower.

use std::time::Duration;

use tokio::time::Instant;
use wire::ids::{BrokerEpoch, BrokerId, Offset};

use super::statistics::FollowerLag;

/// A follower's replication progress.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    pub(super) replica: BrokerId,
    pub(super) broker_epoch: BrokerEpoch,
    pub(super) start: Offset,
    pub(super) end: Option<Offset>,
    pub(super) caught_up: Instant,
    /// The time of the follower's last fetch, and the leader's log end offset at that time.
    pub(super) last_fetch: Option<(Instant, Offset)>,
    /// Until when the high watermark waits for the follower to join the ISR.
    pub(super) awaited_until: Option<Instant>,
}

impl Progress {
    /// Records a fetch from offset `from`. Under steady load a follower never reaches the leader's current log end
    /// offset. So, as in Kafka, if it has reached the log end offset that the leader had at its previous fetch, it
    /// counts as caught up at the time of that fetch.
    pub(super) fn fetched(&mut self, from: Offset, leader_end: Offset, now: Instant) {
        if from >= leader_end {
            self.caught_up = now;
        } else if let Some((at, _)) = self.last_fetch.filter(|(_, end)| from >= *end) {
            self.caught_up = self.caught_up.max(at);
        }
        self.end = Some(from);
        self.last_fetch = Some((now, leader_end));
    }

    /// Whether a fetch from `from` has reached the leader's log end offset of the previous fetch, and comes within
    /// `interval` of that.
    pub(super) fn keeps_up(&self, from: Offset, now: Instant, interval: Duration) -> bool {
        self.last_fetch.is_some_and(|(at, end)| from >= end && now.saturating_duration_since(at) <= interval)
    }

    pub(super) fn lag(&self, leader_end: Offset, now: Instant) -> FollowerLag {
        let has_all = self.end == Some(leader_end);
        FollowerLag {
            replica: self.replica,
            offsets: self.end.map(|end| leader_end.0.saturating_sub(end.0).max(0)),
            time: if has_all { Duration::ZERO } else { now.saturating_duration_since(self.caught_up) },
        }
    }

    pub(super) fn is_late(&self, leader_end: Offset, now: Instant, lag_max: Duration) -> bool {
        self.end != Some(leader_end) && now.saturating_duration_since(self.caught_up) > lag_max
    }
}
