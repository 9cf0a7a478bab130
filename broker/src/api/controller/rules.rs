//! Validates config changes on the controller, using the config definitions and this node's static configuration.

use kafka_protocol::ResponseError;
use metadata::controller::{ApiError, EffectiveConfig, Rules};
use metadata::image::ConfigResource;
use metadata::{Holds, MetadataImage};

use crate::config::{
    BrokerConfig, Key, Kind, Levels, Properties, Source, TOPIC, TopicKey, TopicTiering, Update, broker_key,
    check_dynamic, check_enforced, check_group, check_group_configs, client_conditions, client_metrics_key,
    group_key, is_tiered, listener_key,
};

/// The keys for the shortest and the longest compaction lag, of topics and of brokers.
const COMPACTION_LAGS: [&str; 4] = [
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "log.cleaner.min.compaction.lag.ms",
    "log.cleaner.max.compaction.lag.ms",
];

/// Validates configs against the key tables and the static configuration, and supplies the defaults for new
/// topics.
pub(super) struct ConfigRules {
    file: Properties,
    config: BrokerConfig,
    topic_size: (i32, i16),
}

/// Omits all fields from the debug output, because the configuration may contain passwords.
impl std::fmt::Debug for ConfigRules {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConfigRules").finish_non_exhaustive()
    }
}

impl ConfigRules {
    pub(super) fn new(config: &BrokerConfig, file: Properties) -> Self {
        let replicas = i16::try_from(config.default_replication_factor).unwrap_or(i16::MAX);
        Self { file, config: config.clone(), topic_size: (config.num_partitions, replicas) }
    }

    /// The key's value in the properties file, or else its default.
    fn static_value(&self, key: &str) -> Option<String> {
        let default = || broker_key(key).or_else(|| listener_key(key))?.default;
        self.file.get(key).map(String::as_str).or_else(default).map(str::to_owned)
    }
}

/// The definition of a key for this kind of resource.
fn definition(resource: &ConfigResource, key: &str) -> Option<&'static Key> {
    let found = match resource {
        ConfigResource::Broker(_) => return broker_key(key).or_else(|| listener_key(key)),
        ConfigResource::Topic(_) => TopicKey::find(key),
        ConfigResource::Group(_) => group_key(key),
        ConfigResource::ClientMetrics(_) => client_metrics_key(key),
    };
    found.map(|found| &found.key)
}

fn check_broker_level(key: &Key, is_default: bool, value: &str) -> Result<(), String> {
    let place = match key.update {
        Update::ReadOnly => "in server.properties",
        Update::PerBroker if is_default => "for individual brokers",
        _ if key.name == Holds::KEY && !is_default => "cluster-wide",
        _ if key.name == Holds::KEY => {
            return Holds::parse(value).map(drop).map_err(|error| error.to_string());
        }
        _ => return Ok(()),
    };
    Err(format!("{} can only be set {place}", key.name))
}

fn check_listener_key(name: &str, value: &str) -> Result<(), String> {
    match listener_key(name) {
        Some(key) if key.name == name && key.update != Update::ReadOnly => {
            Err(format!("{name} can only be changed for one listener, as listener.name.LISTENER.{name}"))
        }
        Some(_) => {
            check_enforced(&[(name.to_owned(), value.to_owned())].into()).map_err(|error| error.to_string())
        }
        None => Ok(()),
    }
}

fn check_compaction_lags(
    levels: &Levels,
    image: &MetadataImage,
    resource: &ConfigResource,
) -> Result<(), String> {
    let lag = |name| {
        let entry = levels.topic_entry(TopicKey::find(name)?, image.config(resource, name));
        entry.value?.parse::<i64>().ok()
    };
    match (lag("min.compaction.lag.ms"), lag("max.compaction.lag.ms")) {
        (Some(min), Some(max)) if min > max => {
            Err(format!("min.compaction.lag.ms ({min}) must not exceed max.compaction.lag.ms ({max})"))
        }
        _ => Ok(()),
    }
}

impl Rules for ConfigRules {
    fn check(&self, resource: &ConfigResource, key: &str, value: &str) -> Result<(), String> {
        if matches!(resource, ConfigResource::Broker(_)) {
            check_listener_key(key, value)?;
        }
        let key =
            definition(resource, key).ok_or_else(|| format!("there is no config {key} of this kind"))?;
        let checked = match resource {
            ConfigResource::Broker(id) => {
                check_broker_level(key, id.is_none(), value)?;
                key.check(value)
            }
            ConfigResource::Group(_) => check_group(key.name, value),
            ConfigResource::ClientMetrics(_) if key.name == "match" => client_conditions(value).map(drop),
            _ => key.check(value),
        };
        checked.map_err(|error| error.to_string())
    }

    fn error_for(&self, resource: &ConfigResource, key: &str, value: &str) -> ResponseError {
        let is_out_of_range = key == "interval.ms" && value.trim().parse::<i32>().is_ok();
        match resource {
            ConfigResource::Broker(_) if key != Holds::KEY => ResponseError::InvalidRequest,
            ConfigResource::ClientMetrics(_) if is_out_of_range || client_metrics_key(key).is_none() => {
                ResponseError::InvalidRequest
            }
            _ => ResponseError::InvalidConfig,
        }
    }

    /// Checks the constraints between configs. Only conflicts that involve a changed key are errors, so that an
    /// existing conflict cannot block a change that frees disk space.
    fn check_together(
        &self,
        image: &MetadataImage,
        resource: &ConfigResource,
        changed: &[&str],
    ) -> Result<(), ApiError> {
        let node = if let ConfigResource::Broker(id) = resource { *id } else { None };
        let mut checked = Ok(());
        if changed.iter().any(|key| COMPACTION_LAGS.contains(key)) {
            checked = check_compaction_lags(&Levels::of(&self.file, image, node), image, resource);
        }
        if changed.iter().any(|key| key.starts_with("log.dir.watermark.")) {
            let config = Levels::of(&self.file, image, node).effective();
            checked = checked
                .and(config.and_then(|config| config.pressure.check()).map_err(|error| error.to_string()));
        }
        if let ConfigResource::Broker(_) = resource {
            let dynamic = check_dynamic(&Levels::of(&self.file, image, node), changed);
            checked = checked.and(dynamic.map_err(|error| error.to_string()));
        }
        if let ConfigResource::Topic(topic) = resource
            && is_tiered(image, topic)
            && changed.iter().any(|key| TopicTiering::KEYS.contains(key))
        {
            let tiering = TopicTiering::read(&Levels::of(&self.file, image, None), image, topic);
            checked = checked.and(tiering.check(self.config.tiering.is_enabled));
        }
        if let ConfigResource::Group(_) = resource {
            let own =
                image.configs(resource).map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            checked = check_group_configs(&own, changed, &self.config).map_err(|error| error.to_string());
        }
        checked.map_err(|message| ApiError::new(self.error_for(resource, "", ""), message))
    }

    fn check_change(
        &self,
        before: &MetadataImage,
        after: &MetadataImage,
        resource: &ConfigResource,
    ) -> Result<(), ApiError> {
        match resource {
            ConfigResource::Topic(topic) if is_tiered(before, topic) => {
                TopicTiering::read(&Levels::default(), after, topic)
                    .check_after_enabled()
                    .map_err(|message| ApiError::new(ResponseError::InvalidConfig, message))
            }
            _ => Ok(()),
        }
    }

    fn is_list(&self, resource: &ConfigResource, key: &str) -> bool {
        definition(resource, key).is_some_and(|key| matches!(key.kind, Kind::List | Kind::SomeOf(_)))
    }

    fn effective_topic_configs(&self, image: &MetadataImage, topic: &str) -> Vec<EffectiveConfig> {
        let levels = Levels::of(&self.file, image, None);
        let resource = ConfigResource::Topic(topic.into());
        let configs = TOPIC.iter().map(|key| {
            let entry = levels.topic_entry(key, image.config(&resource, key.key.name));
            let source = entry.settings.first().map_or(Source::Default, |setting| setting.source);
            EffectiveConfig { name: key.key.name.to_owned(), value: entry.value, source: source as i8 }
        });
        configs.collect()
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
