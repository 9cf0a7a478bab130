//! The topics in which coordinators keep their state.

/// The group coordinator's topic.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The transaction coordinator's topic.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// The share coordinator's topic.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// Whether a coordinator keeps its state in the topic.
pub(crate) fn is_internal(topic: &str) -> bool {
    [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC].contains(&topic)
}
