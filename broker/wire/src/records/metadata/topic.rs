//! Topics and the state of their partitions.

use crate::ids::{BrokerId, DirectoryId, LeaderEpoch, TopicId, TopicName};
use crate::records::schema::schema;

schema! {
    /// A topic has been created; its partitions follow.
    pub struct TopicRecord(versions 0..=0, flexible 0..) {
        /// Its name.
        name: TopicName [0..],
        /// Its identity.
        topic_id: TopicId [0..],
    }

    /// A topic has been deleted, with all its partitions.
    pub struct RemoveTopicRecord(versions 0..=0, flexible 0..) {
        /// Which topic.
        topic_id: TopicId [0..],
    }

    /// The whole state of one partition.
    pub struct PartitionRecord(versions 0..=2, flexible 0..) {
        /// Its index in the topic.
        partition_id: i32 [0..] = -1,
        /// Its topic.
        topic_id: TopicId [0..],
        /// The brokers that keep it, the preferred leader first.
        replicas: Vec<BrokerId> [0..],
        /// Those that have every acknowledged record.
        isr: Vec<BrokerId> [0..],
        /// Those that leave at the end of a reassignment.
        removing_replicas: Vec<BrokerId> [0..],
        /// Those that a reassignment brings in.
        adding_replicas: Vec<BrokerId> [0..],
        /// The leader, or -1.
        leader: BrokerId [0..] = BrokerId(-1),
        /// 1 after an unclean election, until the leader has recovered.
        leader_recovery_state: i8 [0.., tag 0],
        /// Grows with each new leader.
        leader_epoch: LeaderEpoch [0..] = LeaderEpoch(-1),
        /// Grows with each change of the partition.
        partition_epoch: i32 [0..] = -1,
        /// The log directory of each replica, in the order of `replicas` (KIP-858).
        directories: Vec<DirectoryId> [1..],
        /// Out of sync, yet with every record below the high watermark (KIP-966).
        eligible_leader_replicas: Option<Vec<BrokerId>> [2.., tag 1],
        /// The last known eligible leader replicas (KIP-966).
        last_known_elr: Option<Vec<BrokerId>> [2.., tag 2],
    }

    /// Part of a partition's state has changed; what is null is as before.
    pub struct PartitionChangeRecord(versions 0..=2, flexible 0..) {
        /// Its index in the topic.
        partition_id: i32 [0..] = -1,
        /// Its topic.
        topic_id: TopicId [0..],
        /// The replicas in sync.
        isr: Option<Vec<BrokerId>> [0.., tag 0],
        /// The new leader, -1 for none, -2 when as before.
        leader: BrokerId [0.., tag 1] = PartitionChangeRecord::SAME_LEADER,
        /// The brokers that keep it.
        replicas: Option<Vec<BrokerId>> [0.., tag 2],
        /// Those that leave at the end of a reassignment.
        removing_replicas: Option<Vec<BrokerId>> [0.., tag 3],
        /// Those that a reassignment brings in.
        adding_replicas: Option<Vec<BrokerId>> [0.., tag 4],
        /// As in [`PartitionRecord`]; -1 when as before.
        leader_recovery_state: i8 [0.., tag 5] = -1,
        /// Out of sync, yet with every record below the high watermark.
        eligible_leader_replicas: Option<Vec<BrokerId>> [2.., tag 6],
        /// The last known eligible leader replicas.
        last_known_elr: Option<Vec<BrokerId>> [2.., tag 7],
        /// The log directory of each replica.
        directories: Option<Vec<DirectoryId>> [1.., tag 8],
    }

    /// The eligible leader replicas of a topic are void: `min.insync.replicas` has changed (KIP-966).
    pub struct ClearElrRecord(versions 0..=0, flexible 0..) {
        /// Which topic; every one when empty.
        topic_name: TopicName [0..],
    }
}

impl PartitionChangeRecord {
    /// `leader` of a change that leaves the leader as it is.
    pub const SAME_LEADER: BrokerId = BrokerId(-2);
}
