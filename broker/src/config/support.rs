//! Determines whether Plimsoll supports a `server.properties` key, and suggests the closest known key for an unknown
//! one.

use super::broker::BROKER;
use super::key::{Properties, items};
use super::legacy::RENAMED;
use super::listener::split_prefix;
use super::listener_keys::{LISTENER, listener_key};
use super::topic::TopicKey;
use super::unimplemented::{IRRELEVANT, KeyGroup, REFUSED, UNSUPPORTED};

/// The key prefixes of Kafka's tiered storage plugins. Keys under `rsm.config.` are passed to the object store
/// client, which validates them.
const TIERED_PREFIXES: [&str; 3] = ["rlmm.config.", "rsm.config.", "remote.log.metadata."];
/// Keys that Kafka also accepts per listener. Plimsoll applies one value to all listeners.
const PER_LISTENER: [&str; 2] = ["max.connections", "max.connection.creation.rate"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Support {
    Implemented,
    Irrelevant,
    /// The key is not implemented. A value other than `harmless` is ignored with a warning.
    Unsupported {
        reason: &'static str,
        harmless: &'static str,
    },
    /// The key is not implemented and is unsafe to ignore. A value other than `harmless` prevents start-up.
    Refused {
        reason: &'static str,
        harmless: &'static str,
    },
}

/// Returns Plimsoll's level of support for a key, or `None` if neither Kafka nor Plimsoll knows the key. `name` may
/// have a listener prefix.
pub(super) fn support(name: &str) -> Option<Support> {
    let Some((_, rest)) = split_prefix(name) else { return general(name) };
    if PER_LISTENER.contains(&rest) {
        let reason = "Connection limits apply to all listeners together.";
        return Some(Support::Unsupported { reason, harmless: "" });
    }
    // Also try without a SASL mechanism prefix, as in `listener.name.LISTENER.MECHANISM.KEY`.
    let found = general(rest).or_else(|| general(rest.split_once('.')?.1))?;
    let is_read = listener_key(name).is_some() || security::sasl::reads_key(name);
    (found != Support::Implemented || is_read).then_some(found)
}

fn general(name: &str) -> Option<Support> {
    let find = |groups: &'static [KeyGroup<(&str, &str)>]| {
        groups
            .iter()
            .find_map(|group| Some((group.reason, group.keys.iter().find(|(key, _)| *key == name)?.1)))
    };
    if let Some((reason, harmless)) = find(REFUSED) {
        Some(Support::Refused { reason, harmless })
    } else if let Some((reason, harmless)) = find(UNSUPPORTED) {
        Some(Support::Unsupported { reason, harmless })
    } else if IRRELEVANT.iter().any(|group| group.keys.contains(&name))
        || TIERED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    {
        Some(Support::Irrelevant)
    } else {
        let is_read = implemented().any(|key| key == name) || name.starts_with("config.providers.");
        is_read.then_some(Support::Implemented)
    }
}

/// Whether `value` is empty or equivalent to `harmless`, the value that is safe to ignore.
pub(super) fn is_harmless(value: &str, harmless: &str) -> bool {
    let sorted = |text| {
        let mut items: Vec<String> = items(text).map(str::to_ascii_lowercase).collect();
        items.sort();
        items
    };
    value.trim().is_empty() || sorted(value) == sorted(harmless)
}

fn implemented() -> impl Iterator<Item = &'static str> {
    let tables = BROKER.iter().chain(LISTENER).map(|key| key.name);
    let renamed = RENAMED.iter().map(|(former, _)| *former);
    tables.chain(renamed).chain(security::sasl::keys()).chain(["config.providers"])
}

fn unimplemented() -> impl Iterator<Item = &'static str> {
    let with_values = UNSUPPORTED.iter().chain(REFUSED).flat_map(|group| group.keys).map(|(key, _)| *key);
    with_values.chain(IRRELEVANT.iter().flat_map(|group| group.keys).copied())
}

/// Keys unknown to both Kafka and Plimsoll, each with the closest known key.
pub(crate) fn unknown_keys(properties: &Properties) -> impl Iterator<Item = (&str, Option<String>)> {
    properties.keys().filter(|key| support(key).is_none()).map(|key| (key.as_str(), nearest(key)))
}

/// Suggests a replacement for an unknown key: a key with a similar spelling or, if `name` is a topic config, the
/// equivalent broker config.
pub(super) fn nearest(name: &str) -> Option<String> {
    let Some((listener, rest)) = split_prefix(name) else { return nearest_general(name).map(str::to_owned) };
    let is_known = |key: &String| support(key).is_some();
    let with_mechanism = || {
        let (mechanism, rest) = rest.split_once('.')?;
        Some(format!("listener.name.{listener}.{mechanism}.{}", nearest_general(rest)?)).filter(is_known)
    };
    // Keep the listener prefix in the suggestion only if the suggested key accepts one.
    let own = nearest_general(rest).map(|key| (format!("listener.name.{listener}.{key}"), key));
    let own = own.map(|(prefixed, key)| if is_known(&prefixed) { prefixed } else { key.to_owned() });
    own.or_else(with_mechanism)
}

fn nearest_general(name: &str) -> Option<&'static str> {
    // Normalize the environment variable spelling, so that `KAFKA_LOG_DIRS` suggests `log.dirs`.
    let name = name.to_lowercase().replace(['_', '-'], ".");
    let name = name.strip_prefix("kafka.").filter(|rest| !rest.starts_with("metrics.")).unwrap_or(&name);
    let inherited = TopicKey::find(name).and_then(|key| key.synonyms.first()).map(|(broker, _)| *broker);
    let distance_max = (name.len() / 4).clamp(1, 4);
    let candidates =
        implemented().chain(unimplemented()).filter(|key| key.len().abs_diff(name.len()) <= distance_max);
    let distances = candidates.map(|key| (strsim::osa_distance(&key.to_lowercase(), name), key));
    inherited
        .or_else(|| distances.min().filter(|(distance, _)| *distance <= distance_max).map(|(_, key)| key))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    /// The keys of Kafka 3.9 to 4.4, each with its default in the last release that has it.
    fn kafkas_keys() -> BTreeMap<String, String> {
        wire::properties::parse(include_bytes!("../../tests/fixtures/kafka-broker-keys.properties"))
    }

    #[test]
    fn every_key_of_kafka_has_a_class_that_accepts_its_default() {
        let keys = kafkas_keys();
        assert!(keys.len() > 400 && keys.contains_key("zookeeper.connect"));
        for (name, default) in &keys {
            match support(name) {
                None => unreachable!("{name} has no class"),
                Some(Support::Unsupported { harmless, .. } | Support::Refused { harmless, .. }) => {
                    assert!(is_harmless(default, harmless), "{name}");
                }
                Some(Support::Implemented) if !default.is_empty() => {
                    let key = BROKER.iter().chain(LISTENER).find(|key| key.name == name);
                    assert_eq!(key.map_or(Ok(()), |key| key.check(default)), Ok(()));
                }
                Some(_) => {}
            }
        }
    }

    #[test]
    fn an_unimplemented_key_is_one_of_kafkas_and_has_one_class() {
        let keys = kafkas_keys();
        let mut seen = BTreeSet::new();
        for name in unimplemented() {
            assert!(keys.contains_key(name) && seen.insert(name), "{name}");
            assert!(!security::sasl::reads_key(name), "{name}");
        }
    }

    #[test]
    fn the_nearest_key_is_suggested() {
        for (typed, meant) in [
            ("log.retension.hours", Some("log.retention.hours")),
            ("advertised.listener", Some("advertised.listeners")),
            ("Log.Dirs", Some("log.dirs")),
            ("KAFKA_NODE_ID", Some("node.id")),
            ("retention.ms", Some("log.retention.ms")),
            ("max.message.bytes", Some("message.max.bytes")),
            ("authoriser.class.name", Some("authorizer.class.name")),
            ("listener.name.a.ssl.keystore.pasword", Some("listener.name.a.ssl.keystore.password")),
            ("listener.name.a.plain.sasl.jass.config", Some("listener.name.a.plain.sasl.jaas.config")),
            ("listener.name.a.num.partitions", Some("num.partitions")),
            ("confluent.balancer.enable", None),
            ("port", None),
        ] {
            assert_eq!((support(typed), nearest(typed).as_deref()), (None, meant), "{typed}");
        }
    }
}
