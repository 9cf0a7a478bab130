//! Resolves a config's effective value from the levels at which it can be set: topic or group, broker, cluster, and
//! `server.properties`.

use metadata::MetadataImage;
use metadata::image::ConfigResource;
use wire::ids::BrokerId;

use super::broker::{BROKER, BrokerConfig};
use super::inert::INERT;
use super::key::{ConfigError, Key, Properties, Update};
use super::topic::{TOPIC, TopicKey};

/// The source of a value, with the protocol's codes. Apart from `Group`, a lower code takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Set for the topic.
    Topic = 1,
    /// A dynamic config of this broker.
    Broker = 2,
    /// A dynamic cluster-wide default.
    Cluster = 3,
    /// From `server.properties` or the command line.
    File = 4,
    /// The built-in default.
    Default = 5,
    /// Set for the group.
    Group = 8,
}

/// A config value from one source, corresponding to a synonym in DescribeConfigs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The name of the config key that supplies the value.
    pub key: &'static str,
    /// The value as it was written.
    pub value: Option<String>,
    /// The value's source, such as the topic config or `server.properties`.
    pub source: Source,
}

/// A config's effective value, and every source that sets it, in order of precedence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The value in effect.
    pub value: Option<String>,
    /// The key's synonyms, as in DescribeConfigs: each level that sets it, and the defaults of its broker keys.
    pub settings: Vec<Setting>,
}

/// A broker's configs at each level. Topic configs override them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Levels {
    /// From `server.properties` and the command line.
    pub file: Properties,
    /// The dynamic cluster-wide defaults.
    pub cluster: Properties,
    /// The dynamic configs of this broker.
    pub broker: Properties,
}

/// Omits all fields from the debug output, because the configs may contain passwords.
impl std::fmt::Debug for Levels {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Levels").finish_non_exhaustive()
    }
}

impl Levels {
    /// Combines the static properties in `file` with the dynamic broker configs in `image`. Per-broker configs are
    /// omitted if `node` is `None`.
    pub(crate) fn of(file: &Properties, image: &MetadataImage, node: Option<BrokerId>) -> Self {
        let configs = |id| {
            let resource = ConfigResource::Broker(id);
            image.configs(&resource).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        };
        let broker = if node.is_some() { configs(node) } else { Properties::new() };
        Self { file: file.clone(), cluster: configs(None), broker }
    }

    /// The broker's configuration in effect.
    ///
    /// # Errors
    /// When a value is not valid.
    pub fn effective(&self) -> Result<BrokerConfig, ConfigError> {
        let mut merged = self.file.clone();
        for key in BROKER {
            if let Some(Setting { value: Some(value), .. }) = self.settings(key).into_iter().next() {
                merged.insert(key.name.to_owned(), value);
            }
        }
        BrokerConfig::read(&merged)
    }

    /// Resolves a broker key.
    #[must_use]
    pub fn broker_entry(&self, key: &'static Key) -> Entry {
        let value = self.settings(key).into_iter().next().and_then(|setting| setting.value);
        // A duration can have several keys in different units, such as `log.retention.ms`, `log.retention.minutes`
        // and `log.retention.hours`. If `key` is the one that takes precedence, report all of them as its synonyms.
        // Otherwise report only `key` itself.
        let units =
            TOPIC.iter().find(|topic| topic.synonyms.first().is_some_and(|(name, _)| *name == key.name));
        let keys = units.map_or_else(|| vec![key], |topic| synonyms(topic).map(|(key, _)| key).collect());
        let set = keys.iter().flat_map(|key| self.settings(key));
        let defaults = keys.iter().filter(|it| it.name == key.name || lists_default(it));
        let settings = set.chain(defaults.filter_map(|key| default(key))).collect();
        Entry { value: value.or_else(|| key.default.map(str::to_owned)), settings }
    }

    /// Resolves a topic key. `own` is the topic's own value, if any.
    #[must_use]
    pub fn topic_entry(&self, key: &'static TopicKey, own: Option<&str>) -> Entry {
        self.entry(key, own.map(|value| setting(key.key.name, value, Source::Topic)))
    }

    /// Resolves a group key. `own` is the group's own value, if any.
    #[must_use]
    pub fn group_entry(&self, key: &'static TopicKey, own: Option<&str>) -> Entry {
        self.entry(key, own.map(|value| setting(key.key.name, value, Source::Group)))
    }

    fn entry(&self, key: &'static TopicKey, own: Option<Setting>) -> Entry {
        let own =
            own.map(|own| (1, Setting { value: own.value.map(|value| key.key.canonical(&value)), ..own }));
        let inherited = synonyms(key)
            .flat_map(|(key, factor)| self.settings(key).into_iter().map(move |setting| (factor, setting)));
        let settings: Vec<(i64, Setting)> = own.into_iter().chain(inherited).collect();
        let value = match settings.first() {
            Some((factor, setting)) => {
                setting.value.as_deref().map(|value| key.key.canonical(&TopicKey::convert(value, *factor)))
            }
            None => key.key.default.map(str::to_owned),
        };
        let mut settings: Vec<Setting> = settings.into_iter().map(|(_, setting)| setting).collect();
        settings
            .extend(synonyms(key).filter(|(key, _)| lists_default(key)).filter_map(|(key, _)| default(key)));
        Entry { value, settings }
    }

    /// Every topic key with its effective value. `own` looks up the topic's own values.
    pub fn topic<'a>(
        &'a self,
        own: impl Fn(&str) -> Option<&'a str> + 'a,
    ) -> impl Iterator<Item = (&'static str, String)> + 'a {
        TOPIC.iter().filter_map(move |key| {
            let value = self.topic_entry(key, own(key.key.name)).value?;
            Some((key.key.name, value))
        })
    }

    fn settings(&self, key: &'static Key) -> Vec<Setting> {
        let dynamic = key.update != Update::ReadOnly;
        let levels =
            [(&self.broker, Source::Broker), (&self.cluster, Source::Cluster), (&self.file, Source::File)];
        levels
            .into_iter()
            .filter(|(_, source)| dynamic || *source == Source::File)
            .filter_map(|(level, source)| Some(setting(key.name, level.get(key.name)?, source)))
            .collect()
    }
}

/// The broker keys that `key` inherits from, each with the multiplier that converts its value to the unit of
/// `key`.
fn synonyms(key: &TopicKey) -> impl Iterator<Item = (&'static Key, i64)> {
    key.synonyms.iter().filter_map(|(name, factor)| Some((broker_key(name)?, *factor)))
}

/// Whether DescribeConfigs lists this key's default among the synonyms of other keys. The exceptions match Kafka.
fn lists_default(key: &Key) -> bool {
    !["log.roll.hours", "log.roll.jitter.hours"].contains(&key.name)
}

fn default(key: &'static Key) -> Option<Setting> {
    Some(setting(key.name, key.default?, Source::Default))
}

fn setting(key: &'static str, value: &str, source: Source) -> Setting {
    Setting { key, value: Some(value.to_owned()), source }
}

/// Looks up the definition of a broker config by name.
#[must_use]
pub fn broker_key(name: &str) -> Option<&'static Key> {
    BROKER.iter().chain(INERT).find(|key| key.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn properties(entries: &[(&str, &str)]) -> Properties {
        entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn the_nearest_level_wins_and_all_are_listed() {
        let levels = Levels {
            file: properties(&[("log.retention.hours", "2"), ("log.retention.bytes", "7")]),
            cluster: properties(&[("log.retention.ms", "5000")]),
            broker: Properties::new(),
        };
        let retention = TopicKey::find("retention.ms").unwrap();
        let entry = levels.topic_entry(retention, None);
        assert_eq!(entry.value.as_deref(), Some("5000"));
        assert_eq!(
            entry.settings.iter().map(|setting| (setting.key, setting.source)).collect::<Vec<_>>(),
            [
                ("log.retention.ms", Source::Cluster),
                ("log.retention.hours", Source::File),
                ("log.retention.hours", Source::Default)
            ]
        );
        assert_eq!(levels.topic_entry(retention, Some("1")).value.as_deref(), Some("1"));
        let levels = Levels { cluster: Properties::new(), ..levels };
        assert_eq!(levels.topic_entry(retention, None).value.as_deref(), Some("7200000"));
    }

    #[test]
    fn what_cannot_change_at_run_time_is_taken_from_the_file_only() {
        let levels = Levels {
            file: properties(&[("node.id", "1"), ("process.roles", "broker")]),
            cluster: properties(&[("node.id", "2"), ("message.max.bytes", "9")]),
            broker: properties(&[("message.max.bytes", "8")]),
        };
        let config = levels.effective().unwrap();
        assert_eq!((config.node_id, config.message_max_bytes), (1, 8));
    }
}
