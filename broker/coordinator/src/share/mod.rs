//! Record delivery for share groups (KIP-932).
//!
//! The group coordinator manages the members ([`crate::group`]). A partition's leader hands out its records
//! ([`Deliveries`]). The share coordinator persists their state in `__share_group_state` ([`ShareStates`]),
//! so that the next leader can resume.

mod deliveries;
mod delivery;
mod ranges;
mod state;
mod states;

pub use deliveries::{
    AcknowledgeType, Acknowledgement, AcquireSize, Acquired, DeadLetters, Deliveries, DeliveryChange,
    DeliveryLimits,
};
pub use delivery::DeadLetterCause;
pub use state::ShareState;
pub use states::{ShareStates, StateWrite};

pub use crate::deprecated::share::*;

use wire::records::share_state::SharePartitionKey;

/// A share partition's key for [`partition_of`](crate::partition_of) in `__share_group_state`, and for
/// FindCoordinator.
#[must_use]
pub fn coordinator_key(key: &SharePartitionKey) -> String {
    format!("{}:{}:{}", key.group_id, key.topic_id, key.partition)
}
