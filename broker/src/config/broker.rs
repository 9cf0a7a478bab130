//! The broker's keys: this table is what is known of them, typed access included.

use super::key::{ConfigError, Key, Kind, Properties, Update, Value};
use super::topic::GZIP_LEVELS;
use Kind::{Between, Boolean, Int, List, Long, OneOf, Ratio, SomeOf, Text};

/// Each row: documentation, field, type, Kafka's name, kind, default, and when a change takes effect.
macro_rules! keys {
    ($($(#[doc = $doc:literal])+ $field:ident: $type:ty = $name:literal, $kind:expr, $default:expr, $update:ident;)*) => {
        /// A broker's configuration, typed; each field is documented as the key that it is read from.
        #[derive(Clone, Debug, PartialEq)]
        pub struct BrokerConfig {
            $($(#[doc = $doc])+ pub $field: $type,)*
        }

        /// Every key that has an effect on a broker or controller.
        pub static BROKER: &[Key] = &[$(Key {
            name: $name,
            kind: $kind,
            default: $default,
            update: Update::$update,
            documentation: concat!($($doc),+),
        }),*];

        impl BrokerConfig {
            /// Reads the keys from `properties`; those that are not there have their defaults.
            ///
            /// # Errors
            /// At the first value that its key does not take.
            pub fn read(properties: &Properties) -> Result<Self, ConfigError> {
                let mut keys = BROKER.iter();
                Ok(Self { $($field: read::<$type>(keys.next(), $name, properties)?,)* })
            }
        }
    };
}

fn read<T: Value>(key: Option<&Key>, name: &str, properties: &Properties) -> Result<T, ConfigError> {
    let given = properties.get(name).map(String::as_str);
    if let (Some(key), Some(value)) = (key, given) {
        key.check(value)?;
    }
    T::read(given.or_else(|| key?.default))
        .ok_or_else(|| ConfigError::new(name, given.unwrap_or_default(), "a value is needed"))
}

const PROTOCOL_MAP: &str = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL";

keys! {
    /// What this node is: broker, controller, or both.
    process_roles: Vec<String> = "process.roles", SomeOf(&["broker", "controller"]), None, ReadOnly;
    /// The number of this node in its cluster.
    node_id: i32 = "node.id", Int(0), None, ReadOnly;
    /// The rack that this broker stands in: replicas are spread over racks.
    broker_rack: Option<String> = "broker.rack", Text, None, ReadOnly;

    /// Where this node listens: NAME://host:port, several with commas. No host means every address, port 0 a free one.
    listeners: Vec<String> = "listeners", List, Some("PLAINTEXT://:9092"), ReadOnly;
    /// Where clients and other brokers are told to connect, if that is not where this node listens.
    advertised_listeners: Option<Vec<String>> = "advertised.listeners", List, None, ReadOnly;
    /// The security protocol of each listener's name.
    listener_security_protocol_map: Vec<String> = "listener.security.protocol.map", List, Some(PROTOCOL_MAP), ReadOnly;
    /// The listener by which brokers reach each other.
    inter_broker_listener_name: Option<String> = "inter.broker.listener.name", Text, None, ReadOnly;
    /// The listeners of controllers; brokers use the first.
    controller_listener_names: Vec<String> = "controller.listener.names", List, None, ReadOnly;
    /// The controllers of a fixed quorum: id@host:port with commas.
    controller_quorum_voters: Vec<String> = "controller.quorum.voters", List, Some(""), ReadOnly;
    /// Controllers to ask for the quorum: host:port with commas.
    controller_quorum_bootstrap_servers: Vec<String> = "controller.quorum.bootstrap.servers", List, Some(""), ReadOnly;
    /// How long a controller waits for its leader before it asks to be elected.
    controller_quorum_election_timeout_ms: i32 = "controller.quorum.election.timeout.ms", Int(0), Some("1000"), ReadOnly;

    /// Directories of the logs, with commas.
    log_dirs: Option<Vec<String>> = "log.dirs", List, None, ReadOnly;
    /// The directory of the logs where log.dirs is not set.
    log_dir: Vec<String> = "log.dir", List, Some("/tmp/kafka-logs"), ReadOnly;
    /// The directory of a controller's metadata log; the first of log.dirs where it is not set.
    metadata_log_dir: Option<String> = "metadata.log.dir", Text, None, ReadOnly;
    /// Log directories that get no new replicas.
    cordoned_log_dirs: Vec<String> = "cordoned.log.dirs", List, Some(""), PerBroker;
    /// What the cluster does not move by itself for now: some of placement, balancing, reassignment and return, or all. Each may have an end, as in balancing@2030-01-31T18:00:00Z.
    movements_held: Vec<String> = "movements.held", List, Some(""), ClusterWide;
    /// Bytes held back in each log directory for administration on a full disk.
    log_dir_ballast_bytes: i64 = "log.dir.ballast.bytes", Long(0), Some("41943040"), ReadOnly;
    /// What to do at start-up with a log directory that has no room for its ballast and was not saturated before.
    log_dir_ballast_startup_failure: String = "log.dir.ballast.startup.failure", OneOf(&["shutdown", "saturate"]), Some("shutdown"), ReadOnly;
    /// Milliseconds that one disk operation may take before its directory counts as stalled and gives up leadership.
    log_dir_stall_timeout_ms: i64 = "log.dir.stall.timeout.ms", Long(1), Some("20000"), ReadOnly;
    /// In a saturated directory, delete old segments before a new one is made.
    log_roll_delete_first: bool = "log.roll.delete.first", Boolean, Some("true"), ReadOnly;
    /// Bytes per second that the scrubber reads in each log directory to find damage. 0 turns it off.
    log_scrub_bytes_per_second: i64 = "log.scrub.bytes.per.second", Long(0), Some("8388608"), ClusterWide;
    /// Milliseconds between the end of one scrubber pass over a log directory and the start of the next.
    log_scrub_interval_ms: i64 = "log.scrub.interval.ms", Long(0), Some("86400000"), ClusterWide;
    /// Threads that open and recover the logs of one directory at start-up.
    num_recovery_threads_per_data_dir: i32 = "num.recovery.threads.per.data.dir", Int(1), Some("2"), ReadOnly;

    /// Partitions of a topic that is created without a number of them.
    num_partitions: i32 = "num.partitions", Int(1), Some("1"), ReadOnly;
    /// Replicas of a topic that is created without a number of them.
    default_replication_factor: i32 = "default.replication.factor", Int(1), Some("1"), ReadOnly;
    /// Whether a topic is created when a client asks for one that is not there.
    auto_create_topics_enable: bool = "auto.create.topics.enable", Boolean, Some("true"), ReadOnly;
    /// Whether topics can be deleted.
    delete_topic_enable: bool = "delete.topic.enable", Boolean, Some("true"), ReadOnly;
    /// In-sync replicas that must have a record before acks=all is answered.
    min_insync_replicas: i32 = "min.insync.replicas", Int(1), Some("1"), ClusterWide;
    /// Whether a replica that is not in sync may lead when no other can, at the price of lost records.
    unclean_leader_election_enable: bool = "unclean.leader.election.enable", Boolean, Some("false"), ClusterWide;
    /// Whether leadership goes back to preferred replicas by itself.
    auto_leader_rebalance_enable: bool = "auto.leader.rebalance.enable", Boolean, Some("true"), ReadOnly;
    /// How often that is looked into.
    leader_imbalance_check_interval_seconds: i64 = "leader.imbalance.check.interval.seconds", Long(1), Some("300"), ReadOnly;

    /// The largest batch of records.
    message_max_bytes: i32 = "message.max.bytes", Int(0), Some("1048588"), ClusterWide;
    /// The compression that batches are stored with; producer keeps each as it came.
    compression_type: String = "compression.type", OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), Some("producer"), ClusterWide;
    /// How hard gzip tries where compression.type asks for it; -1 for its own default.
    compression_gzip_level: String = "compression.gzip.level", OneOf(GZIP_LEVELS), Some("-1"), ClusterWide;
    /// The level of lz4: accepted, and without effect, since the codec has one only.
    compression_lz4_level: i32 = "compression.lz4.level", Between(1, 17), Some("9"), ClusterWide;
    /// How hard zstd tries where compression.type asks for it.
    compression_zstd_level: i32 = "compression.zstd.level", Between(-131_072, 22), Some("3"), ClusterWide;
    /// Whether the space of a whole segment is reserved when it is begun, as far as there is any.
    log_preallocate: bool = "log.preallocate", Boolean, Some("false"), ClusterWide;
    /// What happens to old segments.
    log_cleanup_policy: Vec<String> = "log.cleanup.policy", SomeOf(&["compact", "delete"]), Some("delete"), ClusterWide;
    /// The size at which a segment is closed.
    log_segment_bytes: i32 = "log.segment.bytes", Int(1 << 20), Some("1073741824"), ClusterWide;
    /// The age at which a segment is closed.
    log_roll_ms: Option<i64> = "log.roll.ms", Long(1), None, ClusterWide;
    /// The age at which a segment is closed, where log.roll.ms is not set.
    log_roll_hours: i32 = "log.roll.hours", Int(1), Some("168"), ReadOnly;
    /// How much earlier than its age says a segment may be closed, so that not all are at once.
    log_roll_jitter_ms: Option<i64> = "log.roll.jitter.ms", Long(0), None, ClusterWide;
    /// The same, where log.roll.jitter.ms is not set.
    log_roll_jitter_hours: i32 = "log.roll.jitter.hours", Int(0), Some("0"), ReadOnly;
    /// How long records are kept; -1 for ever.
    log_retention_ms: Option<i64> = "log.retention.ms", Long(-1), None, ClusterWide;
    /// How long records are kept, where log.retention.ms is not set.
    log_retention_minutes: Option<i32> = "log.retention.minutes", Int(-1), None, ReadOnly;
    /// How long records are kept, where neither of the finer ones is set.
    log_retention_hours: i32 = "log.retention.hours", Int(-1), Some("168"), ReadOnly;
    /// The size of a partition at which its oldest segments are deleted; -1 for none.
    log_retention_bytes: i64 = "log.retention.bytes", Long(-1), Some("-1"), ClusterWide;
    /// How often old segments are looked for.
    log_retention_check_interval_ms: i64 = "log.retention.check.interval.ms", Long(1), Some("300000"), ReadOnly;
    /// How long the files of a deleted segment stay.
    log_segment_delete_delay_ms: i64 = "log.segment.delete.delay.ms", Long(0), Some("60000"), ClusterWide;
    /// An index entry is written about every so many bytes.
    log_index_interval_bytes: i32 = "log.index.interval.bytes", Int(0), Some("4096"), ClusterWide;
    /// The largest index; a segment with a fuller one is closed.
    log_index_size_max_bytes: i32 = "log.index.size.max.bytes", Int(4), Some("10485760"), ClusterWide;
    /// Records after which a log is synced to disk.
    log_flush_interval_messages: i64 = "log.flush.interval.messages", Long(1), Some("9223372036854775807"), ClusterWide;
    /// Time after which a log is synced to disk; not set leaves it to the system.
    log_flush_interval_ms: Option<i64> = "log.flush.interval.ms", Long(0), None, ClusterWide;
    /// How often it is written down up to where the logs are synced.
    log_flush_offset_checkpoint_interval_ms: i32 = "log.flush.offset.checkpoint.interval.ms", Int(0), Some("60000"), ReadOnly;
    /// Whether a record's time is its producer's or the broker's.
    log_message_timestamp_type: String = "log.message.timestamp.type", OneOf(&["CreateTime", "LogAppendTime"]), Some("CreateTime"), ClusterWide;
    /// How far in the past a record's time may lie.
    log_message_timestamp_before_max_ms: i64 = "log.message.timestamp.before.max.ms", Long(0), Some("9223372036854775807"), ClusterWide;
    /// How far in the future a record's time may lie.
    log_message_timestamp_after_max_ms: i64 = "log.message.timestamp.after.max.ms", Long(0), Some("3600000"), ClusterWide;
    /// Whether logs are compacted.
    log_cleaner_enable: bool = "log.cleaner.enable", Boolean, Some("true"), ReadOnly;
    /// The pause when no log needs compaction.
    log_cleaner_backoff_ms: i64 = "log.cleaner.backoff.ms", Long(0), Some("15000"), ReadOnly;
    /// How long compaction keeps tombstones.
    log_cleaner_delete_retention_ms: i64 = "log.cleaner.delete.retention.ms", Long(0), Some("86400000"), ClusterWide;
    /// The part of a log that must be new before it is compacted.
    log_cleaner_min_cleanable_ratio: f64 = "log.cleaner.min.cleanable.ratio", Ratio, Some("0.5"), ClusterWide;
    /// Records younger than this are not compacted.
    log_cleaner_min_compaction_lag_ms: i64 = "log.cleaner.min.compaction.lag.ms", Long(0), Some("0"), ClusterWide;
    /// Records older than this are compacted, whatever the ratio.
    log_cleaner_max_compaction_lag_ms: i64 = "log.cleaner.max.compaction.lag.ms", Long(1), Some("9223372036854775807"), ClusterWide;
    /// How long a producer that is silent is remembered.
    producer_id_expiration_ms: i32 = "producer.id.expiration.ms", Int(1), Some("86400000"), ReadOnly;

    /// The longest request; a longer one closes its connection.
    socket_request_max_bytes: i32 = "socket.request.max.bytes", Int(1), Some("104857600"), ReadOnly;
    /// Bytes of requests that are read and not yet answered, all connections together; -1 for no limit.
    queued_max_request_bytes: i64 = "queued.max.request.bytes", Long(-1), Some("536870912"), ReadOnly;
    /// Send buffer of a connection; -1 lets the system give each what it needs.
    socket_send_buffer_bytes: i32 = "socket.send.buffer.bytes", Int(-1), Some("-1"), ReadOnly;
    /// Receive buffer of a connection; -1 lets the system give each what it needs.
    socket_receive_buffer_bytes: i32 = "socket.receive.buffer.bytes", Int(-1), Some("-1"), ReadOnly;
    /// Connections that may wait to be accepted.
    socket_listen_backlog_size: i32 = "socket.listen.backlog.size", Int(1), Some("1024"), ReadOnly;
    /// How long a connection may be silent.
    connections_max_idle_ms: i64 = "connections.max.idle.ms", Long(1), Some("600000"), ReadOnly;
    /// Connections to this node.
    max_connections: i32 = "max.connections", Int(0), Some("2147483647"), ReadOnly;
    /// Connections from one address.
    max_connections_per_ip: i32 = "max.connections.per.ip", Int(0), Some("2147483647"), ReadOnly;
    /// The most that one fetch brings, but always one batch.
    fetch_max_bytes: i32 = "fetch.max.bytes", Int(1024), Some("57671680"), ReadOnly;
    /// Incremental fetch sessions that are kept.
    max_incremental_fetch_session_cache_slots: i32 = "max.incremental.fetch.session.cache.slots", Int(0), Some("1000"), ReadOnly;
    /// Partitions that one DescribeTopicPartitions answer lists.
    max_request_partition_size_limit: i32 = "max.request.partition.size.limit", Int(1), Some("2000"), ReadOnly;
    /// Where /metrics and /health are served by HTTP, host:port; not set for nowhere.
    metrics_listener: Option<String> = "metrics.listener", Text, None, ReadOnly;

    /// How often a broker tells the controller that it lives.
    broker_heartbeat_interval_ms: i32 = "broker.heartbeat.interval.ms", Int(1), Some("2000"), ReadOnly;
    /// How long a broker may be silent before it is fenced.
    broker_session_timeout_ms: i32 = "broker.session.timeout.ms", Int(1), Some("9000"), ReadOnly;
    /// Whether a broker that stops hands its partitions over first.
    controlled_shutdown_enable: bool = "controlled.shutdown.enable", Boolean, Some("true"), ReadOnly;
    /// How long a broker that is asked to stop waits while it would take partitions below min.insync.replicas.
    controlled_shutdown_wait_ms: i64 = "controlled.shutdown.wait.ms", Long(0), Some("30000"), ReadOnly;
    /// How long a follower may lag before it is out of sync.
    replica_lag_time_max_ms: i64 = "replica.lag.time.max.ms", Long(1), Some("30000"), ReadOnly;
    /// How long a leader lets a follower's fetch wait for records.
    replica_fetch_wait_max_ms: i32 = "replica.fetch.wait.max.ms", Int(0), Some("500"), ReadOnly;
    /// The most that a follower fetches of one partition at once, but always one batch.
    replica_fetch_max_bytes: i32 = "replica.fetch.max.bytes", Int(0), Some("1048576"), ReadOnly;
    /// The most that a follower fetches at once.
    replica_fetch_response_max_bytes: i32 = "replica.fetch.response.max.bytes", Int(0), Some("10485760"), ReadOnly;
    /// How long a follower waits after a fetch that failed.
    replica_fetch_backoff_ms: i32 = "replica.fetch.backoff.ms", Int(0), Some("1000"), ReadOnly;
    /// Bytes a second that leaders on this broker give to replicas which leader.replication.throttled.replicas names, until those are in sync.
    leader_replication_throttled_rate: i64 = "leader.replication.throttled.rate", Long(0), Some("9223372036854775807"), ClusterWide;
    /// Bytes a second that this broker copies for its replicas which follower.replication.throttled.replicas names, until those are in sync.
    follower_replication_throttled_rate: i64 = "follower.replication.throttled.rate", Long(0), Some("9223372036854775807"), ClusterWide;
    /// Kafka's RackAwareReplicaSelector sends consumers to the replicas in their own rack.
    replica_selector_class: Option<String> = "replica.selector.class", Text, None, ReadOnly;

    /// Partitions of the topic that keeps the groups' offsets.
    offsets_topic_num_partitions: i32 = "offsets.topic.num.partitions", Int(1), Some("50"), ReadOnly;
    /// Replicas of the topic that keeps the groups' offsets.
    offsets_topic_replication_factor: i32 = "offsets.topic.replication.factor", Int(1), Some("3"), ReadOnly;
    /// Segments of the topic that keeps the groups' offsets.
    offsets_topic_segment_bytes: i32 = "offsets.topic.segment.bytes", Int(1), Some("104857600"), ReadOnly;
    /// How long a group's offsets outlive it.
    offsets_retention_minutes: i32 = "offsets.retention.minutes", Int(1), Some("10080"), ReadOnly;
    /// How often expired offsets are looked for.
    offsets_retention_check_interval_ms: i64 = "offsets.retention.check.interval.ms", Long(1), Some("600000"), ReadOnly;
    /// The longest text that goes with a committed offset.
    offset_metadata_max_bytes: i32 = "offset.metadata.max.bytes", Int(0), Some("4096"), ReadOnly;
    /// How long a new group waits for more members before it shares the partitions out.
    group_initial_rebalance_delay_ms: i32 = "group.initial.rebalance.delay.ms", Int(0), Some("3000"), ReadOnly;
    /// The shortest session a member may ask for.
    group_min_session_timeout_ms: i32 = "group.min.session.timeout.ms", Int(1), Some("6000"), ReadOnly;
    /// The longest session a member may ask for.
    group_max_session_timeout_ms: i32 = "group.max.session.timeout.ms", Int(1), Some("1800000"), ReadOnly;
    /// Members of a group.
    group_max_size: i32 = "group.max.size", Int(1), Some("2147483647"), ReadOnly;
    /// The session of a member, in groups of the newer protocol.
    group_consumer_session_timeout_ms: i32 = "group.consumer.session.timeout.ms", Int(1), Some("45000"), ReadOnly;
    /// How often a member reports, in groups of the newer protocol.
    group_consumer_heartbeat_interval_ms: i32 = "group.consumer.heartbeat.interval.ms", Int(1), Some("5000"), ReadOnly;
    /// Members of a group of the newer protocol.
    group_consumer_max_size: i32 = "group.consumer.max.size", Int(1), Some("2147483647"), ReadOnly;
    /// The session of a member of a share group.
    group_share_session_timeout_ms: i32 = "group.share.session.timeout.ms", Int(1), Some("45000"), ReadOnly;
    /// How often a member of a share group reports.
    group_share_heartbeat_interval_ms: i32 = "group.share.heartbeat.interval.ms", Int(1), Some("5000"), ReadOnly;
    /// Members of a share group.
    group_share_max_size: i32 = "group.share.max.size", Int(1), Some("200"), ReadOnly;
    /// How often a record is given to members of a share group before it is given up.
    group_share_delivery_count_limit: i32 = "group.share.delivery.count.limit", Int(2), Some("5"), ReadOnly;
    /// How long a member of a share group may take for a record before another gets it.
    group_share_record_lock_duration_ms: i32 = "group.share.record.lock.duration.ms", Int(1000), Some("30000"), ReadOnly;
    /// Records of a partition that members of a share group may have at a time.
    group_share_partition_max_record_locks: i32 = "group.share.partition.max.record.locks", Int(100), Some("2000"), ReadOnly;
    /// Members of share groups that read from a broker.
    group_share_max_share_sessions: i32 = "group.share.max.share.sessions", Int(1), Some("2000"), ReadOnly;
    /// Partitions of the topic that keeps what share groups have read.
    share_coordinator_state_topic_num_partitions: i32 = "share.coordinator.state.topic.num.partitions", Int(1), Some("50"), ReadOnly;
    /// Replicas of the topic that keeps what share groups have read.
    share_coordinator_state_topic_replication_factor: i32 = "share.coordinator.state.topic.replication.factor", Int(1), Some("3"), ReadOnly;
    /// In-sync replicas that must have what a share group has read.
    share_coordinator_state_topic_min_isr: i32 = "share.coordinator.state.topic.min.isr", Int(1), Some("2"), ReadOnly;
    /// Segments of the topic that keeps what share groups have read.
    share_coordinator_state_topic_segment_bytes: i32 = "share.coordinator.state.topic.segment.bytes", Int(1), Some("104857600"), ReadOnly;
    /// Partitions of the topic that keeps the transactions.
    transaction_state_log_num_partitions: i32 = "transaction.state.log.num.partitions", Int(1), Some("50"), ReadOnly;
    /// Replicas of the topic that keeps the transactions.
    transaction_state_log_replication_factor: i32 = "transaction.state.log.replication.factor", Int(1), Some("3"), ReadOnly;
    /// In-sync replicas that must have a transaction's record.
    transaction_state_log_min_isr: i32 = "transaction.state.log.min.isr", Int(1), Some("2"), ReadOnly;
    /// Segments of the topic that keeps the transactions.
    transaction_state_log_segment_bytes: i32 = "transaction.state.log.segment.bytes", Int(1), Some("104857600"), ReadOnly;
    /// The longest a transaction may last.
    transaction_max_timeout_ms: i32 = "transaction.max.timeout.ms", Int(1), Some("900000"), ReadOnly;
    /// How long a transactional id that is not used is remembered.
    transactional_id_expiration_ms: i32 = "transactional.id.expiration.ms", Int(1), Some("604800000"), ReadOnly;
}
