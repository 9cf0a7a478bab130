//! Tells when a directory is short of space because its followers copy what they missed while it was saturated.

use std::time::Instant;

use storage::DirectoryStatus;
use wire::ids::DirectoryId;

use super::Pressure;
use super::relief::Relief;
use crate::lifecycle::placed::healthy_in_sync;

impl Pressure {
    pub(super) fn observe_relief(&self, id: DirectoryId, status: &DirectoryStatus) -> Relief {
        let is_behind = || {
            let image = self.image();
            self.logs.partitions().into_iter().filter(|log| log.directory() == id).any(|log| {
                let partition = image.partition(log.topic_id(), log.topic_partition().partition);
                partition.is_some_and(|it| it.leader.is_some() && !it.isr.contains(&self.node_id))
            })
        };
        self.reliefs.lock().entry(id).or_default().observe(status, is_behind, Instant::now())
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
