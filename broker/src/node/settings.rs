//! Derives each component's settings from the configuration.

use std::time::Duration;

use storage::{BallastFailure, LogConfig, StorageConfig};
use wire::ids::BrokerId;

use crate::config::{
    BrokerConfig, ConfigError, DEDUPE_BUFFER_SIZE, Levels, NodeConfig, Properties, log_dirs,
};
use crate::network::{Limits, SocketOptions};
use crate::replica::{FetcherConfig, ReplicaConfig};

/// The broker's defaults for topic configs.
pub(super) fn log_defaults(config: &BrokerConfig, levels: &Levels) -> Result<LogConfig, ConfigError> {
    let mut defaults = LogConfig {
        producer_id_expiration_ms: i64::from(config.producer_id_expiration_ms),
        ..LogConfig::default()
    };
    for (key, value) in levels.topic(|_| None) {
        defaults.set(key, &value).map_err(|error| ConfigError::new(key, &value, error.allowed))?;
    }
    Ok(defaults)
}

pub(super) fn storage(config: &BrokerConfig, cluster_id: &str, defaults: LogConfig) -> StorageConfig {
    StorageConfig {
        log_dirs: log_dirs(config),
        node_id: BrokerId(config.node_id),
        cluster_id: Some(cluster_id.to_owned()),
        ballast_bytes: u64::try_from(config.log_dir_ballast_bytes).unwrap_or_default(),
        ballast_startup_failure: match config.log_dir_ballast_startup_failure.as_str() {
            "saturate" => BallastFailure::Saturate,
            _ => BallastFailure::Shutdown,
        },
        roll_delete_first: config.log_roll_delete_first,
        recovery_threads: usize::try_from(config.num_recovery_threads_per_data_dir).unwrap_or(1),
        retention_check_interval_ms: u64::try_from(config.log_retention_check_interval_ms)
            .unwrap_or(u64::MAX),
        checkpoint_interval_ms: u64::try_from(config.log_flush_offset_checkpoint_interval_ms)
            .unwrap_or(u64::MAX),
        compaction: config.log_cleaner_enable,
        compaction_backoff_ms: u64::try_from(config.log_cleaner_backoff_ms).unwrap_or(u64::MAX),
        defaults,
    }
}

/// What to do at start-up if a directory already holds logs and has no room for its ballast file (reserved disk
/// space). Unless `log.dir.ballast.startup.failure` is set, the directory starts in the saturated (full) state.
pub(super) fn ballast_failure_with_logs(properties: &Properties, storage: &StorageConfig) -> BallastFailure {
    let is_set = properties.contains_key("log.dir.ballast.startup.failure");
    if is_set { storage.ballast_startup_failure } else { BallastFailure::Saturate }
}

/// The extra ballast (reserved disk space) per log, or 0 if `log.dir.ballast.bytes` sets a fixed size.
pub(super) fn ballast_bytes_per_log(properties: &Properties) -> u64 {
    if properties.contains_key("log.dir.ballast.bytes") { 0 } else { 10 * 1024 }
}

/// Returns `num.io.threads` if it is set statically or dynamically. Otherwise returns `None`, and the thread pool is
/// sized for the machine.
pub(super) fn io_threads(config: &BrokerConfig, levels: &Levels) -> Option<usize> {
    let levels = [&levels.file, &levels.cluster, &levels.broker];
    let is_set = levels.iter().any(|level| level.contains_key("num.io.threads"));
    usize::try_from(config.num_io_threads).ok().filter(|_| is_set)
}

pub(super) fn replica_fetchers(config: &BrokerConfig) -> usize {
    usize::try_from(config.num_replica_fetchers).unwrap_or(1)
}

pub(super) fn replica(config: &BrokerConfig, node: &NodeConfig, log_defaults: LogConfig) -> ReplicaConfig {
    ReplicaConfig {
        node_id: BrokerId(config.node_id),
        log_defaults,
        min_isr: usize::try_from(config.min_insync_replicas).unwrap_or(1),
        rack_aware: config
            .replica_selector_class
            .as_ref()
            .is_some_and(|class| class.ends_with("RackAwareReplicaSelector")),
        lag_max: duration(config.replica_lag_time_max_ms),
        fetcher: FetcherConfig {
            listener: node.inter_broker_listener.clone(),
            wait_max: duration(config.replica_fetch_wait_max_ms.into()),
            partition_bytes: config.replica_fetch_max_bytes,
            response_bytes: config.replica_fetch_response_max_bytes,
            backoff: duration(config.replica_fetch_backoff_ms.into()),
        },
    }
}

pub(super) fn compaction_memory_bytes(levels: &Levels) -> usize {
    const BYTES_MIN: usize = 1 << 20;
    let value = levels.broker_entry(&DEDUPE_BUFFER_SIZE).value;
    let configured = value.and_then(|value| value.trim().parse().ok()).unwrap_or(0);
    crate::memory::BUDGET.limit(configured).max(BYTES_MIN)
}

pub(super) fn limits(config: &BrokerConfig) -> Limits {
    let count = |value: i32| usize::try_from(value).unwrap_or(usize::MAX);
    Limits {
        request_bytes_max: count(config.socket_request_max_bytes),
        queued_bytes_max: usize::try_from(config.queued_max_request_bytes)
            .ok()
            .filter(|bytes| *bytes > 0)
            .unwrap_or(usize::MAX),
        connections_max: count(config.max_connections),
        connections_per_ip_max: count(config.max_connections_per_ip),
        idle_max: u64::try_from(config.connections_max_idle_ms).map_or(Duration::MAX, Duration::from_millis),
    }
}

pub(super) fn sockets(config: &BrokerConfig) -> SocketOptions {
    SocketOptions {
        backlog: u32::try_from(config.socket_listen_backlog_size).unwrap_or_default(),
        receive_buffer_bytes: u32::try_from(config.socket_receive_buffer_bytes).ok(),
        send_buffer_bytes: u32::try_from(config.socket_send_buffer_bytes).ok(),
    }
}

pub(super) fn duration(time_ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(time_ms).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_brokers_defaults_are_those_of_a_log() {
        let required = [("node.id", "1"), ("process.roles", "broker"), ("controller.listener.names", "C")];
        let config =
            BrokerConfig::read(&required.map(|(key, value)| (key.into(), value.into())).into()).unwrap();
        assert_eq!(log_defaults(&config, &Levels::default()), Ok(LogConfig::default()));
    }

    #[test]
    fn the_dedupe_buffer_size_is_validated_and_can_change_at_run_time() {
        let sized = |value: &str| Properties::from([(DEDUPE_BUFFER_SIZE.name.to_owned(), value.to_owned())]);
        let mut levels = Levels { file: sized("2000000"), ..Levels::default() };
        assert_eq!(compaction_memory_bytes(&levels), 2_000_000);
        levels.cluster = sized("3000000");
        assert_eq!(compaction_memory_bytes(&levels), 3_000_000);

        let error = BrokerConfig::read(&sized("large")).unwrap_err();
        assert!(error.to_string().contains(DEDUPE_BUFFER_SIZE.name), "{error}");
    }
}
