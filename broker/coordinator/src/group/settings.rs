//! The settings of the protocols with server-side assignment, as they apply to one group.

use crate::journal::Millis;

/// A group's effective settings beyond [`GroupConfig`](super::GroupConfig). The defaults are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProtocolSettings {
    /// `consumer.assignment.interval.ms`
    pub consumer_assignment_interval_ms: Millis,
    /// `share.assignment.interval.ms`
    pub share_assignment_interval_ms: Millis,
    /// Whether the cluster has a broker of the first release. It reads consumer group members only in its own
    /// encoding, which differs from Kafka's.
    pub has_first_release_brokers: bool,
}

impl Default for ProtocolSettings {
    fn default() -> Self {
        Self {
            consumer_assignment_interval_ms: 1_000,
            share_assignment_interval_ms: 1_000,
            has_first_release_brokers: false,
        }
    }
}

/// Whether the assignment interval has passed since the last assignment (KIP-1263). That may have been made
/// by a coordinator whose clock is ahead, which must not delay this one.
pub(super) fn may_assign(assigned_at: Millis, interval_ms: Millis, now: Millis) -> bool {
    assigned_at == 0 || !(assigned_at..assigned_at.saturating_add(interval_ms)).contains(&now)
}
