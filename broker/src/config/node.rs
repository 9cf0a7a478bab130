//! A node's roles, listeners and controller addresses.

use std::fmt;

use super::broker::BrokerConfig;
use super::key::ConfigError;
use super::listener::SecurityProtocol;

/// An entry of `listeners` or `advertised.listeners`, in the form `NAME://host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name.
    pub listener: String,
    /// The host; empty for every address of the machine.
    pub host: String,
    /// The port; 0 for a free one.
    pub port: u16,
}

impl Endpoint {
    /// Whether this listener is called `name`, ignoring case as Kafka does.
    pub(super) fn is_named(&self, name: &str) -> bool {
        self.listener.eq_ignore_ascii_case(name)
    }

    /// `host:port` to bind or to connect to.
    #[must_use]
    pub fn address(&self) -> String {
        wire::address::join(if self.host.is_empty() { "0.0.0.0" } else { &self.host }, self.port)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.listener, wire::address::join(&self.host, self.port))
    }
}

/// A voter of a static quorum, configured as `id@host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The voter's `node.id`.
    pub id: i32,
    /// The `host:port` of the voter's controller listener.
    pub address: String,
}

/// A node's roles, listeners and quorum settings, parsed from a [`BrokerConfig`] and checked against each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// Whether `process.roles` includes `broker`.
    pub is_broker: bool,
    /// Whether `process.roles` includes `controller`.
    pub is_controller: bool,
    /// The listeners for clients and brokers.
    pub listeners: Vec<Endpoint>,
    /// The listeners for other controllers and for brokers' requests to the controller.
    pub controller_listeners: Vec<Endpoint>,
    /// `advertised.listeners`. A listener that is not listed is advertised with its own address.
    pub advertised: Vec<Endpoint>,
    /// The name of the inter-broker listener.
    pub inter_broker_listener: String,
    /// The voters of a static quorum; empty for a dynamic one.
    pub voters: Vec<Voter>,
    /// `host:port` of controllers.
    pub controllers: Vec<String>,
}

impl NodeConfig {
    /// Parses and cross-checks the role, listener and quorum configs.
    ///
    /// # Errors
    /// When a config is missing or contradicts another.
    pub fn read(config: &BrokerConfig) -> Result<Self, ConfigError> {
        let has_role = |role: &str| config.process_roles.iter().any(|given| given == role);
        let is_broker = has_role("broker");
        let is_controller = has_role("controller");
        let controller_names = &config.controller_listener_names;
        if controller_names.is_empty() {
            let allowed = "the name of the controller listener is expected";
            return Err(ConfigError::new("controller.listener.names", "", allowed));
        }

        let listeners = endpoints("listeners", &config.listeners)?;
        let (controller_listeners, listeners): (Vec<_>, Vec<_>) = listeners
            .into_iter()
            .partition(|endpoint| controller_names.iter().any(|name| endpoint.is_named(name)));
        if is_controller && controller_listeners.is_empty() {
            let allowed = format!("a controller must also listen on {}", controller_names.join(", "));
            return Err(ConfigError::new("listeners", &config.listeners.join(","), allowed));
        }
        if is_broker && listeners.is_empty() {
            let allowed = "a broker needs a listener that is not the controller's";
            return Err(ConfigError::new("listeners", &config.listeners.join(","), allowed));
        }

        let served = || listeners.iter().chain(&controller_listeners);
        // Check that every listener has a security protocol. Include the first controller listener name, which a
        // broker-only node uses for outgoing connections.
        for name in served().map(|endpoint| &endpoint.listener).chain(controller_names.first()) {
            SecurityProtocol::of(config, name)?;
        }

        let mut advertised =
            endpoints("advertised.listeners", config.advertised_listeners.as_deref().unwrap_or_default())?;
        for endpoint in &mut advertised {
            if let Some(bound) = served().find(|bound| bound.is_named(&endpoint.listener)) {
                endpoint.listener.clone_from(&bound.listener);
            }
        }
        let inter_broker_listener = inter_broker_listener(config, is_broker.then_some(&listeners))?;

        let voters = voters(&config.controller_quorum_voters)?;
        // Skip a voter with port 0. That voter is this node's own controller, whose port is unknown until its
        // listener is bound.
        let mut controllers: Vec<String> = voters
            .iter()
            .map(|voter| voter.address.clone())
            .filter(|address| !address.ends_with(":0"))
            .collect();
        if voters.is_empty() {
            controllers = bootstrap_servers(config)?;
        }
        if controllers.is_empty() && !is_controller {
            let allowed = "a broker needs this or controller.quorum.voters to find its controllers";
            return Err(ConfigError::new("controller.quorum.bootstrap.servers", "", allowed));
        }

        Ok(Self {
            is_broker,
            is_controller,
            listeners,
            controller_listeners,
            advertised,
            inter_broker_listener,
            voters,
            controllers,
        })
    }

    /// Validates a dynamic update of `listeners`. The update must not change a listener that other nodes connect to,
    /// or remove an advertised listener.
    pub(crate) fn check_change(&self, changed: &Self) -> Result<(), ConfigError> {
        let is_kept = |endpoint: &&Endpoint| {
            let kept = changed.listeners.iter().find(|new| new.listener == endpoint.listener);
            kept.is_some_and(|kept| kept == *endpoint || endpoint.listener != self.inter_broker_listener)
        };
        let controller =
            self.controller_listeners.iter().find(|old| !changed.controller_listeners.contains(old));
        match self.listeners.iter().find(|endpoint| !is_kept(endpoint)).or(controller) {
            None => Ok(()),
            Some(endpoint) => {
                let given =
                    changed.listeners.iter().chain(&changed.controller_listeners).map(Endpoint::to_string);
                let allowed = format!("this change of {endpoint} needs a restart");
                Err(ConfigError::new("listeners", &given.collect::<Vec<_>>().join(","), allowed))
            }
        }
    }
}

/// Collects the parse errors of all listener and quorum address configs. [`NodeConfig::read`] stops at the first.
pub(super) fn listener_errors(config: &BrokerConfig) -> Vec<ConfigError> {
    let errors = [
        endpoints("listeners", &config.listeners).err(),
        endpoints("advertised.listeners", config.advertised_listeners.as_deref().unwrap_or_default()).err(),
        voters(&config.controller_quorum_voters).err(),
        bootstrap_servers(config).err().filter(|_| config.controller_quorum_voters.is_empty()),
    ];
    errors.into_iter().flatten().collect()
}

/// Extracts `host:port` from a controller address, dropping any `LISTENER://` prefix as Kafka does.
fn controller_address(text: &str) -> Option<&str> {
    let address = text.split_once("://").map_or(text, |(_, address)| address);
    wire::address::split(address).map(|_| address)
}

fn bootstrap_servers(config: &BrokerConfig) -> Result<Vec<String>, ConfigError> {
    let refused =
        |text| ConfigError::new("controller.quorum.bootstrap.servers", text, "host:port is expected");
    let servers = config.controller_quorum_bootstrap_servers.iter();
    servers.map(|text| controller_address(text).map(str::to_owned).ok_or_else(|| refused(text))).collect()
}

fn endpoints(key: &str, given: &[String]) -> Result<Vec<Endpoint>, ConfigError> {
    let mut endpoints: Vec<Endpoint> = Vec::with_capacity(given.len());
    for text in given {
        let refused = |allowed: &str| ConfigError::new(key, text, allowed);
        let endpoint = endpoint(text).ok_or_else(|| refused("NAME://host:port is expected"))?;
        if endpoints.iter().any(|other| other.is_named(&endpoint.listener)) {
            return Err(refused("listener names must be unique"));
        }
        endpoints.push(endpoint);
    }
    Ok(endpoints)
}

fn endpoint(text: &str) -> Option<Endpoint> {
    let (listener, address) = text.split_once("://")?;
    let (host, port) = wire::address::split(address)?;
    let endpoint = Endpoint { listener: listener.to_owned(), host: host.to_owned(), port };
    (!listener.is_empty()).then_some(endpoint)
}

fn voters(given: &[String]) -> Result<Vec<Voter>, ConfigError> {
    let voter = |text: &String| {
        let (id, address) = text.split_once('@')?;
        Some(Voter { id: id.parse().ok()?, address: controller_address(address)?.to_owned() })
    };
    let refused = |text| ConfigError::new("controller.quorum.voters", text, "id@host:port is expected");
    given.iter().map(|text| voter(text).ok_or_else(|| refused(text))).collect()
}

/// Determines the name of the inter-broker listener. `listeners` holds the broker's listeners, and is `None` on a
/// controller-only node.
fn inter_broker_listener(
    config: &BrokerConfig,
    listeners: Option<&Vec<Endpoint>>,
) -> Result<String, ConfigError> {
    const PROTOCOL: &str = "security.inter.broker.protocol";
    let given = config.security_inter_broker_protocol.as_deref().filter(|name| !name.is_empty());
    let parse = |name| {
        SecurityProtocol::parse(name)
            .ok_or_else(|| ConfigError::new(PROTOCOL, name, SecurityProtocol::EXPECTED))
    };
    let protocol = given.map(parse).transpose()?;
    let (key, name) = match &config.inter_broker_listener_name {
        Some(name) => ("inter.broker.listener.name", name.clone()),
        None => (PROTOCOL, protocol.unwrap_or_default().to_string()),
    };
    let Some(listeners) = listeners else { return Ok(name) };
    let Some(found) = listeners.iter().find(|endpoint| endpoint.is_named(&name)) else {
        // Accept a missing inter-broker listener here if all listeners are PLAINTEXT, because a single node may run
        // without one. The `consistency` module rejects it for larger clusters.
        let mut protocols = SecurityProtocol::in_use(config).chain(protocol);
        if key == PROTOCOL && protocols.all(|protocol| protocol == SecurityProtocol::Plaintext) {
            return Ok(name);
        }
        return Err(ConfigError::new(
            key,
            &name,
            "one of listeners is expected; inter.broker.listener.name selects it",
        ));
    };
    let actual = SecurityProtocol::of(config, &found.listener)?;
    match protocol.filter(|protocol| *protocol != actual) {
        Some(other) => {
            Err(ConfigError::new(PROTOCOL, &other.to_string(), format!("listener {name} uses {actual}")))
        }
        None => Ok(found.listener.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Properties;

    fn read(entries: &[(&str, &str)]) -> Result<NodeConfig, ConfigError> {
        let defaults = [
            ("node.id", "1"),
            ("process.roles", "broker,controller"),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://localhost:9093"),
        ];
        let properties: Properties = defaults
            .iter()
            .chain(entries)
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect();
        NodeConfig::read(&BrokerConfig::read(&properties)?)
    }

    #[test]
    fn a_combined_node_separates_broker_and_controller_listeners() {
        let node = read(&[("controller.quorum.voters", "1@localhost:9093")]).unwrap();
        assert!(node.is_broker && node.is_controller);
        assert_eq!(node.listeners[0].address(), "0.0.0.0:9092");
        assert_eq!(node.controller_listeners[0].to_string(), "CONTROLLER://localhost:9093");
        assert_eq!(node.controllers, ["localhost:9093"]);
    }

    #[test]
    fn a_refused_value_names_key_value_and_what_is_allowed() {
        for (key, value, allowed) in [
            ("listeners", "PLAINTEXT://:http", "NAME://host:port"),
            ("process.roles", "broker,zookeeper", "broker, controller"),
            ("controller.quorum.voters", "localhost:9093", "id@host:port"),
            ("listener.security.protocol.map", "SSL:SSL", "PLAINTEXT:PLAINTEXT"),
            ("listener.security.protocol.map", "PLAINTEXT:SSL", "CONTROLLER:SSL"),
            ("security.inter.broker.protocol", "SSL", "one of listeners"),
            ("inter.broker.listener.name", "INTERNAL", "one of listeners"),
            ("num.partitions", "0", "from 1"),
        ] {
            let error = read(&[(key, value)]).unwrap_err();
            assert_eq!((error.key.as_str(), error.value.as_str()), (key, value));
            assert!(error.to_string().contains(allowed), "{error}");
        }
    }
}
