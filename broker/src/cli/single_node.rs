//! The properties of a cluster of one node, for `plimsoll dev` and for a container without a configuration.

use crate::config::Properties;

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const PROTOCOLS: &str = "listener.security.protocol.map";
const INTER_BROKER: &str = "inter.broker.listener.name";

/// Kafka's defaults, adjusted for a single node and overridden by `given`. Clients connect to `listen`.
pub(super) fn properties(listen: &str, given: Properties) -> Properties {
    // `broker.id` is the former name of `node.id`, and -1 was its default.
    let broker_id = given.get("broker.id").filter(|id| *id != "-1");
    let node_id = given.get("node.id").or(broker_id).map_or("1", String::as_str);
    let mut properties: Properties = [
        ("process.roles", "broker,controller"),
        ("node.id", node_id),
        (LISTENERS, &format!("PLAINTEXT://{listen}")),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", &format!("{node_id}@127.0.0.1:0")),
        ("offsets.topic.replication.factor", "1"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.min.isr", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into();
    // Transactions and share groups make the broker connect to itself. That needs an internal listener, because
    // the advertised address may be unreachable from the broker, for example behind a port mapping.
    let own_listeners = [LISTENERS, PROTOCOLS, INTER_BROKER, "security.inter.broker.protocol"];
    let needs_internal =
        given.contains_key(ADVERTISED) && !own_listeners.iter().any(|key| given.contains_key(*key));
    properties.extend(given);
    if needs_internal {
        add_listener(&mut properties, "INTERNAL");
        properties.insert(INTER_BROKER.to_owned(), "INTERNAL".to_owned());
        properties.insert(
            PROTOCOLS.to_owned(),
            "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
        );
    }
    add_listener(&mut properties, "CONTROLLER");
    properties
}

/// Adds a listener on a free loopback port, unless there is one of that name.
fn add_listener(properties: &mut Properties, name: &str) {
    let listeners = properties.entry(LISTENERS.to_owned()).or_default();
    if !listeners.split(',').any(|listener| listener.trim().to_uppercase().starts_with(&format!("{name}://")))
    {
        listeners.push_str(&format!(",{name}://127.0.0.1:0"));
    }
}
