//! The keys of a client metrics subscription (KIP-714).

use regex::{Regex, RegexBuilder};

use super::key::Kind::{Between, List};
use super::key::{ConfigError, items};
use super::topic::{TopicKey, keys};

keys! {
    /// Every key of a client metrics subscription.
    CLIENT_METRICS:
    /// Interval at which matching clients push their metrics.
    "interval.ms", Between(100, 3_600_000), "300000", &[];
    /// Conditions that a client must meet, as comma-separated property=regex. Without any, all clients match.
    "match", List, "", &[];
    /// Prefixes of the metrics that matching clients push, or * for all.
    "metrics", List, "", &[];
}

/// The properties of a client that a subscription can match.
pub(crate) const CLIENT_PROPERTIES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

const REGEX_BYTES_MAX: usize = 1 << 20;

pub(crate) fn client_metrics_key(name: &str) -> Option<&'static TopicKey> {
    CLIENT_METRICS.iter().find(|key| key.key.name == name)
}

/// Parses the value of `match`. A pattern must match the whole property, and the last one for a property wins.
pub(crate) fn client_conditions(value: &str) -> Result<Vec<(&'static str, Regex)>, ConfigError> {
    let mut patterns = std::collections::BTreeMap::new();
    for item in items(value) {
        let (name, pattern) = item.split_once('=').unwrap_or_default();
        let property = CLIENT_PROPERTIES.into_iter().find(|property| *property == name.trim());
        let Some(property) = property.filter(|_| !pattern.is_empty() && !pattern.contains('=')) else {
            let allowed = format!("property=regex is expected, with one of {}", CLIENT_PROPERTIES.join(", "));
            return Err(ConfigError::new("match", item, allowed));
        };
        patterns.insert(property, pattern.trim());
    }
    let compile = |pattern: &str| RegexBuilder::new(pattern).size_limit(REGEX_BYTES_MAX).build();
    let conditions = patterns.into_iter().map(|(property, pattern)| {
        // Validate the pattern by itself first: wrapping it in a group could hide unbalanced parentheses.
        let whole = compile(pattern).and_then(|_| compile(&format!("^(?:{pattern})$")));
        Ok((property, whole.map_err(|error| ConfigError::new("match", pattern, error.to_string()))?))
    });
    conditions.collect()
}
