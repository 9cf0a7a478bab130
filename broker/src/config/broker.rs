//! The table of broker keys, from which the typed [`BrokerConfig`] is generated.

use storage::log::defaults;

use super::acls::{ACLS, AclsConfig};
use super::groups::{GROUPS, GroupsConfig};
use super::key::{Key, Kind, Update};
use super::pressure::{PRESSURE, PressureConfig};
use super::table::keys;
use super::tiering::{TIERING, TieringConfig};
use super::topic::GZIP_LEVELS;
use Kind::{Between, Boolean, Int, List, Long, OneOf, Ratio, SomeOf, Text};

const PROTOCOL_MAP: &str = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL";

pub(crate) const DEDUPE_BUFFER_SIZE: Key = Key {
    name: "log.cleaner.dedupe.buffer.size",
    kind: Long(i64::MIN),
    default: Some("134217728"),
    update: Update::ClusterWide,
    documentation: "Memory for the keys of all compactions together; at least 1 MiB, and at most an eighth of the memory budget.",
};

keys! {
    /// A broker's configuration, typed; each field is documented as the key that it is read from.
    BrokerConfig,
    /// Every key that has an effect on a broker or controller.
    BROKER + DEDUPE_BUFFER_SIZE,
    [
        /// Authorization.
        acls: AclsConfig = ACLS,
        /// Group protocols and the limits of group configs.
        groups: GroupsConfig = GROUPS,
        /// Behaviour of a directory that is filling.
        pressure: PressureConfig = PRESSURE,
        /// Tiered storage.
        tiering: TieringConfig = TIERING,
    ]

    /// Roles of this node: broker, controller, or both.
    process_roles: Vec<String> = "process.roles", SomeOf(&["broker", "controller"]), None, ReadOnly;
    /// Unique id of this node in its cluster.
    node_id: i32 = "node.id", Int(0), None, ReadOnly;
    /// Rack of this broker. Replicas are spread over racks.
    broker_rack: Option<String> = "broker.rack", Text, None, ReadOnly;

    /// Comma-separated listeners, as NAME://host:port. An empty host binds all addresses; port 0 picks a free
    /// port.
    listeners: Vec<String> = "listeners", List, Some("PLAINTEXT://:9092"), PerBroker;
    /// Addresses published to clients and brokers, if they differ from listeners.
    advertised_listeners: Option<Vec<String>> = "advertised.listeners", List, None, ReadOnly;
    /// Security protocol of each listener name.
    listener_security_protocol_map: Vec<String> = "listener.security.protocol.map", List, Some(PROTOCOL_MAP), PerBroker;
    /// Listener for connections between brokers.
    inter_broker_listener_name: Option<String> = "inter.broker.listener.name", Text, None, ReadOnly;
    /// Security protocol between brokers, which is also the listener's name unless inter.broker.listener.name
    /// is set.
    security_inter_broker_protocol: Option<String> = "security.inter.broker.protocol", Text, None, ReadOnly;
    /// Names of the controller listeners. Brokers connect to the first.
    controller_listener_names: Vec<String> = "controller.listener.names", List, None, ReadOnly;
    /// Comma-separated voters of a static quorum, as id@host:port.
    controller_quorum_voters: Vec<String> = "controller.quorum.voters", List, Some(""), ReadOnly;
    /// Comma-separated controllers from which the quorum is discovered, as host:port.
    controller_quorum_bootstrap_servers: Vec<String> = "controller.quorum.bootstrap.servers", List, Some(""), ReadOnly;
    /// Time without contact with the quorum leader before a voter starts an election.
    controller_quorum_election_timeout_ms: i32 = "controller.quorum.election.timeout.ms", Int(0), Some("1000"), ReadOnly;

    /// Comma-separated log directories.
    log_dirs: Option<Vec<String>> = "log.dirs", List, None, ReadOnly;
    /// Log directory, if log.dirs is not set.
    log_dir: Vec<String> = "log.dir", List, Some("/tmp/kafka-logs"), ReadOnly;
    /// Directory of a controller's metadata log. Defaults to the first of log.dirs.
    metadata_log_dir: Option<String> = "metadata.log.dir", Text, None, ReadOnly;
    /// Log directories that get no new replicas.
    cordoned_log_dirs: Vec<String> = "cordoned.log.dirs", List, Some(""), PerBroker;
    /// Paused automatic operations: any of placement, balancing, reassignment and return, or all. Each may
    /// have an end time, as in balancing@2030-01-31T18:00:00Z.
    movements_held: Vec<String> = "movements.held", List, Some(""), ClusterWide;
    /// Space reserved in each log directory and released when it fills. Unless it is set, it grows to 10 KiB
    /// per replica in the directory.
    log_dir_ballast_bytes: i64 = "log.dir.ballast.bytes", Long(0), Some("41943040"), ReadOnly;
    /// Action at start-up for a log directory that has no room for its ballast and was not saturated before.
    /// If it is not set, a directory that holds logs starts saturated.
    log_dir_ballast_startup_failure: String = "log.dir.ballast.startup.failure", OneOf(&["shutdown", "saturate"]), Some("shutdown"), ReadOnly;
    /// Milliseconds that a write or sync of little data may take. A directory whose writes or syncs keep taking longer is
    /// reported as slow.
    log_dir_slow_threshold_ms: i64 = "log.dir.slow.threshold.ms", Long(1), Some("250"), ReadOnly;
    /// Milliseconds that one disk operation may take before its directory counts as stalled and gives up
    /// leadership.
    log_dir_stall_timeout_ms: i64 = "log.dir.stall.timeout.ms", Long(1), Some("20000"), ReadOnly;
    /// Whether a saturated directory deletes old segments before it rolls a new one.
    log_roll_delete_first: bool = "log.roll.delete.first", Boolean, Some("true"), ReadOnly;
    /// Bytes per second that the scrubber reads in each log directory to find damage. 0 turns it off.
    log_scrub_bytes_per_second: i64 = "log.scrub.bytes.per.second", Long(0), Some("8388608"), ClusterWide;
    /// Milliseconds between the end of one scrubber pass over a log directory and the start of the next.
    log_scrub_interval_ms: i64 = "log.scrub.interval.ms", Long(0), Some("86400000"), ClusterWide;
    /// Threads that write to each log directory, and as many that read it; at most 256. If not set, the number of CPUs divided by the number of directories, and at least 8.
    num_io_threads: i32 = "num.io.threads", Int(1), Some("8"), ClusterWide;
    /// Connections over which a broker fetches from each leader; at most 64 are used.
    num_replica_fetchers: i32 = "num.replica.fetchers", Int(1), Some("1"), ClusterWide;
    /// Threads that open and recover the logs of one directory at start-up. Only the value in server.properties counts, because the logs are opened before the metadata is read.
    num_recovery_threads_per_data_dir: i32 = "num.recovery.threads.per.data.dir", Int(1), Some("2"), ClusterWide;

    /// Default number of partitions of a new topic.
    num_partitions: i32 = "num.partitions", Int(1), Some("1"), ReadOnly;
    /// Default replication factor of a new topic.
    default_replication_factor: i32 = "default.replication.factor", Int(1), Some("1"), ReadOnly;
    /// Whether a metadata request for an unknown topic creates it.
    auto_create_topics_enable: bool = "auto.create.topics.enable", Boolean, Some("true"), ReadOnly;
    /// Whether topics can be deleted.
    delete_topic_enable: bool = "delete.topic.enable", Boolean, Some("true"), ReadOnly;
    /// Minimum number of in-sync replicas for a write with acks=all.
    min_insync_replicas: i32 = "min.insync.replicas", Int(1), Some(defaults::MIN_INSYNC_REPLICAS.text), ClusterWide;
    /// Whether an out-of-sync replica may become leader as a last resort, which can lose records.
    unclean_leader_election_enable: bool = "unclean.leader.election.enable", Boolean, Some(defaults::UNCLEAN_LEADER_ELECTION_ENABLE.text), ClusterWide;
    /// Whether leadership moves back to preferred replicas automatically.
    auto_leader_rebalance_enable: bool = "auto.leader.rebalance.enable", Boolean, Some("true"), ReadOnly;
    /// Seconds between preferred-leader imbalance checks.
    leader_imbalance_check_interval_seconds: i64 = "leader.imbalance.check.interval.seconds", Long(1), Some("300"), ReadOnly;

    /// Maximum size of a record batch.
    message_max_bytes: i32 = "message.max.bytes", Int(0), Some(defaults::MAX_MESSAGE_BYTES.text), ClusterWide;
    /// Default of the topic config max.decompressed.message.bytes.
    max_decompressed_message_bytes: i32 = "max.decompressed.message.bytes", Between(1, 2_147_483_639), Some(defaults::MAX_DECOMPRESSED_MESSAGE_BYTES.text), ClusterWide;
    /// Codec of stored batches; producer keeps the producer's codec.
    compression_type: String = "compression.type", OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), Some(defaults::COMPRESSION_TYPE.text), ClusterWide;
    /// Compression level if compression.type is gzip; -1 for the codec's default.
    compression_gzip_level: String = "compression.gzip.level", OneOf(GZIP_LEVELS), Some(defaults::COMPRESSION_GZIP_LEVEL.text), ClusterWide;
    /// Accepted but without effect: the lz4 codec has one level.
    compression_lz4_level: i32 = "compression.lz4.level", Between(1, 17), Some(defaults::COMPRESSION_LZ4_LEVEL.text), ClusterWide;
    /// Compression level if compression.type is zstd.
    compression_zstd_level: i32 = "compression.zstd.level", Between(-131_072, 22), Some(defaults::COMPRESSION_ZSTD_LEVEL.text), ClusterWide;
    /// Whether disk space for a new segment is reserved in advance, if it is available.
    log_preallocate: bool = "log.preallocate", Boolean, Some(defaults::PREALLOCATE.text), ClusterWide;
    /// Default cleanup policy: delete old segments, compact by key, or both.
    log_cleanup_policy: Vec<String> = "log.cleanup.policy", SomeOf(&["compact", "delete"]), Some(defaults::CLEANUP_POLICY.text), ClusterWide;
    /// Segment size at which the log rolls.
    log_segment_bytes: i32 = "log.segment.bytes", Int(1 << 20), Some(defaults::SEGMENT_BYTES.text), ClusterWide;
    /// Segment age at which the log rolls.
    log_roll_ms: Option<i64> = "log.roll.ms", Long(1), None, ClusterWide;
    /// Segment age at which the log rolls, if log.roll.ms is not set.
    log_roll_hours: i32 = "log.roll.hours", Int(1), Some("168"), ReadOnly;
    /// Maximum random time subtracted from the roll age, so that logs do not all roll at once.
    log_roll_jitter_ms: Option<i64> = "log.roll.jitter.ms", Long(0), None, ClusterWide;
    /// Maximum roll jitter, if log.roll.jitter.ms is not set.
    log_roll_jitter_hours: i32 = "log.roll.jitter.hours", Int(0), Some("0"), ReadOnly;
    /// Retention time; -1 for no limit.
    log_retention_ms: Option<i64> = "log.retention.ms", Long(-1), None, ClusterWide;
    /// Retention time, if log.retention.ms is not set.
    log_retention_minutes: Option<i32> = "log.retention.minutes", Int(-1), None, ReadOnly;
    /// Retention time, if neither log.retention.ms nor log.retention.minutes is set.
    log_retention_hours: i32 = "log.retention.hours", Int(-1), Some("168"), ReadOnly;
    /// Partition size above which the oldest segments are deleted; -1 for no limit.
    log_retention_bytes: i64 = "log.retention.bytes", Long(i64::MIN), Some(defaults::RETENTION_BYTES.text), ClusterWide;
    /// Interval between retention checks.
    log_retention_check_interval_ms: i64 = "log.retention.check.interval.ms", Long(1), Some("300000"), ReadOnly;
    /// Delay before the files of a deleted segment are removed.
    log_segment_delete_delay_ms: i64 = "log.segment.delete.delay.ms", Long(0), Some(defaults::FILE_DELETE_DELAY_MS.text), ClusterWide;
    /// Bytes of log between index entries.
    log_index_interval_bytes: i32 = "log.index.interval.bytes", Int(0), Some(defaults::INDEX_INTERVAL_BYTES.text), ClusterWide;
    /// Index size at which the log rolls.
    log_index_size_max_bytes: i32 = "log.index.size.max.bytes", Int(4), Some(defaults::SEGMENT_INDEX_BYTES.text), ClusterWide;
    /// Records after which a log is synced to disk.
    log_flush_interval_messages: i64 = "log.flush.interval.messages", Long(1), Some(defaults::FLUSH_MESSAGES.text), ClusterWide;
    /// Time after which a log is synced to disk. If not set, writeback is left to the operating system.
    log_flush_interval_ms: Option<i64> = "log.flush.interval.ms", Long(0), None, ClusterWide;
    /// Interval between checkpoints of the recovery points and high watermarks.
    log_flush_offset_checkpoint_interval_ms: i32 = "log.flush.offset.checkpoint.interval.ms", Int(0), Some("60000"), ReadOnly;
    /// Whether record timestamps come from the producer or the broker.
    log_message_timestamp_type: String = "log.message.timestamp.type", OneOf(&["CreateTime", "LogAppendTime"]), Some(defaults::MESSAGE_TIMESTAMP_TYPE.text), ClusterWide;
    /// Maximum time that a record's timestamp may be behind the broker's clock.
    log_message_timestamp_before_max_ms: i64 = "log.message.timestamp.before.max.ms", Long(0), Some(defaults::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.text), ClusterWide;
    /// Maximum time that a record's timestamp may be ahead of the broker's clock.
    log_message_timestamp_after_max_ms: i64 = "log.message.timestamp.after.max.ms", Long(0), Some(defaults::MESSAGE_TIMESTAMP_AFTER_MAX_MS.text), ClusterWide;
    /// Whether logs are compacted.
    log_cleaner_enable: bool = "log.cleaner.enable", Boolean, Some("true"), ReadOnly;
    /// Time that the cleaner sleeps when no log needs compaction.
    log_cleaner_backoff_ms: i64 = "log.cleaner.backoff.ms", Long(0), Some("15000"), ClusterWide;
    /// Time for which compaction retains tombstones.
    log_cleaner_delete_retention_ms: i64 = "log.cleaner.delete.retention.ms", Long(0), Some(defaults::DELETE_RETENTION_MS.text), ClusterWide;
    /// Minimum uncompacted fraction of a log before it is compacted.
    log_cleaner_min_cleanable_ratio: f64 = "log.cleaner.min.cleanable.ratio", Ratio, Some(defaults::MIN_CLEANABLE_DIRTY_RATIO.text), ClusterWide;
    /// Records younger than this are not compacted.
    log_cleaner_min_compaction_lag_ms: i64 = "log.cleaner.min.compaction.lag.ms", Long(0), Some(defaults::MIN_COMPACTION_LAG_MS.text), ClusterWide;
    /// Records older than this are compacted, whatever the ratio.
    log_cleaner_max_compaction_lag_ms: i64 = "log.cleaner.max.compaction.lag.ms", Long(1), Some(defaults::MAX_COMPACTION_LAG_MS.text), ClusterWide;
    /// Time after which the state of an inactive producer expires.
    producer_id_expiration_ms: i32 = "producer.id.expiration.ms", Int(1), Some("86400000"), ClusterWide;

    /// Maximum request size. A larger request closes its connection.
    socket_request_max_bytes: i32 = "socket.request.max.bytes", Int(1), Some("104857600"), ReadOnly;
    /// Memory for in-flight requests and unsent responses over all connections. An eighth of the memory budget is the limit if that is less, or if this is -1.
    queued_max_request_bytes: i64 = "queued.max.request.bytes", Long(i64::MIN), Some("536870912"), ReadOnly;
    /// SO_SNDBUF of each connection; -1 lets the operating system size it.
    socket_send_buffer_bytes: i32 = "socket.send.buffer.bytes", Int(-1), Some("-1"), ReadOnly;
    /// SO_RCVBUF of each connection; -1 lets the operating system size it.
    socket_receive_buffer_bytes: i32 = "socket.receive.buffer.bytes", Int(-1), Some("-1"), ReadOnly;
    /// Maximum number of connections waiting to be accepted.
    socket_listen_backlog_size: i32 = "socket.listen.backlog.size", Int(1), Some("1024"), ReadOnly;
    /// Time after which an idle connection is closed; -1 for never.
    connections_max_idle_ms: i64 = "connections.max.idle.ms", Long(i64::MIN), Some("600000"), ReadOnly;
    /// Maximum number of connections to this node.
    max_connections: i32 = "max.connections", Int(0), Some("2147483647"), ClusterWide;
    /// Maximum number of connections from one IP address.
    max_connections_per_ip: i32 = "max.connections.per.ip", Int(0), Some("2147483647"), ClusterWide;
    /// Connection limits for single hosts, as comma-separated host:count.
    max_connections_per_ip_overrides: String = "max.connections.per.ip.overrides", Text, Some(""), ClusterWide;
    /// Maximum number of connections accepted per second. Further ones wait.
    max_connection_creation_rate: i32 = "max.connection.creation.rate", Int(0), Some("2147483647"), ClusterWide;
    /// Maximum bytes in a fetch response. The first batch is returned even if it is larger.
    fetch_max_bytes: i32 = "fetch.max.bytes", Int(1024), Some("57671680"), ReadOnly;
    /// Maximum number of incremental fetch sessions.
    max_incremental_fetch_session_cache_slots: i32 = "max.incremental.fetch.session.cache.slots", Int(0), Some("1000"), ReadOnly;
    /// Maximum number of partitions in a DescribeTopicPartitions response.
    max_request_partition_size_limit: i32 = "max.request.partition.size.limit", Int(1), Some("2000"), ReadOnly;
    /// HTTP address of /metrics, /health, /health/live and /health/ready, as host:port. If not set, they are not served.
    metrics_listener: Option<String> = "metrics.listener", Text, None, ReadOnly;
    /// URL of an OTLP/HTTP receiver for the metrics that clients push. Without it, clients are not asked for any.
    client_telemetry_otlp_endpoint: Option<String> = "client.telemetry.otlp.endpoint", Text, None, ReadOnly;
    /// Maximum size of the metrics that a client pushes at once, before and after decompression.
    telemetry_max_bytes: i32 = "telemetry.max.bytes", Int(1), Some("1048576"), ReadOnly;

    /// Number of windows for which a client can save unused byte, request time and connection quota.
    quota_window_num: i32 = "quota.window.num", Int(1), Some("11"), ReadOnly;
    /// Length of each of those windows.
    quota_window_size_seconds: i32 = "quota.window.size.seconds", Int(1), Some("1"), ReadOnly;
    /// Number of windows for which a client can save unused controller mutation quota.
    controller_quota_window_num: i32 = "controller.quota.window.num", Int(1), Some("11"), ReadOnly;
    /// Length of each of those windows.
    controller_quota_window_size_seconds: i32 = "controller.quota.window.size.seconds", Int(1), Some("1"), ReadOnly;

    /// Interval between a broker's heartbeats to the controller.
    broker_heartbeat_interval_ms: i32 = "broker.heartbeat.interval.ms", Int(1), Some("2000"), ReadOnly;
    /// Time without a heartbeat after which a broker is fenced.
    broker_session_timeout_ms: i32 = "broker.session.timeout.ms", Int(1), Some("9000"), ReadOnly;
    /// Whether a broker moves its leaderships before it shuts down.
    controlled_shutdown_enable: bool = "controlled.shutdown.enable", Boolean, Some("true"), ReadOnly;
    /// Maximum delay of a shutdown that would take partitions below min.insync.replicas.
    controlled_shutdown_wait_ms: i64 = "controlled.shutdown.wait.ms", Long(0), Some("10000"), ReadOnly;
    /// Time that a follower may lag before it is removed from the ISR.
    replica_lag_time_max_ms: i64 = "replica.lag.time.max.ms", Long(1), Some("30000"), ReadOnly;
    /// Maximum time that a follower's fetch waits for records.
    replica_fetch_wait_max_ms: i32 = "replica.fetch.wait.max.ms", Int(0), Some("500"), ReadOnly;
    /// Maximum bytes per partition in a follower's fetch. The first batch is returned even if it is larger.
    replica_fetch_max_bytes: i32 = "replica.fetch.max.bytes", Int(0), Some("1048576"), ReadOnly;
    /// Maximum bytes in the response to a follower's fetch.
    replica_fetch_response_max_bytes: i32 = "replica.fetch.response.max.bytes", Int(0), Some("10485760"), ReadOnly;
    /// Maximum backoff after a follower's fetch fails.
    replica_fetch_backoff_ms: i32 = "replica.fetch.backoff.ms", Int(0), Some("1000"), ReadOnly;
    /// Bytes per second that this broker sends to out-of-sync followers of the replicas in
    /// leader.replication.throttled.replicas.
    leader_replication_throttled_rate: i64 = "leader.replication.throttled.rate", Long(0), Some("9223372036854775807"), ClusterWide;
    /// Bytes per second that this broker fetches for its out-of-sync replicas in
    /// follower.replication.throttled.replicas.
    follower_replication_throttled_rate: i64 = "follower.replication.throttled.rate", Long(0), Some("9223372036854775807"), ClusterWide;
    /// Kafka's RackAwareReplicaSelector sends consumers to the replicas in their own rack.
    replica_selector_class: Option<String> = "replica.selector.class", Text, None, ReadOnly;

    /// Number of partitions of __consumer_offsets.
    offsets_topic_num_partitions: i32 = "offsets.topic.num.partitions", Int(1), Some("50"), ReadOnly;
    /// Replication factor of __consumer_offsets.
    offsets_topic_replication_factor: i32 = "offsets.topic.replication.factor", Int(1), Some("3"), ReadOnly;
    /// Segment size of __consumer_offsets.
    offsets_topic_segment_bytes: i32 = "offsets.topic.segment.bytes", Int(1), Some("104857600"), ReadOnly;
    /// Time for which the offsets of an empty group are retained.
    offsets_retention_minutes: i32 = "offsets.retention.minutes", Int(1), Some("10080"), ReadOnly;
    /// Interval between checks for expired offsets.
    offsets_retention_check_interval_ms: i64 = "offsets.retention.check.interval.ms", Long(1), Some("600000"), ReadOnly;
    /// Maximum size of the metadata of a committed offset.
    offset_metadata_max_bytes: i32 = "offset.metadata.max.bytes", Int(0), Some("4096"), ReadOnly;
    /// Time that a new classic group waits for more members before its first rebalance.
    group_initial_rebalance_delay_ms: i32 = "group.initial.rebalance.delay.ms", Int(0), Some("3000"), ReadOnly;
    /// Minimum session timeout of a classic group member.
    group_min_session_timeout_ms: i32 = "group.min.session.timeout.ms", Int(0), Some("6000"), ReadOnly;
    /// Maximum session timeout of a classic group member.
    group_max_session_timeout_ms: i32 = "group.max.session.timeout.ms", Int(1), Some("1800000"), ReadOnly;
    /// Maximum number of members of a classic group.
    group_max_size: i32 = "group.max.size", Int(1), Some("2147483647"), ReadOnly;
    /// Session timeout in groups of the consumer protocol.
    group_consumer_session_timeout_ms: i32 = "group.consumer.session.timeout.ms", Int(1), Some("45000"), ReadOnly;
    /// Heartbeat interval in groups of the consumer protocol.
    group_consumer_heartbeat_interval_ms: i32 = "group.consumer.heartbeat.interval.ms", Int(1), Some("5000"), ReadOnly;
    /// Maximum number of members in a group of the consumer protocol.
    group_consumer_max_size: i32 = "group.consumer.max.size", Int(1), Some("2147483647"), ReadOnly;
    /// Session timeout in share groups.
    group_share_session_timeout_ms: i32 = "group.share.session.timeout.ms", Int(1), Some("45000"), ReadOnly;
    /// Heartbeat interval in share groups.
    group_share_heartbeat_interval_ms: i32 = "group.share.heartbeat.interval.ms", Int(1), Some("5000"), ReadOnly;
    /// Maximum number of members of a share group.
    group_share_max_size: i32 = "group.share.max.size", Int(1), Some("200"), ReadOnly;
    /// Maximum delivery attempts for a record in a share group.
    group_share_delivery_count_limit: i32 = "group.share.delivery.count.limit", Int(2), Some("5"), ReadOnly;
    /// Duration of a share group member's lock on an acquired record.
    group_share_record_lock_duration_ms: i32 = "group.share.record.lock.duration.ms", Int(1000), Some("30000"), ReadOnly;
    /// Maximum number of in-flight records per share partition.
    group_share_partition_max_record_locks: i32 = "group.share.partition.max.record.locks", Int(100), Some("2000"), ReadOnly;
    /// Maximum number of share sessions on a broker.
    group_share_max_share_sessions: i32 = "group.share.max.share.sessions", Int(1), Some("2000"), ReadOnly;
    /// Number of partitions of __share_group_state.
    share_coordinator_state_topic_num_partitions: i32 = "share.coordinator.state.topic.num.partitions", Int(1), Some("50"), ReadOnly;
    /// Replication factor of __share_group_state.
    share_coordinator_state_topic_replication_factor: i32 = "share.coordinator.state.topic.replication.factor", Int(1), Some("3"), ReadOnly;
    /// The min.insync.replicas of __share_group_state.
    share_coordinator_state_topic_min_isr: i32 = "share.coordinator.state.topic.min.isr", Int(1), Some("2"), ReadOnly;
    /// Segment size of __share_group_state.
    share_coordinator_state_topic_segment_bytes: i32 = "share.coordinator.state.topic.segment.bytes", Int(1), Some("104857600"), ReadOnly;
    /// Number of partitions of __transaction_state.
    transaction_state_log_num_partitions: i32 = "transaction.state.log.num.partitions", Int(1), Some("50"), ReadOnly;
    /// Replication factor of __transaction_state.
    transaction_state_log_replication_factor: i32 = "transaction.state.log.replication.factor", Int(1), Some("3"), ReadOnly;
    /// The min.insync.replicas of __transaction_state.
    transaction_state_log_min_isr: i32 = "transaction.state.log.min.isr", Int(1), Some("2"), ReadOnly;
    /// Segment size of __transaction_state.
    transaction_state_log_segment_bytes: i32 = "transaction.state.log.segment.bytes", Int(1), Some("104857600"), ReadOnly;
    /// Maximum transaction timeout that a producer may request.
    transaction_max_timeout_ms: i32 = "transaction.max.timeout.ms", Int(1), Some("900000"), ReadOnly;
    /// Time after which an unused transactional id expires.
    transactional_id_expiration_ms: i32 = "transactional.id.expiration.ms", Int(1), Some("604800000"), ReadOnly;
}
