//! Requests from the group coordinator to the share coordinators (`__share_group_state`). The broker sends
//! them.

use kafka_protocol::protocol::StrBytes;
use wire::ids::{Offset, TopicId};

/// A share state operation that a group is waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PersisterRequest {
    /// The group.
    pub group_id: StrBytes,
    /// The operation.
    pub kind: PersisterOperation,
}

/// The operation of a persister request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PersisterOperation {
    /// InitializeShareGroupState. A start offset of -1 lets the partition's leader choose.
    Initialize {
        /// The new state epoch. The share coordinator discards any state from an earlier epoch.
        state_epoch: i32,
        /// Each topic id, partition and start offset.
        partitions: Vec<(TopicId, i32, Offset)>,
    },
    /// DeleteShareGroupState.
    Forget {
        /// The partitions.
        partitions: Vec<(TopicId, i32)>,
    },
}
