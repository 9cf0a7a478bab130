//! The broker keys of tiered storage.

use std::time::Duration;

use tiered::{StoreConfig, StoreConfigError};

use super::BrokerConfig;
use super::key::Kind::{Boolean, Int, Long, Text};
use super::key::{ConfigError, Properties};
use super::table::keys;

/// The prefix of the config keys that are passed to the object store client.
pub(super) const OPTION_PREFIX: &str = "rsm.config.";
const URL: &str = "remote.log.storage.url";

keys! {
    /// The typed values of the keys of tiered storage.
    TieringConfig,
    /// The definitions of the tiered storage keys.
    TIERING,
    []

    /// Whether topics may use tiered storage. Controllers need it too.
    is_enabled: bool = "remote.log.storage.system.enable", Boolean, Some("false"), ReadOnly;
    /// Place of the remote segments: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or a directory
    /// that all brokers share. Keys that begin with rsm.config. are its options.
    url: Option<String> = "remote.log.storage.url", Text, None, ReadOnly;
    /// Time without progress after which a request to remote storage fails.
    request_timeout_ms: i64 = "remote.log.storage.request.timeout.ms", Long(1), Some("30000"), ReadOnly;
    /// Interval at which segments are copied, offloaded and expired. A directory that is short of space does not wait.
    task_interval_ms: i64 = "remote.log.manager.task.interval.ms", Long(1), Some("30000"), ReadOnly;
    /// Maximum number of 4 MiB parts that a broker uploads at a time.
    parallel_uploads: i32 = "remote.log.manager.copier.thread.pool.size", Int(1), Some("10"), ClusterWide;
    /// Rate shared by all uploads of a broker.
    copy_bytes_per_second: i64 = "remote.log.manager.copy.max.bytes.per.second", Long(1), Some("9223372036854775807"), ClusterWide;
    /// Rate shared by all fetches of remote records from a broker.
    fetch_bytes_per_second: i64 = "remote.log.manager.fetch.max.bytes.per.second", Long(1), Some("9223372036854775807"), ClusterWide;
    /// Maximum number of reads that wait for remote storage. Further fetches get no records from it.
    pending_reads_max: i32 = "remote.log.reader.max.pending.tasks", Int(1), Some("100"), ReadOnly;
    /// Time that a fetch waits for remote records, even if its own maximum wait is shorter.
    fetch_max_wait_ms: i32 = "remote.fetch.max.wait.ms", Int(1), Some("500"), ClusterWide;
    /// Timeout of a search by time in remote storage, if the request has none.
    list_offsets_timeout_ms: i64 = "remote.list.offsets.request.timeout.ms", Long(1), Some("30000"), ClusterWide;
    /// Default for local.retention.bytes.
    local_retention_bytes: i64 = "log.local.retention.bytes", Long(-2), Some("-2"), ClusterWide;
    /// Default for local.retention.ms.
    local_retention_ms: i64 = "log.local.retention.ms", Long(-2), Some("-2"), ClusterWide;
    /// Default for remote.copy.lag.bytes.
    copy_lag_bytes: i64 = "log.remote.copy.lag.bytes", Long(-1), Some("-1"), ClusterWide;
    /// Default for remote.copy.lag.ms.
    copy_lag_ms: i64 = "log.remote.copy.lag.ms", Long(-1), Some("0"), ClusterWide;
}

/// The object store settings, if tiered storage is enabled.
pub(crate) fn store_config(
    config: &BrokerConfig,
    properties: &Properties,
) -> Result<Option<StoreConfig>, ConfigError> {
    if !config.tiering.is_enabled || !config.process_roles.iter().any(|role| role == "broker") {
        return Ok(None);
    }
    let url = config.tiering.url.clone().filter(|url| !url.is_empty()).ok_or_else(|| {
        let allowed = format!(
            "it needs {URL}. Plimsoll loads no storage plugin, and cannot read segments that Kafka has tiered"
        );
        ConfigError::new("remote.log.storage.system.enable", "true", allowed)
    })?;
    let options = properties
        .iter()
        .filter_map(|(key, value)| Some((key.strip_prefix(OPTION_PREFIX)?.to_owned(), value.clone())));
    let timeout = Duration::from_millis(config.tiering.request_timeout_ms.unsigned_abs());
    Ok(Some(StoreConfig { url, options: options.collect(), timeout }))
}

/// Converts the object store client's error to a `ConfigError`, omitting values that may be secret.
pub(crate) fn store_error(store: &StoreConfig, error: &StoreConfigError) -> ConfigError {
    match error {
        StoreConfigError::UnknownOption { name, .. } => {
            ConfigError::new(&format!("{OPTION_PREFIX}{name}"), "", error.to_string())
        }
        StoreConfigError::Endpoint { name } => match store.options.get(name) {
            Some(value) => {
                let shown = if value.contains('@') { "..." } else { value };
                ConfigError::new(&format!("{OPTION_PREFIX}{name}"), shown, error.to_string())
            }
            None => ConfigError::new(name, "...", error.to_string()),
        },
        StoreConfigError::Unprintable { name } => {
            let prefix = if store.options.contains_key(name) { OPTION_PREFIX } else { "" };
            ConfigError::new(&format!("{prefix}{name}"), "...", error.to_string())
        }
        _ if store.url.contains(['@', '?']) => ConfigError::new(URL, "...", error.to_string()),
        _ => ConfigError::new(URL, &store.url, error.to_string()),
    }
}

pub(super) fn check_store(config: &BrokerConfig, properties: &Properties) -> Result<(), ConfigError> {
    store_config(config, properties)?
        .map_or(Ok(()), |store| store.check().map_err(|error| store_error(&store, &error)))
}
