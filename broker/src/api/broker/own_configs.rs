//! Checks the broker configs that depend on a broker's own directories and listeners.

use kafka_protocol::ResponseError;
use metadata::controller::ApiError;
use metadata::image::ConfigResource;

use crate::api::broker::Broker;
use crate::api::listener_configs::{Validator, affects_listeners};
use crate::api::loggers::{check_node, invalid};
use crate::config::{Levels, NodeConfig, broker_key, not_a_directory};

const CORDONED: &str = "cordoned.log.dirs";
const LISTENER_KEYS: [&str; 2] = ["listeners", "listener.security.protocol.map"];

pub(super) fn validator(broker: &Broker) -> Validator<'_, impl Fn() -> Levels> {
    Validator {
        node_id: broker.node_id,
        security: &broker.security,
        levels: || broker.levels(&broker.image()),
    }
}

/// Validates a config change against this broker's log directories and listeners. Each item of `added` is a key, a
/// value, and whether the operation is APPEND.
pub(super) fn check<'a>(
    broker: &Broker,
    kind: i8,
    name: &str,
    added: impl Iterator<Item = (&'a str, &'a str, bool)>,
) -> Result<(), ApiError> {
    let Some(ConfigResource::Broker(Some(id))) = ConfigResource::new(kind, name) else { return Ok(()) };
    let image = broker.image();
    let added: Vec<_> = added.collect();
    let changes_listeners = added.iter().any(|(key, ..)| LISTENER_KEYS.contains(key));
    if id != broker.node_id {
        // The change is for another broker. Kafka rejects that, but Plimsoll forwards it to the controller, so that a
        // broker can be configured while it is down. Changes that affect listeners are still rejected, because only
        // the target broker can validate them.
        let is_forwardable =
            image.broker(id).is_some() && !added.iter().any(|(key, ..)| affects_listeners(key));
        return if is_forwardable { Ok(()) } else { check_node(broker.node_id, name) };
    }
    let mut cordoned = added.iter().filter(|(key, ..)| *key == CORDONED);
    if let Some(unknown) = cordoned.find_map(|(_, value, _)| not_a_directory(&broker.config, value)) {
        let message = format!("{CORDONED} takes entries of log.dirs, or *: {unknown} is neither");
        return Err(ApiError::new(ResponseError::InvalidConfig, message));
    }
    if !changes_listeners {
        return Ok(());
    }
    let mut levels = broker.levels(&image);
    for (key, value, is_appended) in added.into_iter().filter(|(key, ..)| LISTENER_KEYS.contains(key)) {
        let present = broker_key(key).and_then(|key| levels.broker_entry(key).value);
        let present = present.filter(|_| is_appended).map(|present| present + ",").unwrap_or_default();
        levels.broker.insert(key.to_owned(), present + value);
    }
    let changed = levels.effective().and_then(|config| NodeConfig::read(&config));
    changed.and_then(|changed| broker.node.check_change(&changed)).map_err(|error| invalid(error.to_string()))
}
