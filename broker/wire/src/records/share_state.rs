//! The records of `__share_group_state`: each share group's progress in each partition (KIP-932).

use kafka_protocol::protocol::StrBytes;

use super::coordinator::coordinator_records;
use super::schema::schema;
use crate::ids::{LeaderEpoch, Offset, TopicId};

coordinator_records! {
    /// A record of `__share_group_state`: a full snapshot, or an update to the last one.
    pub enum ShareStateRecord {
        0 => Snapshot(SharePartitionKey, ShareSnapshotValue),
        1 => Update(SharePartitionKey, ShareUpdateValue),
    }
}

schema! {
    /// Identifies a share partition.
    #[derive(Eq, PartialOrd, Ord, Hash)]
    pub struct SharePartitionKey(versions 0..=0) {
        /// The group.
        group_id: StrBytes [0..],
        /// The topic.
        topic_id: TopicId [0..],
        /// The partition index.
        partition: i32 [0..],
    }

    /// The full state of a share partition.
    pub struct ShareSnapshotValue(versions 0..=0, flexible 0..) {
        /// Increases with each snapshot.
        snapshot_epoch: i32 [0..],
        /// Increases whenever the share partition is reinitialized.
        state_epoch: i32 [0..],
        /// The leader epoch of the partition leader that wrote this state.
        leader_epoch: LeaderEpoch [0..],
        /// The share-partition start offset.
        start_offset: Offset [0..],
        /// The number of completed deliveries from the start offset on.
        delivery_complete_count: i32 [0.., tag 0] = -1,
        /// When the state was created, in milliseconds since 1970.
        create_timestamp: i64 [0..],
        /// When this snapshot was written, in milliseconds since 1970.
        write_timestamp: i64 [0..],
        /// The record states from the start offset on.
        state_batches: Vec<StateBatch> [0..],
    }

    /// An update to the state.
    pub struct ShareUpdateValue(versions 0..=0, flexible 0..) {
        /// The epoch of the snapshot that this update applies to.
        snapshot_epoch: i32 [0..],
        /// The leader epoch of the partition leader that wrote this state.
        leader_epoch: LeaderEpoch [0..],
        /// The share-partition start offset; -1 if unchanged.
        start_offset: Offset [0..],
        /// The number of completed deliveries from the start offset on.
        delivery_complete_count: i32 [0.., tag 0] = -1,
        /// The changed record states.
        state_batches: Vec<StateBatch> [0..],
    }

    /// A range of offsets with the same delivery state and count.
    #[derive(Copy, Eq)]
    pub struct StateBatch {
        /// The first offset.
        first_offset: Offset [0..],
        /// The last offset, inclusive.
        last_offset: Offset [0..],
        /// 0 AVAILABLE, 2 ACKNOWLEDGED, 3 ARCHIVING, 4 ARCHIVED.
        delivery_state: i8 [0..],
        /// The delivery count.
        delivery_count: i16 [0..],
    }
}
