//! Rejects broker config values that Kafka allows in `server.properties` but not as dynamic updates.

use super::group_bounds::bounds;
use super::key::ConfigError;
use super::levels::{Levels, broker_key};

/// Keys that cannot be set to 0 dynamically: brokers would delete every record or refuse every connection.
const POSITIVE: [&str; 3] = ["log.retention.ms", "max.connections", "max.connection.creation.rate"];
const PER_IP: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";

/// Validates a dynamic broker config update. `levels` holds the configs as they would be after the update.
pub(crate) fn check_dynamic(levels: &Levels, changed: &[&str]) -> Result<(), ConfigError> {
    let value =
        |key: &str| broker_key(key).and_then(|key| levels.broker_entry(key).value).unwrap_or_default();
    let number = |key: &str| value(key).trim().parse::<i32>().ok();
    let is_dynamic = |key: &str| levels.broker.contains_key(key) || levels.cluster.contains_key(key);
    for key in changed.iter().copied() {
        if POSITIVE.contains(&key) && is_dynamic(key) && number(key) == Some(0) {
            return Err(ConfigError::new(key, "0", "it must not be 0"));
        }
        if [PER_IP, OVERRIDES].contains(&key)
            && number(PER_IP) == Some(0)
            && value(OVERRIDES).trim().is_empty()
        {
            return Err(ConfigError::new(PER_IP, "0", format!("without {OVERRIDES}, nobody could connect")));
        }
        if let Some(group_key) = key.strip_prefix("group.").filter(|_| is_dynamic(key))
            && let Some((range, number)) = bounds(group_key, &levels.effective()?.groups).zip(number(key))
            && !range.contains(&number)
        {
            let allowed = format!("this cluster allows {} to {}", range.start(), range.end());
            return Err(ConfigError::new(key, &value(key), allowed));
        }
    }
    Ok(())
}
