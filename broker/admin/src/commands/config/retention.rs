//! Determines whether a config change reduces a topic's retention.

use std::collections::{BTreeMap, HashSet};

use crate::client::{Config, ConfigChange, ConfigSource, Resource};

pub(in crate::commands) const TIME: &str = "retention.ms";
pub(in crate::commands) const SIZE: &str = "retention.bytes";
pub(in crate::commands) const POLICY: &str = "cleanup.policy";
pub(in crate::commands) const PRESSURE_TIME: &str = "disk.pressure.retention.ms";
const UNCLEAN: &str = "unclean.leader.election.enable";
pub(super) const REMOTE: &str = "remote.storage.enable";
const REMOTE_DELETE: &str = "remote.log.delete.on.disable";
const COMPACTION_LAG: &str = "min.compaction.lag.ms";
const TOMBSTONE_TIME: &str = "delete.retention.ms";
const MINUTES: &str = "log.retention.minutes";
const HOURS: &str = "log.retention.hours";

/// The topic configs that affect which records are retained.
pub(super) const TOPIC_KEYS: [&str; 9] =
    [TIME, SIZE, POLICY, COMPACTION_LAG, TOMBSTONE_TIME, PRESSURE_TIME, UNCLEAN, REMOTE, REMOTE_DELETE];

/// The topic key that a change of `key` on `resource` affects, if it is one of [`TOPIC_KEYS`].
pub(super) fn topic_key(resource: &Resource, key: &str) -> Option<&'static str> {
    let key = match resource {
        Resource::Topic(_) => key,
        Resource::Broker(_) | Resource::Cluster => {
            key.strip_prefix("log.cleaner.").or(key.strip_prefix("log.")).unwrap_or(key)
        }
        _ => return None,
    };
    TOPIC_KEYS.into_iter().find(|known| *known == key)
}

/// The values of a topic's retention configs. A missing key means that its value is unknown.
#[derive(Clone, Debug, Default)]
pub(super) struct Retention(BTreeMap<&'static str, String>);

/// How a config change reduces a topic's retention.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tightening {
    /// The new `retention.ms`, if it is shorter.
    pub(super) time_ms: Option<i64>,
    /// The new `retention.bytes`, if it is smaller.
    pub(super) size_bytes: Option<i64>,
    /// Whether the change may delete any record, so that only the whole log bounds the loss.
    pub(super) may_delete_any: bool,
    /// Whether the change may delete the records that are only in remote storage.
    pub(super) may_delete_remote: bool,
    /// Warnings about possible data loss that cannot be expressed as a record count.
    pub(super) warnings: Vec<&'static str>,
}

impl Tightening {
    /// Merges the effects of one config change on two brokers, keeping the stricter limits and all warnings.
    pub(super) fn merge(mut self, other: Self) -> Self {
        self.time_ms = self.time_ms.into_iter().chain(other.time_ms).min();
        self.size_bytes = self.size_bytes.into_iter().chain(other.size_bytes).min();
        self.may_delete_any |= other.may_delete_any;
        self.may_delete_remote |= other.may_delete_remote;
        self.warnings.extend(other.warnings);
        self
    }
}

impl Retention {
    pub(super) fn new(configs: &BTreeMap<String, Config>) -> Self {
        // Give a key that the broker does not report an empty value, which means that the config deletes nothing.
        // Leaving the key out would mean that its value is unknown.
        let value = |key| configs.get(key).and_then(|config| config.value.clone()).unwrap_or_default();
        Self(TOPIC_KEYS.into_iter().map(|key| (key, value(key))).collect())
    }

    /// Computes a topic's effective retention on one broker, from the topic's `configs` and that broker's configs,
    /// `broker`. Values that the topic does not override are taken from `broker`, because `configs` shows the
    /// defaults of whichever broker served the request, and defaults can differ between brokers.
    pub(super) fn on_broker(configs: &BTreeMap<String, Config>, broker: &BTreeMap<String, Config>) -> Self {
        let mut retention = Self::new(configs);
        for (key, value) in &mut retention.0 {
            if configs.get(*key).is_some_and(|config| config.source == ConfigSource::Own) {
                continue;
            }
            let found = broker_default(key, broker).and_then(|(name, value)| in_topic_unit(&name, &value));
            *value = found.unwrap_or_else(|| value.clone());
        }
        retention
    }

    /// Updates this topic's retention values to what they would be after `change` is made to `key` on `resource` (the
    /// topic, a broker or the cluster). `changed` is the key's current entry on `resource`, and `config` is its entry
    /// on the topic. A broker or cluster change has no effect if the topic overrides the key.
    pub(super) fn apply(
        &mut self,
        key: &'static str,
        change: &ConfigChange,
        (resource, changed): (&Resource, Option<&Config>),
        config: Option<&Config>,
    ) {
        let is_own =
            |config: Option<&Config>| config.is_some_and(|config| config.source == ConfigSource::Own);
        let is_overridden = !matches!(resource, Resource::Topic(_)) && is_own(config);
        if is_overridden || (*change == ConfigChange::Unset && !is_own(changed)) {
            return;
        }

        self.0.remove(key);
        let value = match change {
            ConfigChange::Set(value) => Some(value.clone()),
            // These cases need no handling. `cleanup.policy` is the only list among the retention configs, and an
            // append or subtract on it has already been converted to a `Set`.
            ConfigChange::Append(_) | ConfigChange::Subtract(_) => None,
            ConfigChange::Unset => inherited(key, changed),
        };
        self.0.extend(value.map(|value| (key, value)));
    }

    pub(super) fn compared_to(&self, before: &Self) -> Option<Tightening> {
        let lowered =
            |key| self.limit(key).filter(|limit| before.limit(key).is_none_or(|before| *limit < before));
        let gains = |key, word| self.has(key, word) && !before.has(key, word);
        let number = |retention: &Self, key| retention.0.get(key)?.trim().parse::<i64>().ok();
        let compacts_sooner = |key| {
            self.has(POLICY, "compact")
                && number(self, key).zip(number(before, key)).is_some_and(|(new, old)| new < old)
        };
        let of_any_record = [
            (self.0.len() < TOPIC_KEYS.len(), "The inherited value is unknown, and may delete records."),
            (
                gains(POLICY, "compact"),
                "Compaction deletes every record that has a newer one with its key, and every record without a key.",
            ),
            (compacts_sooner(COMPACTION_LAG), "Compaction deletes superseded records sooner, read or not."),
            (
                compacts_sooner(TOMBSTONE_TIME),
                "Tombstones are deleted sooner, so a slow consumer may miss a deletion.",
            ),
            (
                lowered(PRESSURE_TIME).is_some(),
                "A disk that is nearly full deletes older records, read or not.",
            ),
        ];
        // This deletes nothing while a partition has a leader. The loss of one that has none is unknown.
        let of_leaderless =
            (gains(UNCLEAN, "true"), "A replica that lacks records may be elected, which loses them.");
        let may_delete_remote =
            gains(REMOTE_DELETE, "true") || (before.has(REMOTE, "true") && !self.has(REMOTE, "true"));
        let of_remote_records =
            (may_delete_remote, "Turning tiered storage off deletes the records in remote storage.");
        let warnings = of_any_record.into_iter().chain([of_leaderless, of_remote_records]);
        let tightening = Tightening {
            time_ms: lowered(TIME),
            size_bytes: lowered(SIZE),
            may_delete_any: of_any_record.iter().any(|(applies, _)| *applies),
            may_delete_remote,
            warnings: warnings.filter_map(|(applies, text)| applies.then_some(text)).collect(),
        };
        (tightening != Tightening::default()).then_some(tightening)
    }

    fn has(&self, key: &str, word: &str) -> bool {
        self.0.get(key).is_some_and(|list| list.split(',').any(|item| item.trim().eq_ignore_ascii_case(word)))
    }

    /// The retention limit under `key`, if it is in force. A negative value means unlimited.
    fn limit(&self, key: &str) -> Option<i64> {
        self.0.get(key)?.trim().parse().ok().filter(|limit| *limit >= 0 && self.has(POLICY, "delete"))
    }
}

/// Applies an `Append` or `Subtract` change to the comma-separated list `present`. Returns `None` for `Set` and
/// `Unset`.
pub(super) fn changed_list(present: &str, change: &ConfigChange) -> Option<String> {
    let (added, removed) = match change {
        ConfigChange::Append(items) => (items.as_str(), ""),
        ConfigChange::Subtract(items) => ("", items.as_str()),
        ConfigChange::Set(_) | ConfigChange::Unset => return None,
    };
    let mut excluded: HashSet<_> = removed.split(',').map(str::trim).chain([""]).collect();
    let items = present.split(',').chain(added.split(',')).map(str::trim);
    Some(Vec::from_iter(items.filter(|item| excluded.insert(item))).join(","))
}

/// The name and value of the config in `broker` from which topics inherit `key`.
pub(super) fn broker_default(key: &str, broker: &BTreeMap<String, Config>) -> Option<(String, String)> {
    let mut names = vec![format!("log.{key}"), format!("log.cleaner.{key}"), key.to_owned()];
    if key == TIME {
        names.extend([MINUTES, HOURS].map(str::to_owned));
    }
    names.into_iter().find_map(|name| Some((name.clone(), broker.get(&name)?.value.clone()?)))
}

fn inherited(key: &str, config: Option<&Config>) -> Option<String> {
    let Some((name, value)) = config?.inherited.as_ref() else {
        // Treat these three topic configs as disabled (an empty value) when they are unset. They have no broker-level
        // config to inherit from, and their defaults delete nothing.
        return [PRESSURE_TIME, REMOTE, REMOTE_DELETE].contains(&key).then(String::new);
    };
    in_topic_unit(name, value)
}

/// Converts the value of the broker config `name` to the unit of the corresponding topic config.
fn in_topic_unit(name: &str, value: &str) -> Option<String> {
    let unit_ms = match name {
        HOURS => 3_600_000,
        MINUTES => 60_000,
        _ => return Some(value.to_owned()),
    };
    Some(value.parse::<i64>().ok()?.saturating_mul(unit_ms).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(value: &str, source: ConfigSource) -> Config {
        Config {
            value: Some(value.to_owned()),
            source,
            is_sensitive: false,
            is_read_only: false,
            inherited: None,
        }
    }

    /// Applies one config change and returns how it reduces a test topic's retention. The topic overrides
    /// `retention.ms` and inherits `retention.bytes`.
    fn effect(policy: &str, resource: &Resource, key: &str, change: &ConfigChange) -> Option<Tightening> {
        let inherited = Some(("log.retention.minutes".to_owned(), "1".to_owned()));
        let configs = BTreeMap::from([
            (TIME.to_owned(), Config { inherited, ..config("100000", ConfigSource::Own) }),
            (SIZE.to_owned(), config("-1", ConfigSource::Default)),
            (POLICY.to_owned(), config(policy, ConfigSource::Own)),
        ]);
        let key = topic_key(resource, key)?;
        let before = Retention::new(&configs);
        let mut after = before.clone();
        after.apply(key, change, (resource, configs.get(key)), configs.get(key));
        after.compared_to(&before)
    }

    fn set(value: &str) -> ConfigChange {
        ConfigChange::Set(value.to_owned())
    }

    #[test]
    fn only_a_lower_limit_that_is_in_force_deletes_more() {
        let topic = Resource::Topic("t".to_owned());
        let time = |policy, change| effect(policy, &topic, TIME, &change).and_then(|it| it.time_ms);
        assert_eq!(time("delete", set("5")), Some(5));
        assert_eq!(time("delete", ConfigChange::Unset), Some(60_000));
        assert_eq!(
            [time("delete", set("200000")), time("delete", set("-1")), time("compact", set("5"))],
            [None; 3]
        );
        assert_eq!(effect("delete", &topic, SIZE, &ConfigChange::Unset), None);
    }

    #[test]
    fn a_new_policy_deletes_more() {
        let topic = Resource::Topic("t".to_owned());
        let deleting = effect("compact", &topic, POLICY, &set("compact,delete"));
        assert_eq!(deleting.unwrap().time_ms, Some(100_000));
        assert!(
            effect("delete", &topic, POLICY, &set("compact")).unwrap().warnings[0].contains("Compaction")
        );
        assert!(
            effect("compact", &topic, POLICY, &ConfigChange::Unset).unwrap().warnings[0].contains("unknown")
        );
        assert_eq!(effect("compact,delete", &topic, POLICY, &set("compact")), None);
    }

    #[test]
    fn a_shorter_compaction_lag_or_life_of_tombstones_deletes_more_of_a_compacted_topic() {
        for (policy, key) in
            [("compact", COMPACTION_LAG), ("compact", TOMBSTONE_TIME), ("delete", COMPACTION_LAG)]
        {
            let configs = [(POLICY, policy), (key, "1000")];
            let configs =
                configs.map(|(key, value)| (key.to_owned(), config(value, ConfigSource::Own))).into();
            let before = Retention::new(&configs);
            let mut after = before.clone();
            after.apply(key, &set("0"), (&Resource::Topic("t".into()), configs.get(key)), configs.get(key));
            assert_eq!(after.compared_to(&before).is_some_and(|it| it.may_delete_any), policy == "compact");
        }
        assert_eq!(topic_key(&Resource::Cluster, "log.cleaner.min.compaction.lag.ms"), Some(COMPACTION_LAG));
    }

    #[test]
    fn a_list_gains_and_loses_items() {
        let append = ConfigChange::Append("delete, compact".to_owned());
        assert_eq!(changed_list("compact", &append).unwrap(), "compact,delete");
        let subtract = ConfigChange::Subtract("delete".to_owned());
        assert_eq!(changed_list("compact,delete", &subtract).unwrap(), "compact");
    }

    #[test]
    fn leaving_tiered_storage_deletes_more() {
        let configs = [REMOTE, REMOTE_DELETE].map(|key| (key.to_owned(), config("true", ConfigSource::Own)));
        let configs = BTreeMap::from(configs);
        let topic = Resource::Topic("t".to_owned());
        for change in [set("false"), ConfigChange::Unset] {
            let mut after = Retention::new(&configs);
            after.apply(REMOTE, &change, (&topic, configs.get(REMOTE)), configs.get(REMOTE));
            let warnings = after.compared_to(&Retention::new(&configs)).unwrap().warnings;
            assert_eq!(warnings, ["Turning tiered storage off deletes the records in remote storage."]);
        }
    }

    #[test]
    fn the_cluster_affects_only_the_keys_that_a_topic_inherits() {
        assert_eq!(effect("delete", &Resource::Cluster, "log.retention.ms", &set("5")), None);
        let sized = effect("delete", &Resource::Cluster, "log.retention.bytes", &set("5"));
        assert_eq!(sized.unwrap().size_bytes, Some(5));
    }
}
