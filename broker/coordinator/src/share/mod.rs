//! Share groups (KIP-932): the records of a partition, dealt out to members one by one.
//!
//! Three parts work together. The group's coordinator knows the members ([`crate::group`]). The leader of a
//! partition deals out its records ([`Deliveries`]). What has become of them is kept in `__share_group_state`
//! ([`ShareStates`]), so that the next leader continues from there.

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

use wire::records::share_state::SharePartitionKey;

/// A share partition's key for [`partition_of`](crate::partition_of) in `__share_group_state`, and for
/// FindCoordinator.
#[must_use]
pub fn coordinator_key(key: &SharePartitionKey) -> String {
    format!("{}:{}:{}", key.group_id, key.topic_id, key.partition)
}

#[deprecated(note = "renamed to `AcknowledgeType`")]
pub use self::AcknowledgeType as Verdict;
