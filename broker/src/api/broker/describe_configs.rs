//! DescribeConfigs: values in effect, where they come from, and what they would be otherwise.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::image::ConfigResource;

use crate::api::broker::Broker;
use crate::config::{BROKER, Entry, GROUP, Key, Kind, Levels, TOPIC, Update};
use crate::log_levels;
use crate::network::RequestContext;

/// The resource type of a broker's loggers.
pub(super) const BROKER_LOGGER: i8 = 8;
/// Where a logger's level comes from.
const LOGGER_SOURCE: i8 = 6;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let image = broker.image();
    let levels = broker.levels(&image);
    let view = View {
        broker,
        image: &image,
        levels: &levels,
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    let results = request.resources.into_iter().map(|resource| {
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        match view.resource(&resource) {
            Ok(mut configs) => {
                if let Some(keys) = &resource.configuration_keys {
                    configs.retain(|config| keys.contains(&config.name));
                }
                result.with_configs(configs)
            }
            Err((error, message)) => {
                result.with_error_code(error.code()).with_error_message(Some(StrBytes::from_string(message)))
            }
        }
    });
    DescribeConfigsResponse::default().with_results(results.collect())
}

struct View<'a> {
    broker: &'a Broker,
    image: &'a MetadataImage,
    levels: &'a Levels,
    synonyms: bool,
    documentation: bool,
}

impl View<'_> {
    fn resource(
        &self,
        asked: &DescribeConfigsResource,
    ) -> Result<Vec<DescribeConfigsResourceResult>, (ResponseError, String)> {
        let name: &str = &asked.resource_name;
        if asked.resource_type == BROKER_LOGGER {
            self.check_is_this_broker(name)?;
            return Ok(loggers());
        }
        match ConfigResource::new(asked.resource_type, name) {
            Some(ConfigResource::Topic(topic)) if self.image.topic(topic.as_str()).is_none() => {
                Err((ResponseError::UnknownTopicOrPartition, format!("there is no topic {topic}")))
            }
            Some(resource @ ConfigResource::Topic(_)) => Ok(self.topic(&resource)),
            Some(ConfigResource::Broker(Some(_))) => {
                self.check_is_this_broker(name)?;
                Ok(BROKER.iter().map(|key| self.result(key, self.levels.broker_entry(key))).collect())
            }
            // The default of all brokers has only what is set for it.
            Some(resource @ ConfigResource::Broker(None)) => {
                let levels = Levels { cluster: self.levels.cluster.clone(), ..Levels::default() };
                let is_set = |key: &&'static Key| self.image.config(&resource, key.name).is_some();
                Ok(BROKER
                    .iter()
                    .filter(is_set)
                    .map(|key| self.result(key, levels.broker_entry(key)))
                    .collect())
            }
            Some(resource @ ConfigResource::Group(_)) => {
                let entry = |key| self.levels.group_entry(key, self.image.config(&resource, key.key.name));
                Ok(GROUP.iter().map(|key| self.result(&key.key, entry(key))).collect())
            }
            Some(resource) => Ok(self.plain(&resource)),
            None => {
                Err((ResponseError::InvalidRequest, format!("no resource of type {}", asked.resource_type)))
            }
        }
    }

    fn check_is_this_broker(&self, name: &str) -> Result<(), (ResponseError, String)> {
        let id = self.broker.node_id;
        if name == id.to_string() {
            return Ok(());
        }
        Err((
            ResponseError::InvalidRequest,
            format!("broker {id} cannot describe broker {name}: send the request to that broker"),
        ))
    }

    fn topic(&self, resource: &ConfigResource) -> Vec<DescribeConfigsResourceResult> {
        let entry = |key| self.levels.topic_entry(key, self.image.config(resource, key.key.name));
        TOPIC.iter().map(|key| self.result(&key.key, entry(key))).collect()
    }

    /// Resources without defaults.
    fn plain(&self, resource: &ConfigResource) -> Vec<DescribeConfigsResourceResult> {
        const CLIENT_METRICS_SOURCE: i8 = 7;
        let result = |(name, value): (&str, &str)| {
            DescribeConfigsResourceResult::default()
                .with_name(StrBytes::from_string(name.to_owned()))
                .with_value(Some(StrBytes::from_string(value.to_owned())))
                .with_config_source(CLIENT_METRICS_SOURCE)
        };
        self.image.configs(resource).map(result).collect()
    }

    fn result(&self, key: &'static Key, entry: Entry) -> DescribeConfigsResourceResult {
        let text = |value: Option<String>| value.map(StrBytes::from_string);
        let source = entry.settings.first().map_or(5, |setting| setting.source as i8);
        let synonyms = entry.settings.into_iter().filter(|_| self.synonyms).map(|setting| {
            DescribeConfigsSynonym::default()
                .with_name(StrBytes::from_static_str(setting.key))
                .with_value(text(setting.value))
                .with_source(setting.source as i8)
        });
        DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_static_str(key.name))
            .with_value(text(entry.value))
            .with_read_only(key.update == Update::ReadOnly)
            .with_config_source(source)
            .with_synonyms(synonyms.collect())
            .with_config_type(type_number(key.kind))
            .with_documentation(
                self.documentation.then(|| StrBytes::from_static_str(key.documentation.trim())),
            )
    }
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

/// The protocol's number of a kind of value.
fn type_number(kind: Kind) -> i8 {
    match kind {
        Kind::Boolean => 1,
        Kind::Text | Kind::OneOf(_) => 2,
        Kind::Int(_) | Kind::Between(..) => 3,
        Kind::Long(_) => 5,
        Kind::Ratio => 6,
        Kind::List | Kind::SomeOf(_) => 7,
    }
}
