//! The per-group settings of the consumer, share and streams protocols.

use crate::journal::Millis;

/// A group's effective protocol settings, such as its assignment intervals and migration policy. The remaining group
/// settings are in [`GroupConfig`](super::GroupConfig). The defaults are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProtocolSettings {
    /// `consumer.assignment.interval.ms`
    pub consumer_assignment_interval_ms: Millis,
    /// `group.consumer.assignors`, by their short names. The first is the default.
    pub consumer_assignors: Vec<&'static str>,
    /// `group.consumer.migration.policy`
    pub migration_policy: MigrationPolicy,
    /// `share.assignment.interval.ms`
    pub share_assignment_interval_ms: Millis,
    /// The settings of a streams group.
    pub streams: StreamsSettings,
    /// Whether any broker runs Plimsoll's first release. That release reads consumer group member records only in
    /// its own encoding, which differs from Kafka's.
    pub has_first_release_brokers: bool,
}

impl Default for ProtocolSettings {
    fn default() -> Self {
        Self {
            consumer_assignment_interval_ms: 1_000,
            consumer_assignors: vec!["uniform", "range"],
            migration_policy: MigrationPolicy::Bidirectional,
            share_assignment_interval_ms: 1_000,
            streams: StreamsSettings::default(),
            has_first_release_brokers: false,
        }
    }
}

/// The directions in which a non-empty group may be converted between the classic and consumer protocols.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// From classic to consumer, and back.
    Bidirectional,
    /// From classic to consumer.
    Upgrade,
    /// From consumer to classic.
    Downgrade,
    /// No conversion is allowed, and classic members cannot join a consumer group.
    Disabled,
}

impl MigrationPolicy {
    pub(super) const fn allows_upgrade(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Upgrade)
    }

    pub(super) const fn allows_downgrade(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Downgrade)
    }
}

/// A streams group's effective settings. The defaults are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamsSettings {
    /// `streams.session.timeout.ms`
    pub session_timeout_ms: Millis,
    /// `streams.heartbeat.interval.ms`
    pub heartbeat_interval_ms: i32,
    /// `streams.initial.rebalance.delay.ms`
    pub initial_rebalance_delay_ms: Millis,
    /// `streams.assignment.interval.ms`
    pub assignment_interval_ms: Millis,
    /// `streams.num.standby.replicas`
    pub standby_replicas: usize,
    /// `streams.rack.aware.assignment.tags`
    pub rack_aware_tags: Vec<String>,
    /// `streams.task.offset.interval.ms`
    pub task_offset_interval_ms: i32,
    /// `streams.acceptable.recovery.lag`
    pub acceptable_recovery_lag: i64,
    /// `group.streams.max.size`
    pub group_size_max: usize,
    /// Whether `group.streams.topology.description.plugin.class` is set.
    pub stores_topology_descriptions: bool,
}

impl Default for StreamsSettings {
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            initial_rebalance_delay_ms: 3_000,
            assignment_interval_ms: 1_000,
            standby_replicas: 0,
            rack_aware_tags: Vec::new(),
            task_offset_interval_ms: 60_000,
            acceptable_recovery_lag: 10_000,
            group_size_max: i32::MAX as usize,
            stores_topology_descriptions: false,
        }
    }
}

/// Whether the assignment interval has passed since the last assignment (KIP-1263). Also returns `true` if
/// `assigned_at` is in the future, which happens when the previous coordinator's clock was ahead.
pub(super) fn may_assign(assigned_at: Millis, interval_ms: Millis, now: Millis) -> bool {
    assigned_at == 0 || !(assigned_at..assigned_at.saturating_add(interval_ms)).contains(&now)
}
