//! The broker keys for group protocols and the limits of group configs.

use super::key::Kind::{Between, Boolean, Int, List, OneOf, Text};
use super::table::keys;

/// The only topology description plugin that Kafka ships. Its behaviour is built in here.
const IN_MEMORY_DESCRIPTIONS: &str = "org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin";

keys! {
    /// The typed values of the keys for group protocols and the limits of group configs.
    GroupsConfig,
    /// The definitions of the broker keys for groups.
    GROUPS,
    []
    /// Time for which an offset commit or a transaction's write waits for its replicas.
    offsets_commit_timeout_ms: i32 = "offsets.commit.timeout.ms", Int(1), Some("5000"), ReadOnly;
    /// Server-side assignors that consumer groups may use, of uniform and range. The first is the default.
    consumer_assignors: Vec<String> = "group.consumer.assignors", List, Some("uniform,range"), ReadOnly;
    /// Conversions of a group that has members: upgrade from the classic to the consumer protocol, downgrade,
    /// bidirectional or disabled.
    consumer_migration_policy: String = "group.consumer.migration.policy", Text, Some("bidirectional"), ReadOnly;
    /// Minimum time between two assignments of a consumer group.
    consumer_assignment_interval_ms: i32 = "group.consumer.assignment.interval.ms", Int(0), Some("1000"), ClusterWide;
    /// Lowest consumer.assignment.interval.ms that a group can set.
    consumer_min_assignment_interval_ms: i32 = "group.consumer.min.assignment.interval.ms", Int(0), Some("0"), ReadOnly;
    /// Highest consumer.assignment.interval.ms that a group can set.
    consumer_max_assignment_interval_ms: i32 = "group.consumer.max.assignment.interval.ms", Int(0), Some("15000"), ReadOnly;
    /// Lowest consumer.heartbeat.interval.ms that a group can set.
    consumer_min_heartbeat_interval_ms: i32 = "group.consumer.min.heartbeat.interval.ms", Int(1), Some("5000"), ReadOnly;
    /// Highest consumer.heartbeat.interval.ms that a group can set.
    consumer_max_heartbeat_interval_ms: i32 = "group.consumer.max.heartbeat.interval.ms", Int(1), Some("15000"), ReadOnly;
    /// Lowest consumer.session.timeout.ms that a group can set.
    consumer_min_session_timeout_ms: i32 = "group.consumer.min.session.timeout.ms", Int(1), Some("45000"), ReadOnly;
    /// Highest consumer.session.timeout.ms that a group can set.
    consumer_max_session_timeout_ms: i32 = "group.consumer.max.session.timeout.ms", Int(1), Some("60000"), ReadOnly;
    /// Minimum time between two assignments of a share group.
    share_assignment_interval_ms: i32 = "group.share.assignment.interval.ms", Int(0), Some("1000"), ClusterWide;
    /// Lowest share.assignment.interval.ms that a group can set.
    share_min_assignment_interval_ms: i32 = "group.share.min.assignment.interval.ms", Int(0), Some("0"), ReadOnly;
    /// Highest share.assignment.interval.ms that a group can set.
    share_max_assignment_interval_ms: i32 = "group.share.max.assignment.interval.ms", Int(0), Some("15000"), ReadOnly;
    /// Lowest share.heartbeat.interval.ms that a group can set.
    share_min_heartbeat_interval_ms: i32 = "group.share.min.heartbeat.interval.ms", Int(1), Some("5000"), ReadOnly;
    /// Highest share.heartbeat.interval.ms that a group can set.
    share_max_heartbeat_interval_ms: i32 = "group.share.max.heartbeat.interval.ms", Int(1), Some("15000"), ReadOnly;
    /// Lowest share.session.timeout.ms that a group can set.
    share_min_session_timeout_ms: i32 = "group.share.min.session.timeout.ms", Int(1), Some("45000"), ReadOnly;
    /// Highest share.session.timeout.ms that a group can set.
    share_max_session_timeout_ms: i32 = "group.share.max.session.timeout.ms", Int(1), Some("60000"), ReadOnly;
    /// Lowest share.delivery.count.limit that a group can set.
    share_min_delivery_count_limit: i32 = "group.share.min.delivery.count.limit", Between(2, 5), Some("2"), ReadOnly;
    /// Highest share.delivery.count.limit that a group can set.
    share_max_delivery_count_limit: i32 = "group.share.max.delivery.count.limit", Between(5, 25), Some("10"), ReadOnly;
    /// Lowest share.partition.max.record.locks that a group can set.
    share_min_partition_max_record_locks: i32 = "group.share.min.partition.max.record.locks", Between(100, 2000), Some("100"), ReadOnly;
    /// Highest share.partition.max.record.locks that a group can set.
    share_max_partition_max_record_locks: i32 = "group.share.max.partition.max.record.locks", Between(2000, 10_000), Some("4000"), ReadOnly;
    /// Lowest share.record.lock.duration.ms that a group can set.
    share_min_record_lock_duration_ms: i32 = "group.share.min.record.lock.duration.ms", Between(1000, 30_000), Some("15000"), ReadOnly;
    /// Highest share.record.lock.duration.ms that a group can set.
    share_max_record_lock_duration_ms: i32 = "group.share.max.record.lock.duration.ms", Between(30_000, 3_600_000), Some("3600000"), ReadOnly;
    /// Minimum time between two assignments of a streams group.
    streams_assignment_interval_ms: i32 = "group.streams.assignment.interval.ms", Int(0), Some("1000"), ClusterWide;
    /// Lowest streams.assignment.interval.ms that a group can set.
    streams_min_assignment_interval_ms: i32 = "group.streams.min.assignment.interval.ms", Int(0), Some("0"), ReadOnly;
    /// Highest streams.assignment.interval.ms that a group can set.
    streams_max_assignment_interval_ms: i32 = "group.streams.max.assignment.interval.ms", Int(0), Some("15000"), ReadOnly;
    /// Lowest streams.heartbeat.interval.ms that a group can set.
    streams_min_heartbeat_interval_ms: i32 = "group.streams.min.heartbeat.interval.ms", Int(1), Some("5000"), ReadOnly;
    /// Highest streams.heartbeat.interval.ms that a group can set.
    streams_max_heartbeat_interval_ms: i32 = "group.streams.max.heartbeat.interval.ms", Int(1), Some("15000"), ReadOnly;
    /// Lowest streams.session.timeout.ms that a group can set.
    streams_min_session_timeout_ms: i32 = "group.streams.min.session.timeout.ms", Int(1), Some("45000"), ReadOnly;
    /// Highest streams.session.timeout.ms that a group can set.
    streams_max_session_timeout_ms: i32 = "group.streams.max.session.timeout.ms", Int(1), Some("60000"), ReadOnly;
    /// Whether a share group's dead-letter queue is created when it is first needed.
    dead_letter_auto_create: bool = "errors.deadletterqueue.auto.create.topics.enable", Boolean, Some("false"), ClusterWide;
    /// Prefix that the names of dead-letter queues must have; empty allows any name.
    dead_letter_topic_prefix: String = "errors.deadletterqueue.topic.name.prefix", Text, Some("dlq."), ClusterWide;
    /// Session timeout in streams groups.
    streams_session_timeout_ms: i32 = "group.streams.session.timeout.ms", Int(1), Some("45000"), ReadOnly;
    /// Heartbeat interval in streams groups.
    streams_heartbeat_interval_ms: i32 = "group.streams.heartbeat.interval.ms", Int(1), Some("5000"), ReadOnly;
    /// Maximum number of members of a streams group.
    streams_max_size: i32 = "group.streams.max.size", Int(1), Some("2147483647"), ReadOnly;
    /// Standby tasks for each stateful task of a streams group.
    streams_num_standby_replicas: i32 = "group.streams.num.standby.replicas", Int(0), Some("0"), ReadOnly;
    /// Highest streams.num.standby.replicas that a group can set.
    streams_max_standby_replicas: i32 = "group.streams.max.standby.replicas", Int(0), Some("2"), ReadOnly;
    /// Delay of the first assignment of an empty streams group, so that more members can join.
    streams_initial_rebalance_delay_ms: i32 = "group.streams.initial.rebalance.delay.ms", Int(0), Some("3000"), ReadOnly;
    /// Client tags that members of streams groups are expected to have.
    streams_rack_aware_assignment_tags: Vec<String> = "group.streams.rack.aware.assignment.tags", List, Some(""), ReadOnly;
    /// Set to Kafka's in-memory plugin to keep the topology descriptions of streams groups.
    streams_topology_description_plugin_class: Option<String> = "group.streams.topology.description.plugin.class", OneOf(&[IN_MEMORY_DESCRIPTIONS]), None, ReadOnly;
}

/// Returns the short name of a built-in assignor, given either its short name or its Java class name.
/// `group.consumer.assignors` accepts both forms.
pub(crate) fn assignor_name(given: &str) -> Option<&'static str> {
    match given {
        "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => Some("uniform"),
        "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Some("range"),
        _ => None,
    }
}
