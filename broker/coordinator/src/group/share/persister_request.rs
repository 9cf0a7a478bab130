//! Requests from the group coordinator to the share coordinators (`__share_group_state`). The broker sends
//! them.

use kafka_protocol::protocol::StrBytes;
use wire::ids::{Offset, TopicId};

/// Something to be done for a share group, which waits for it.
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
    /// Its deliveries of these partitions are to be kept, from these offsets on; -1 leaves it to the
    /// partition's leader.
    Initialize {
        /// State from an earlier epoch is discarded.
        state_epoch: i32,
        /// The partitions.
        partitions: Vec<(TopicId, i32, Offset)>,
    },
    /// Its deliveries of these partitions are to be forgotten.
    Forget {
        /// The partitions.
        partitions: Vec<(TopicId, i32)>,
    },
}
