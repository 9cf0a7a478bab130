//! Tells when a directory is short of space because its followers copy what they missed while it was saturated.

use std::time::Instant;

use storage::{DirectoryStatus, State};
use wire::ids::DirectoryId;

use super::Pressure;
use super::relief::RELIEF_MAX;
use crate::lifecycle::placed::healthy_in_sync;

impl Pressure {
    /// See [`CatchUp::observe`].
    pub(super) fn observe_catch_up(&self, id: DirectoryId, status: &DirectoryStatus) -> bool {
        let is_behind = || {
            let image = self.image();
            self.logs.partitions().into_iter().filter(|log| log.directory() == id).any(|log| {
                let partition = image.partition(log.topic_id(), log.topic_partition().partition);
                partition.is_some_and(|it| it.leader.is_some() && !it.isr.contains(&self.node_id))
            })
        };
        let now = Instant::now();
        let has_backlog = self.catch_ups.lock().entry(id).or_default().observe(status, is_behind, now);
        if has_backlog {
            self.reliefs.lock().observe_backlog(id, now);
        }
        has_backlog
    }

    /// Whether a partition lacks `min.insync.replicas` without this directory. Internal topics do not count, because a
    /// saturated directory still takes their records. Nor does a partition that waits for another replica to lead it.
    pub(super) fn is_needed_for_writes(&self, id: DirectoryId) -> bool {
        let image = self.image();
        self.logs.partitions().into_iter().filter(|log| log.directory() == id).any(|log| {
            let name = log.topic_partition();
            let Some(partition) = image.partition(log.topic_id(), name.partition) else { return false };
            let (_, min_isr) = self.replicas.topic_config(name.topic.as_str(), &image);
            let candidates = [&partition.isr, &partition.eligible, &partition.last_eligible];
            let may_have_leader =
                partition.leader.is_some() || candidates.iter().any(|ids| ids.contains(&self.node_id));
            !name.topic.is_internal()
                && may_have_leader
                && healthy_in_sync(&image, partition, self.node_id) < min_isr.min(partition.replicas.len())
        })
    }
}

/// Follows a directory from its saturation until its followers are in sync again.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// How often the directory had come back online when it was last seen saturated, and when that was. `None` once
    /// its followers are in sync, or after [`RELIEF_MAX`].
    saturated: Option<(u64, Instant)>,
    refilled_at: Option<Instant>,
}

impl CatchUp {
    /// Returns whether the directory came back online and a follower has been behind ever since, even if it is
    /// saturated again. That holds for [`RELIEF_MAX`] in either state.
    fn observe(&mut self, status: &DirectoryStatus, is_behind: impl FnOnce() -> bool, now: Instant) -> bool {
        let is_recent = |at: Instant| now.duration_since(at) < RELIEF_MAX;
        if status.state == State::Saturated {
            if self.saturated.is_some_and(|(returns, _)| status.relieved_count > returns) {
                self.refilled_at = Some(now);
            }
            self.saturated = Some((status.relieved_count, now));
            return self.refilled_at.is_some_and(is_recent);
        }
        if self.saturated.is_some_and(|(_, at)| !is_recent(at) || !is_behind()) {
            *self = Self::default();
        }
        self.saturated.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pressure::relief::tests::status;

    #[test]
    fn a_catch_up_lasts_from_the_return_until_no_follower_is_behind() {
        let start = Instant::now();
        let mut catch_up = CatchUp::default();
        let mut observe = |state, relieved_count, is_behind, hours| {
            let status = DirectoryStatus { relieved_count, ..status(state, 0, 0) };
            catch_up.observe(&status, || is_behind, start + hours * RELIEF_MAX)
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
