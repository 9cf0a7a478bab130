//! The configs of topics, brokers, groups and the cluster.

use std::collections::BTreeMap;
use std::fmt;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use metadata::Holds;
use serde::Serialize;
use wire::ids::BrokerId;

use super::{Admin, Error, Peer, Results, Route, check, only, text};
use crate::terminal::printable;

/// Something that has configs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Resource {
    /// A topic.
    Topic(String),
    /// One broker.
    Broker(BrokerId),
    /// The defaults of all brokers.
    Cluster,
    /// The log levels of one broker.
    Loggers(BrokerId),
    /// A subscription to client metrics.
    ClientMetrics(String),
    /// A group.
    Group(String),
}

impl Resource {
    /// The resource type and resource name, as config requests encode them.
    fn key(&self) -> (i8, String) {
        match self {
            Self::Topic(name) => (2, name.clone()),
            Self::Broker(id) => (4, id.to_string()),
            Self::Cluster => (4, String::new()),
            Self::Loggers(id) => (8, id.to_string()),
            Self::ClientMetrics(name) => (16, name.clone()),
            Self::Group(name) => (32, name.clone()),
        }
    }

    const fn route(&self) -> Route {
        match self {
            Self::Broker(id) | Self::Loggers(id) => Route::Broker(*id),
            _ => Route::Any,
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {}", printable(name)),
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::Cluster => write!(f, "the cluster"),
            Self::Loggers(id) => write!(f, "the loggers of broker {id}"),
            Self::ClientMetrics(name) => write!(f, "subscription {}", printable(name)),
            Self::Group(name) => write!(f, "group {}", printable(name)),
        }
    }
}

/// Where a config's value was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ConfigSource {
    /// Set directly on the described resource.
    Own,
    /// Set as a dynamic config of the broker that responded.
    Broker,
    /// Set as a cluster-wide dynamic default.
    Cluster,
    /// In the `server.properties` of the broker that responded.
    File,
    /// Not set anywhere, so the built-in default applies.
    Default,
}

impl ConfigSource {
    const fn new(code: i8, resource: &Resource) -> Self {
        match (code, resource) {
            (1 | 6..=8, _) | (2, Resource::Broker(_)) | (3, Resource::Cluster) => Self::Own,
            (2, _) => Self::Broker,
            (3, _) => Self::Cluster,
            (4, _) => Self::File,
            _ => Self::Default,
        }
    }
}

/// The value of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Config {
    /// The value; `None` if the config is unset or sensitive.
    pub value: Option<String>,
    /// Where the value was set.
    pub source: ConfigSource,
    /// Whether the broker withholds the value.
    pub is_sensitive: bool,
    /// Whether changing the config requires a restart.
    pub is_read_only: bool,
    /// The name and value of the config that this one would fall back to if the resource did not override it.
    #[serde(skip)]
    pub inherited: Option<(String, String)>,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigChange {
    /// Sets the value.
    Set(String),
    /// Removes the override, so that the inherited value applies.
    Unset,
    /// Adds items, separated by commas, to a list.
    Append(String),
    /// Removes items, separated by commas, from a list.
    Subtract(String),
}

impl ConfigChange {
    fn encode(&self, key: &str) -> AlterableConfig {
        let (operation, value) = match self {
            Self::Set(value) => (0, Some(value)),
            Self::Unset => (1, None),
            Self::Append(items) => (2, Some(items)),
            Self::Subtract(items) => (3, Some(items)),
        };
        AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(operation)
            .with_value(value.map(|value| text(value)))
    }
}

impl Admin {
    /// Sends DescribeConfigs for each resource. Returns the configs named in `keys`, or all if `keys` is empty.
    pub async fn configs(
        &self,
        resources: impl IntoIterator<Item = Resource>,
        keys: &[&str],
    ) -> Results<Resource, BTreeMap<String, Config>> {
        // A broker with little memory refuses a request for the configs of many more resources.
        const RESOURCES_MAX: usize = 500;
        let send = async |peer: &Peer, resources: &[Resource]| {
            let mut described = Vec::new();
            for some in resources.chunks(RESOURCES_MAX) {
                described.extend(describe_configs(peer, some, keys).await?);
            }
            Ok(described)
        };
        self.call_each(resources, Resource::route, send).await
    }

    /// The value of `movements.held`, which `plimsoll hold` sets. It is empty on Apache Kafka, which lacks the key.
    ///
    /// # Errors
    /// If the cluster's configs cannot be described.
    pub async fn held_movements(&self) -> Result<String, Error> {
        let mut configs = only(self.configs([Resource::Cluster], &[Holds::KEY]).await)?;
        Ok(configs.remove(Holds::KEY).and_then(|config| config.value).unwrap_or_default())
    }

    /// The config `key` of some running broker, as a map without it if the broker has no such key. It is `None` if
    /// no broker runs, or that one cannot be described.
    pub(crate) async fn config_of_any_broker(
        &self,
        key: &str,
    ) -> Result<Option<BTreeMap<String, Config>>, Error> {
        let broker = self.cluster().await?.running().next().map(Resource::Broker);
        Ok(self.configs(broker, &[key]).await.into_values().flatten().next())
    }

    /// [`Self::alter_configs`] for one resource.
    ///
    /// # Errors
    /// If the changes are refused, or no broker responds in time.
    pub async fn alter_config(
        &self,
        resource: &Resource,
        changes: &BTreeMap<String, ConfigChange>,
        validate_only: bool,
    ) -> Result<(), Error> {
        only(self.alter_configs(&[(resource.clone(), changes.clone())].into(), validate_only).await)
    }

    /// Applies the config changes, atomically for each resource. With `validate_only`, the changes are only
    /// validated.
    pub async fn alter_configs(
        &self,
        changes: &BTreeMap<Resource, BTreeMap<String, ConfigChange>>,
        validate_only: bool,
    ) -> Results<Resource, ()> {
        let encode = |resource: &Resource| {
            let (kind, name) = resource.key();
            let configs = changes.get(resource).into_iter().flatten().map(|(key, change)| change.encode(key));
            AlterConfigsResource::default()
                .with_resource_type(kind)
                .with_resource_name(name.into())
                .with_configs(configs.collect())
        };
        let send = async |peer: &Peer, resources: &[Resource]| {
            let request = IncrementalAlterConfigsRequest::default()
                .with_resources(resources.iter().map(encode).collect())
                .with_validate_only(validate_only);
            let by_key = by_key(resources);
            let results = peer.call(request).await?.responses.into_iter().filter_map(|result| {
                let resource = *by_key.get(&(result.resource_type, result.resource_name.to_string()))?;
                Some((resource.clone(), check(result.error_code, result.error_message.as_deref())))
            });
            Ok(results.collect())
        };
        self.call_each(changes.keys().cloned(), Resource::route, send).await
    }
}

type Described = Vec<(Resource, Result<BTreeMap<String, Config>, Error>)>;

pub(crate) async fn describe_configs(
    peer: &Peer,
    resources: &[Resource],
    keys: &[&str],
) -> Result<Described, Error> {
    let keys = (!keys.is_empty()).then(|| keys.iter().copied().map(text).collect::<Vec<_>>());
    let encode = |resource: &Resource| {
        let (kind, name) = resource.key();
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name.into())
            .with_configuration_keys(keys.clone())
    };
    let request = DescribeConfigsRequest::default()
        .with_resources(resources.iter().map(encode).collect())
        .with_include_synonyms(true);

    let by_key = by_key(resources);
    let results = peer.call(request).await?.results.into_iter().filter_map(|result| {
        let resource = *by_key.get(&(result.resource_type, result.resource_name.to_string()))?;
        let configs = result.configs.iter().map(|entry| (entry.name.to_string(), config(entry, resource)));
        let checked = check(result.error_code, result.error_message.as_deref());
        Some((resource.clone(), checked.map(|()| configs.collect())))
    });
    Ok(results.collect())
}

fn by_key(resources: &[Resource]) -> BTreeMap<(i8, String), &Resource> {
    resources.iter().map(|resource| (resource.key(), resource)).collect()
}

fn config(entry: &DescribeConfigsResourceResult, resource: &Resource) -> Config {
    let mut synonyms = entry.synonyms.iter();
    let inherited = synonyms.find(|synonym| ConfigSource::new(synonym.source, resource) != ConfigSource::Own);
    Config {
        value: entry.value.as_ref().map(ToString::to_string),
        source: ConfigSource::new(entry.config_source, resource),
        is_sensitive: entry.is_sensitive,
        is_read_only: entry.read_only,
        inherited: inherited.and_then(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string()))),
    }
}
