//! Translates deprecated keys and legacy values as Kafka does.

use super::key::{Properties, items};

/// Maps each deprecated key to its replacement keys. The deprecated key's value is copied to every replacement that
/// is not set.
pub(super) const RENAMED: &[(&str, &[&str])] = &[
    ("broker.id", &["node.id"]),
    ("delegation.token.master.key", &["delegation.token.secret.key"]),
    (
        "log.message.timestamp.difference.max.ms",
        &["log.message.timestamp.before.max.ms", "log.message.timestamp.after.max.ms"],
    ),
];

/// The keys for which any negative value means unlimited retention.
const RETENTION_TIMES: [&str; 3] = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"];

pub(super) fn translate(properties: &mut Properties) {
    // Ignore `broker.id=-1`, the old default that asked ZooKeeper to generate an id.
    properties.retain(|key, value| key != "broker.id" || value != "-1");
    for (former, current) in RENAMED {
        let Some(value) = properties.get(*former).cloned() else { continue };
        for key in *current {
            properties.entry((*key).to_owned()).or_insert_with(|| value.clone());
        }
    }
    // Remove `broker.id` only if it equals `node.id`. A different value is kept so that validation rejects it.
    if properties.get("broker.id") == properties.get("node.id") {
        properties.remove("broker.id");
    }
    // Strip any `LISTENER://` prefix from the bootstrap servers, because Kafka ignores it.
    if let Some(servers) = properties.get_mut("controller.quorum.bootstrap.servers") {
        let addresses =
            items(servers).map(|text| text.split_once("://").map_or(text, |(_, address)| address));
        *servers = addresses.collect::<Vec<_>>().join(",");
    }
    for key in RETENTION_TIMES {
        if let Some(value) = properties.get_mut(key).filter(|value| value.parse().is_ok_and(i64::is_negative))
        {
            *value = "-1".to_owned();
        }
    }
}
