//! Topics and the state of their partitions.

use crate::ids::{BrokerId, DirectoryId, LeaderEpoch, TopicId, TopicName};
use crate::records::schema::schema;

schema! {
    /// Creates a topic. It is followed by a [`PartitionRecord`] for each of the topic's partitions.
    pub struct TopicRecord(versions 0..=0, flexible 0..) {
        /// The topic name.
        name: TopicName [0..],
        /// The topic id.
        topic_id: TopicId [0..],
    }

    /// A topic has been deleted, with all its partitions.
    pub struct RemoveTopicRecord(versions 0..=0, flexible 0..) {
        /// The topic id.
        topic_id: TopicId [0..],
    }

    /// The whole state of one partition.
    pub struct PartitionRecord(versions 0..=2, flexible 0..) {
        /// The partition index.
        partition_id: i32 [0..] = -1,
        /// The topic id.
        topic_id: TopicId [0..],
        /// The assigned replicas, the preferred leader first.
        replicas: Vec<BrokerId> [0..],
        /// The in-sync replicas.
        isr: Vec<BrokerId> [0..],
        /// The replicas that a reassignment is removing.
        removing_replicas: Vec<BrokerId> [0..],
        /// The replicas that a reassignment is adding.
        adding_replicas: Vec<BrokerId> [0..],
        /// The leader, or -1.
        leader: BrokerId [0..] = BrokerId(-1),
        /// 1 after an unclean election, until the leader has recovered.
        leader_recovery_state: i8 [0.., tag 0],
        /// The leader epoch, incremented when the leader changes.
        leader_epoch: LeaderEpoch [0..] = LeaderEpoch(-1),
        /// The partition epoch, incremented on every change to the partition.
        partition_epoch: i32 [0..] = -1,
        /// The log directory of each replica, in the order of `replicas` (KIP-858).
        directories: Vec<DirectoryId> [1..],
        /// The ELR: replicas outside the ISR that have every record below the high watermark (KIP-966).
        eligible_leader_replicas: Option<Vec<BrokerId>> [2.., tag 1],
        /// The last known eligible leader replicas (KIP-966).
        last_known_elr: Option<Vec<BrokerId>> [2.., tag 2],
    }

    /// Changes part of a partition's state. Null fields are unchanged.
    pub struct PartitionChangeRecord(versions 0..=2, flexible 0..) {
        /// The partition index.
        partition_id: i32 [0..] = -1,
        /// The topic id.
        topic_id: TopicId [0..],
        /// The replicas in sync.
        isr: Option<Vec<BrokerId>> [0.., tag 0],
        /// The new leader, -1 for none, -2 if unchanged.
        leader: BrokerId [0.., tag 1] = PartitionChangeRecord::SAME_LEADER,
        /// The assigned replicas, the preferred leader first.
        replicas: Option<Vec<BrokerId>> [0.., tag 2],
        /// The replicas that a reassignment is removing.
        removing_replicas: Option<Vec<BrokerId>> [0.., tag 3],
        /// The replicas that a reassignment is adding.
        adding_replicas: Option<Vec<BrokerId>> [0.., tag 4],
        /// The new leader recovery state, with the same values as in [`PartitionRecord`]; -1 if unchanged.
        leader_recovery_state: i8 [0.., tag 5] = -1,
        /// The ELR: replicas outside the ISR that have every record below the high watermark (KIP-966).
        eligible_leader_replicas: Option<Vec<BrokerId>> [2.., tag 6],
        /// The last known eligible leader replicas.
        last_known_elr: Option<Vec<BrokerId>> [2.., tag 7],
        /// The log directory of each replica.
        directories: Option<Vec<DirectoryId>> [1.., tag 8],
    }

    /// Clears a topic's eligible leader replicas, after `min.insync.replicas` has changed (KIP-966).
    pub struct ClearElrRecord(versions 0..=0, flexible 0..) {
        /// The topic name; empty for all topics.
        topic_name: TopicName [0..],
    }
}

impl PartitionChangeRecord {
    /// The value of `leader` that means the leader is unchanged.
    pub const SAME_LEADER: BrokerId = BrokerId(-2);
}
