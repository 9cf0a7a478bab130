//! DescribeConfigs on brokers and controllers. It reports each config's effective value, source and synonyms.

mod listeners;

use std::collections::HashSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::controller::ApiError;
use metadata::image::ConfigResource;
use wire::address::without_credentials;
use wire::ids::{BrokerId, TopicName};

use super::loggers::{BROKER_LOGGER, check_node};
use crate::config::{
    BROKER, CLIENT_METRICS, DOUBLES, Entry, GROUP, GROUP_UNLISTED, INERT, Key, Kind, Levels, Properties,
    Setting, Source, TOPIC, TopicKey, Update,
};
use crate::log_levels;

/// The protocol's config source code for a logger's level.
const LOGGER_SOURCE: i8 = 6;
/// The protocol's config source code for a value set by a client metrics subscription.
const CLIENT_METRICS_SOURCE: i8 = 7;
/// The maximum number of non-topic or repeated resources in a request. It bounds the response size: a result is
/// about 1,000 times as large as the resource name, and even a nonexistent group gets a result.
const EXTRA_RESOURCES_MAX: usize = 2_000;

/// Builds the DescribeConfigs response of node `node_id`. `file` holds the node's static configuration.
pub(super) fn describe(
    node_id: BrokerId,
    file: &Properties,
    image: &MetadataImage,
    request: &DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let view = View { node_id, image, levels: Levels::of(file, image, Some(node_id)), request };
    let mut topics = HashSet::new();
    let mut extra = 0;
    let results = request.resources.iter().map(|resource| {
        let described = view.resource(resource, || {
            let is_topic =
                matches!(ConfigResource::new(resource.resource_type, ""), Some(ConfigResource::Topic(_)));
            extra += usize::from(!(is_topic && topics.insert(&resource.resource_name)));
            extra <= EXTRA_RESOURCES_MAX
        });
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        match described {
            Ok(mut configs) => {
                // An empty list of keys means all keys, like a null list.
                let keys: HashSet<_> = resource.configuration_keys.iter().flatten().collect();
                configs.retain(|config| keys.is_empty() || keys.contains(&config.name));
                configs.shrink_to_fit();
                result.with_configs(configs)
            }
            Err(refusal) => result.with_error_code(refusal.error.code()).with_error_message(refusal.text()),
        }
    });
    DescribeConfigsResponse::default().with_results(results.collect())
}

struct View<'a> {
    node_id: BrokerId,
    image: &'a MetadataImage,
    levels: Levels,
    request: &'a DescribeConfigsRequest,
}

impl View<'_> {
    /// Describes one resource. After a successful lookup, `admit` is called to check the limit on resources per
    /// request. If it returns false, the result is POLICY_VIOLATION.
    fn resource(
        &self,
        requested: &DescribeConfigsResource,
        admit: impl FnOnce() -> bool,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
        let resource = self.find(requested.resource_type, &requested.resource_name)?;
        if !admit() {
            let message =
                format!("one request may describe each topic once and {EXTRA_RESOURCES_MAX} other resources");
            return Err(ApiError::new(ResponseError::PolicyViolation, message));
        }
        let Some(resource) = resource else { return Ok(loggers()) };
        let own = |key: &TopicKey| self.image.config(&resource, key.key.name);
        Ok(match &resource {
            ConfigResource::Topic(_) => self.each(TOPIC, |key| self.levels.topic_entry(key, own(key))),
            ConfigResource::Group(_) => {
                let is_set = |key: &&'static TopicKey| {
                    self.levels
                        .group_entry(key, own(key))
                        .settings
                        .iter()
                        .any(|it| it.source != Source::Default)
                };
                let keys = GROUP.iter().chain(GROUP_UNLISTED.iter().filter(is_set));
                self.each(keys, |key| with_own_default(key, self.levels.group_entry(key, own(key))))
            }
            ConfigResource::ClientMetrics(_) => {
                as_subscription(self.each(CLIENT_METRICS, |key| self.levels.group_entry(key, own(key))))
            }
            ConfigResource::Broker(Some(_)) => BROKER
                .iter()
                .chain(INERT)
                .map(|key| self.result(key, self.levels.broker_entry(key)))
                .chain(self.listener_keys())
                .collect(),
            ConfigResource::Broker(None) => self.cluster_defaults(),
        })
    }

    /// Looks up a config resource by type and name. Returns `None` for this node's `BROKER_LOGGER` resource.
    fn find(&self, kind: i8, name: &str) -> Result<Option<ConfigResource>, ApiError> {
        if kind == BROKER_LOGGER {
            return check_node(self.node_id, name).map(|()| None);
        }
        let (error, message) = match ConfigResource::new(kind, name) {
            Some(ConfigResource::Topic(_)) if !TopicName::is_valid(name) => {
                (ResponseError::InvalidTopicException, "the topic name is not valid".to_owned())
            }
            Some(ConfigResource::Topic(_)) if self.image.topic(name).is_none() => {
                (ResponseError::UnknownTopicOrPartition, format!("there is no topic {name}"))
            }
            Some(ConfigResource::Group(_) | ConfigResource::ClientMetrics(_)) if name.is_empty() => {
                (ResponseError::InvalidRequest, "the resource name is empty".to_owned())
            }
            Some(resource @ ConfigResource::Broker(Some(_))) => {
                return check_node(self.node_id, name).map(|()| Some(resource));
            }
            Some(resource) => return Ok(Some(resource)),
            None => {
                (ResponseError::InvalidRequest, format!("there is no resource of type {kind} named `{name}`"))
            }
        };
        Err(ApiError::new(error, message))
    }

    fn each(
        &self,
        keys: impl IntoIterator<Item = &'static TopicKey>,
        entry: impl Fn(&'static TopicKey) -> Entry,
    ) -> Vec<DescribeConfigsResourceResult> {
        keys.into_iter().map(|key| self.result(&key.key, entry(key))).collect()
    }

    /// Describes the cluster-wide broker defaults. Lists only the keys that are set at that level, without
    /// synonyms from other levels.
    fn cluster_defaults(&self) -> Vec<DescribeConfigsResourceResult> {
        let levels = Levels { cluster: self.levels.cluster.clone(), ..Levels::default() };
        let set = BROKER.iter().chain(INERT).filter(|key| levels.cluster.contains_key(key.name));
        let results = set.map(|key| {
            let mut entry = levels.broker_entry(key);
            entry.settings.retain(|setting| setting.source == Source::Cluster);
            self.result(key, entry)
        });
        results.collect()
    }

    fn result(&self, key: &'static Key, entry: Entry) -> DescribeConfigsResourceResult {
        let text =
            |value: Option<String>| Some(StrBytes::from_string(without_credentials(&value?).into_owned()));
        let source = entry.settings.first().map_or(Source::Default, |setting| setting.source);
        let synonyms = entry.settings.into_iter().filter(|_| self.request.include_synonyms).map(|setting| {
            DescribeConfigsSynonym::default()
                .with_name(StrBytes::from_static_str(setting.key))
                .with_value(text(setting.value))
                .with_source(setting.source as i8)
        });
        let documentation = StrBytes::from_static_str(key.documentation.trim());
        DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_static_str(key.name))
            .with_value(text(entry.value))
            .with_read_only(key.update == Update::ReadOnly)
            .with_config_source(source as i8)
            .with_synonyms(synonyms.collect())
            .with_config_type(type_number(if DOUBLES.contains(&key.name) { Kind::Ratio } else { key.kind }))
            .with_documentation(self.request.include_documentation.then_some(documentation))
    }
}

/// Adds a group config's default value as a synonym, unless the config inherits from a broker config.
fn with_own_default(key: &TopicKey, mut entry: Entry) -> Entry {
    let value = key.key.default.map(str::to_owned);
    entry.settings.extend(key.synonyms.is_empty().then_some(Setting {
        key: key.key.name,
        value,
        source: Source::Default,
    }));
    entry
}

/// Changes the config source in `results` from "group" to "client metrics". A client metrics subscription's configs
/// are resolved by the same code as a group's, which labels them with the group source.
fn as_subscription(mut results: Vec<DescribeConfigsResourceResult>) -> Vec<DescribeConfigsResourceResult> {
    for result in &mut results {
        let synonyms = result.synonyms.iter_mut().map(|synonym| &mut synonym.source);
        let own =
            synonyms.chain([&mut result.config_source]).filter(|source| **source == Source::Group as i8);
        own.for_each(|source| *source = CLIENT_METRICS_SOURCE);
    }
    results
}

fn loggers() -> Vec<DescribeConfigsResourceResult> {
    let result = |(name, level): (String, String)| {
        DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_string(name))
            .with_value(Some(StrBytes::from_string(level)))
            .with_config_source(LOGGER_SOURCE)
            .with_config_type(type_number(Kind::Text))
    };
    log_levels::current().into_iter().map(result).collect()
}

/// The protocol's code for a config type.
fn type_number(kind: Kind) -> i8 {
    match kind {
        Kind::Boolean => 1,
        Kind::OneOf(words) if words.iter().all(|word| word.parse::<i32>().is_ok()) => 3,
        Kind::Text | Kind::OneOf(_) => 2,
        Kind::Int(_) | Kind::Between(..) => 3,
        Kind::Long(_) => 5,
        Kind::Ratio => 6,
        Kind::List | Kind::SomeOf(_) => 7,
    }
}
