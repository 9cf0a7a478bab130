//! Tells when a directory is short of space because its followers copy what they missed while it was saturated.

use std::time::Instant;

use storage::DirectoryStatus;
use wire::ids::DirectoryId;

use super::Pressure;
use super::relief::{Followers, Relief};
use crate::lifecycle::placed::healthy_in_sync;

impl Pressure {
    pub(super) fn observe_relief(&self, id: DirectoryId, status: &DirectoryStatus) -> Relief {
        self.reliefs.lock().entry(id).or_default().observe(status, || self.followers(id), Instant::now())
    }

    fn followers(&self, id: DirectoryId) -> Followers {
        let image = self.image();
        let logs = self.logs.partitions().into_iter().filter(|log| log.directory() == id);
        let partitions =
            logs.filter_map(|log| image.partition(log.topic_id(), log.topic_partition().partition));
        let out_of_sync = partitions.filter(|partition| !partition.isr.contains(&self.node_id));
        let states = out_of_sync.map(|partition| match partition.leader {
            Some(_) => Followers::Behind,
            None if partition.replicas.len() == 1 => Followers::InSync,
            None => Followers::Leaderless,
        });
        states.max().unwrap_or(Followers::InSync)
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
