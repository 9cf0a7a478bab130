//! The controller's config rules: the table of keys and this node's static configuration.

use metadata::controller::Rules;
use metadata::image::ConfigResource;
use metadata::{Holds, MetadataImage};

use crate::config::{BrokerConfig, Properties, TopicKey, Update, broker_key, check_group};

/// The table, the file, and the size of topics.
#[derive(Debug)]
pub(super) struct ConfigRules {
    file: Properties,
    topic_size: (i32, i16),
}

impl ConfigRules {
    pub(super) fn new(config: &BrokerConfig, file: Properties) -> Self {
        let replicas = i16::try_from(config.default_replication_factor).unwrap_or(i16::MAX);
        Self { file, topic_size: (config.num_partitions, replicas) }
    }

    /// The value from the file, or else the default.
    fn static_value(&self, key: &str) -> Option<String> {
        let default = || broker_key(key)?.default;
        self.file.get(key).map(String::as_str).or_else(default).map(str::to_owned)
    }
}

impl Rules for ConfigRules {
    fn check(&self, resource: &ConfigResource, key: &str, value: &str) -> Result<(), String> {
        let unknown = || format!("there is no config {key} of this kind");
        let key = match resource {
            ConfigResource::Topic(_) => TopicKey::find(key).map(|found| found.key).ok_or_else(unknown)?,
            ConfigResource::Broker(id) => {
                let found = *broker_key(key).ok_or_else(unknown)?;
                let one_only = found.update == Update::PerBroker && id.is_none();
                if found.update == Update::ReadOnly || one_only {
                    let place = if one_only { "for individual brokers" } else { "in server.properties" };
                    return Err(format!("{key} can only be set {place}"));
                }
                if key == Holds::KEY {
                    if id.is_some() {
                        return Err(format!("{key} can only be set cluster-wide"));
                    }
                    Holds::parse(value).map_err(|error| error.to_string())?;
                }
                found
            }
            ConfigResource::Group(_) => {
                return check_group(key, value).map_err(|error| error.to_string());
            }
            ConfigResource::ClientMetrics(_) => return Ok(()),
        };
        key.check(value).map_err(|error| error.to_string())
    }

    fn topic_config(&self, image: &MetadataImage, topic: &str, key: &str) -> Option<String> {
        if let Some(value) = image.config(&ConfigResource::Topic(topic.into()), key) {
            return Some(value.to_owned());
        }
        let known = TopicKey::find(key)?;
        let inherited = known.synonyms.iter().find_map(|(name, _)| {
            let dynamic = image.config(&ConfigResource::Broker(None), name);
            dynamic.or_else(|| self.file.get(*name).map(String::as_str))
        });
        inherited.or(known.key.default).map(str::to_owned)
    }

    fn default(&self, resource: &ConfigResource, key: &str) -> Option<String> {
        match resource {
            ConfigResource::Topic(_) => {
                let known = TopicKey::find(key)?;
                let inherited = known.synonyms.first().and_then(|(name, _)| self.static_value(name));
                inherited.or_else(|| known.key.default.map(str::to_owned))
            }
            _ => self.static_value(key),
        }
    }

    fn topic_size(&self) -> (i32, i16) {
        self.topic_size
    }
}
