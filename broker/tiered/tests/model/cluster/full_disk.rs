//! Simulates full disks, and the other writers that compete with the partition for space.

use bytes::Bytes;
use storage::simulation::{Environment as _, Task};
use storage::{LogConfig, Origin, PartitionLog, Placement, State};
use wire::batch::BatchBuilder;
use wire::ids::{DirectoryId, LeaderEpoch, Offset, TopicId, TopicIdPartition, TopicPartition};

use super::Cluster;
use super::node::Replica;
use crate::model::failure::{Checked, require};
use crate::model::machine::ready;
use crate::model::sequence::AMPLE_BALLAST_BYTES;

const OFFSETS_TOPIC: &str = "__consumer_offsets";

impl Cluster<'_> {
    /// Simulates another program using up the free space of the disk that holds the log.
    pub(super) fn fill_disk(&mut self, node: usize, free_bytes: Option<u64>) -> bool {
        let Some(replica) = self.replica(node) else { return false };
        let is_online = replica.manager.directories().iter().all(|it| it.state == State::Online);
        let mut disks = self.machine.disks(node);
        if disks.is_limited() || !is_online {
            return false;
        }
        let filesystem = if self.setup.shares_disk { disks.root().to_owned() } else { replica.directory() };
        disks.fill(filesystem, free_bytes);
        self.nodes[node].has_spent_reserve = false;
        true
    }

    pub(super) fn free_disk(&mut self, node: usize) -> bool {
        let was_full = self.machine.disks(node).free();
        if let Some(replica) = self.replica(node) {
            replica.manager.run_task(Task::Maintenance);
        }
        was_full
    }

    /// Whether coordinator writes have reserved space on a full disk: the log directory is saturated, and the ballast
    /// file that it deleted to free space was large enough for them.
    pub(super) fn has_reserve(&self, node: usize, replica: &Replica) -> bool {
        let has_ballast = self.setup.ballast_bytes == AMPLE_BALLAST_BYTES;
        has_ballast && replica.log.is_saturated() && !self.machine.disks(node).has_died()
    }

    pub(super) fn require_reserve(&self, node: usize, holds: bool, write: &str) -> Checked {
        require!(holds, ReserveUnavailable, "node {node} refuses {write}");
        Ok(())
    }

    pub(super) fn commit_offsets(&mut self, node: usize) -> Checked<bool> {
        let Some(replica) = self.replica(node) else { return Ok(false) };
        let Some(log) = other_log(&replica, OFFSETS_TOPIC, replica.log.directory()) else { return Ok(false) };
        let commit = |size_bytes| {
            ready(log.append_leader(self.filler(size_bytes), LeaderEpoch(0), Origin::Coordinator)).is_ok()
        };
        let must_fit = self.has_reserve(node, &replica)
            && log.directory() == replica.log.directory()
            && !self.nodes[node].has_spent_reserve;
        let is_committed = commit(8);
        let is_explained = is_committed || !must_fit || self.machine.disks(node).has_died();
        self.require_reserve(node, is_explained, "an offset commit")?;

        if is_committed && log.is_saturated() {
            for size_bytes in [128 << 10, 16 << 10, 2 << 10, 256, 8] {
                while commit(size_bytes) {}
            }
            self.nodes[node].has_spent_reserve = true;
        }
        Ok(is_committed)
    }

    pub(super) fn produce_to_neighbor(&mut self, node: usize, kib: usize) -> bool {
        let Some(replica) = self.replica(node).filter(|_| self.machine.disks(node).is_limited()) else {
            return false;
        };
        let log = replica.other_directory().and_then(|directory| other_log(&replica, "neighbor", directory));
        let append = |log| {
            ready(PartitionLog::append_leader(log, self.filler(kib << 10), LeaderEpoch(0), Origin::Client))
        };
        log.as_ref().is_some_and(|log| append(log).is_ok())
    }

    /// A batch whose content does not matter.
    fn filler(&self, value_bytes: usize) -> Bytes {
        let mut builder = BatchBuilder::new(Offset(0));
        builder.append(self.machine.now_ms(), None, Some(&vec![0; value_bytes]));
        builder.build()
    }
}

/// Returns the node's log of `topic`, creating it in `directory` if it does not exist.
fn other_log(replica: &Replica, topic: &str, directory: DirectoryId) -> Option<PartitionLog> {
    let id = TopicIdPartition { topic_id: TopicId::random(), topic_partition: TopicPartition::new(topic, 0) };
    let config = LogConfig {
        retention_ms: None,
        segment_ms: i64::MAX,
        max_message_bytes: 2 << 20,
        ..LogConfig::default()
    };
    ready(replica.manager.create(&id, Placement::Directory(directory), config)).ok()
}
