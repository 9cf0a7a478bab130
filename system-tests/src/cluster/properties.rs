//! Builds a node's `server.properties`. Both Plimsoll and Apache Kafka get Kafka's property names.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use super::layout::Layout;

/// The port of the client listener. Not 9092, which another broker on the host may be using.
pub(super) const CLIENT_PORT: u16 = 29_092;
/// The port of the controller listener.
pub(super) const CONTROLLER_PORT: u16 = 29_093;
/// The port of the replication listener, if that is separate from the client listener.
pub(super) const INTERNAL_PORT: u16 = 29_094;
const OPERATOR_PORT: u16 = 29_099;

/// The contents of a `server.properties`.
pub(super) type Properties = BTreeMap<String, String>;

/// Broker properties that make segments small and background tasks frequent, so that rolling, retention and cleanup
/// happen within seconds instead of hours.
const QUICK: &[(&str, &str)] = &[
    ("log.segment.bytes", "1048576"),
    ("log.retention.check.interval.ms", "500"),
    ("log.initial.task.delay.ms", "100"),
    ("log.segment.delete.delay.ms", "100"),
    ("log.cleaner.backoff.ms", "500"),
    ("log.dir.failure.timeout.ms", "30000"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "3"),
    ("offsets.topic.segment.bytes", "1048576"),
    ("transaction.state.log.num.partitions", "3"),
    ("transaction.state.log.segment.bytes", "1048576"),
    ("share.coordinator.state.topic.num.partitions", "3"),
    ("share.coordinator.state.topic.segment.bytes", "1048576"),
    ("auto.create.topics.enable", "false"),
    ("controlled.shutdown.enable", "true"),
    ("broker.session.timeout.ms", "6000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("num.recovery.threads.per.data.dir", "2"),
];

/// The node id of the separate controller.
pub(super) const CONTROLLER_ID: u8 = 100;

/// The roles of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Both,
    Broker,
    Controller,
}

impl Role {
    const fn name(self) -> &'static str {
        match self {
            Self::Both => "broker,controller",
            Self::Broker => "broker",
            Self::Controller => "controller",
        }
    }
}

/// The address of every node, by id.
pub(super) type Addresses = BTreeMap<u8, IpAddr>;

pub(super) struct NodeDirectories<'a> {
    pub(super) logs: Vec<&'a Path>,
    pub(super) metadata: &'a Path,
}

pub(super) fn node(
    layout: &Layout,
    addresses: &Addresses,
    (id, role): (u8, Role),
    paths: &NodeDirectories<'_>,
) -> BTreeMap<String, String> {
    let mut all: BTreeMap<String, String> =
        QUICK.iter().filter(|_| layout.quick).map(|(key, value)| ((*key).into(), (*value).into())).collect();
    let mut set = |key: &str, value: String| all.insert(key.into(), value);
    let at = |id: u8, port: u16| {
        addresses.get(&id).map(|address| SocketAddr::new(*address, port).to_string()).unwrap_or_default()
    };
    let client = format!("PLAINTEXT://{}", at(id, CLIENT_PORT));
    let controller = format!("CONTROLLER://{}", at(id, CONTROLLER_PORT));
    let controllers: Vec<_> = match role {
        Role::Both => layout.node_ids().collect(),
        Role::Broker | Role::Controller => vec![CONTROLLER_ID],
    };
    let voter = |id: &u8| format!("{id}@{}", at(*id, CONTROLLER_PORT));
    let voters: Vec<_> = controllers.iter().map(voter).collect();
    let logs: Vec<_> = paths.logs.iter().map(|path| path.display().to_string()).collect();
    let metadata = paths.metadata.display().to_string();
    let copies = layout.nodes.min(3);
    set("node.id", id.to_string());
    set("process.roles", role.name().into());
    set("controller.quorum.voters", voters.join(","));
    set("controller.listener.names", "CONTROLLER".into());
    set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".into());
    match role {
        Role::Both => set("listeners", format!("{client},{controller}")),
        Role::Broker => set("listeners", client.clone()),
        Role::Controller => set("listeners", controller),
    };
    if role != Role::Controller {
        set("advertised.listeners", client);
    }
    set("log.dirs", if logs.is_empty() { metadata.clone() } else { logs.join(",") });
    set("metadata.log.dir", metadata);
    set("default.replication.factor", copies.to_string());
    set("offsets.topic.replication.factor", copies.to_string());
    set("transaction.state.log.replication.factor", copies.to_string());
    set("transaction.state.log.min.isr", "1".into());
    set("share.coordinator.state.topic.replication.factor", copies.to_string());
    set("share.coordinator.state.topic.min.isr", "1".into());
    if layout.properties.contains_key("replica.selector.class") && role != Role::Controller {
        set("broker.rack", format!("rack-{id}"));
    }
    all.extend(layout.properties.clone());
    all
}

/// Gives a broker a listener for replication, unless it has one.
pub(super) fn add_internal_listener(all: &mut Properties, address: IpAddr) {
    if all.insert("inter.broker.listener.name".into(), "INTERNAL".into()).is_some() {
        return;
    }
    append(all, "listener.security.protocol.map", "INTERNAL:PLAINTEXT");
    if all.get("process.roles").is_some_and(|roles| roles != Role::Controller.name()) {
        add_listener(all, "INTERNAL", SocketAddr::new(address, INTERNAL_PORT));
    }
}

/// Adds a listener for the broker's own commands, and returns its address. They follow the advertised addresses, so
/// they cannot use TLS on a listener that is behind a plaintext proxy.
pub(super) fn add_operator_listener(all: &mut Properties, address: IpAddr) -> SocketAddr {
    let address = SocketAddr::new(address, OPERATOR_PORT);
    add_listener(all, "OPERATOR", address);
    address
}

fn add_listener(all: &mut Properties, name: &str, address: SocketAddr) {
    let listener = format!("{name}://{address}");
    append(all, "listeners", &listener);
    append(all, "advertised.listeners", &listener);
}

/// Moves the listener at `front` to another port, so that a proxy can listen at `front`. The node keeps advertising
/// `front`. Returns the listener's new address, or `None` if no listener is at `front`.
pub(super) fn move_behind_proxy(all: &mut Properties, front: SocketAddr) -> Option<SocketAddr> {
    let back = SocketAddr::new(front.ip(), front.port() + 100);
    let listeners = all.get_mut("listeners")?;
    if listeners.split(',').any(|listener| listener.ends_with(&format!("//{back}"))) {
        return Some(back);
    }
    let listener =
        listeners.split(',').find(|listener| listener.ends_with(&format!("//{front}")))?.to_owned();
    *listeners = listeners.replace(&format!("//{front}"), &format!("//{back}"));
    append(all, "advertised.listeners", &listener);
    Some(back)
}

/// Appends `item` to the comma-separated property `key`, unless already present.
fn append(all: &mut Properties, key: &str, item: &str) {
    let list = all.entry(key.into()).or_default();
    if list.is_empty() {
        *list = item.into();
    } else if !list.split(',').any(|found| found == item) {
        *list = format!("{list},{item}");
    }
}

/// Escapes a value as `java.util.Properties` expects.
fn escape(value: &str) -> String {
    let unit = |(index, unit): (usize, u16)| match u8::try_from(unit) {
        Ok(b'\\') => "\\\\".to_owned(),
        Ok(byte) if byte.is_ascii_graphic() || (byte == b' ' && index > 0) => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().enumerate().map(unit).collect()
}

pub(super) fn to_text(properties: &BTreeMap<String, String>) -> String {
    properties.iter().fold(String::new(), |mut text, (key, value)| {
        let _ = writeln!(text, "{key}={}", escape(value));
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_stays_on_its_line() {
        let all = Properties::from([("key".into(), "a\\b\nnode.id=7 é".into())]);
        assert_eq!(to_text(&all), "key=a\\\\b\\u000anode.id=7 \\u00e9\n");
    }
}
