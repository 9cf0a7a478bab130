//! Validates a dynamic change of a node's TLS and SASL settings by loading them. That reads files, so callers must
//! authorize the request first.

use std::collections::HashMap;

use kafka_protocol::messages::{AlterConfigsRequest, IncrementalAlterConfigsRequest};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::ApiError;
use metadata::image::ConfigResource;
use wire::ids::BrokerId;

use super::loggers::{SET, invalid};
use crate::config::{Levels, Properties, broker_key, listener_key};
use crate::network::NodeSecurity;

const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The validation errors of a request's broker resources, by resource name.
#[derive(Default)]
pub(super) struct Refusals(HashMap<StrBytes, String>);

/// Validates TLS and SASL config changes on the node that received the request.
pub(super) struct Validator<'a, L> {
    pub(super) node_id: BrokerId,
    pub(super) security: &'a NodeSecurity,
    /// Returns the node's current configs.
    pub(super) levels: L,
}

impl Refusals {
    pub(super) fn check(&self, kind: i8, name: &StrBytes) -> Result<(), ApiError> {
        let is_broker = matches!(ConfigResource::new(kind, name), Some(ConfigResource::Broker(_)));
        self.0.get(name).filter(|_| is_broker).map_or(Ok(()), |reason| Err(invalid(reason.clone())))
    }
}

impl<L: Fn() -> Levels> Validator<'_, L> {
    pub(super) async fn incremental(&self, request: &IncrementalAlterConfigsRequest) -> Refusals {
        let own: Vec<_> =
            request.resources.iter().filter(|it| self.is_own(it.resource_type, &it.resource_name)).collect();
        let mut configs = own.iter().flat_map(|resource| &resource.configs);
        if !configs.any(|config| affects_listeners(&config.name)) {
            return Refusals::default();
        }
        let mut levels = (self.levels)();
        for config in own.iter().flat_map(|resource| &resource.configs) {
            match altered(
                &levels,
                &config.name,
                config.config_operation,
                config.value.as_deref().unwrap_or_default(),
            ) {
                Some(value) => levels.broker.insert(config.name.to_string(), value),
                None => levels.broker.remove(&*config.name),
            };
        }
        self.load(&levels, own.iter().map(|resource| resource.resource_name.clone()).collect()).await
    }

    /// Validates the TLS and SASL settings in an AlterConfigs request, which replaces all of a node's dynamic
    /// configs.
    pub(super) async fn whole(&self, request: &AlterConfigsRequest) -> Refusals {
        let own: Vec<_> =
            request.resources.iter().filter(|it| self.is_own(it.resource_type, &it.resource_name)).collect();
        let configs = own.iter().flat_map(|resource| &resource.configs);
        let broker: Properties = configs
            .filter_map(|config| Some((config.name.to_string(), config.value.as_ref()?.to_string())))
            .collect();
        let present = (self.levels)();
        if own.is_empty() || !broker.keys().chain(present.broker.keys()).any(|key| affects_listeners(key)) {
            return Refusals::default();
        }
        self.load(
            &Levels { broker, ..present },
            own.iter().map(|resource| resource.resource_name.clone()).collect(),
        )
        .await
    }

    fn is_own(&self, kind: i8, name: &str) -> bool {
        ConfigResource::new(kind, name) == Some(ConfigResource::Broker(Some(self.node_id)))
    }

    async fn load(&self, levels: &Levels, names: Vec<StrBytes>) -> Refusals {
        let Err(error) = self.security.check(levels).await else { return Refusals::default() };
        Refusals(names.into_iter().map(|name| (name, error.to_string())).collect())
    }
}

pub(super) fn affects_listeners(key: &str) -> bool {
    ["listeners", "listener.security.protocol.map"].contains(&key) || listener_key(key).is_some()
}

/// A key's value after an operation of IncrementalAlterConfigs.
fn altered(levels: &Levels, key: &str, operation: i8, value: &str) -> Option<String> {
    let default = || broker_key(key).or_else(|| listener_key(key))?.default;
    let present =
        levels.broker.get(key).or_else(|| levels.file.get(key)).map(String::as_str).or_else(default);
    let given = || value.split(',').map(str::trim);
    let present = present.unwrap_or_default().split(',').map(str::trim);
    let kept = present.filter(|item| !item.is_empty() && given().all(|given| given != *item));
    match operation {
        SET => Some(value.to_owned()),
        APPEND => Some(kept.chain(given()).collect::<Vec<_>>().join(",")),
        SUBTRACT => Some(kept.collect::<Vec<_>>().join(",")),
        _ => None,
    }
}
