//! Detects config values that are individually valid, but that contradict each other or would leave the node unable
//! to work.

use std::path::PathBuf;

use metadata::quorum::{has_begun, recorded_initial_voters};
use wire::ids::QUORUM_DIRECTORY;

use super::broker::BrokerConfig;
use super::directories::{log_dirs, metadata_dir, not_a_directory};
use super::key::ConfigError;
use super::node::NodeConfig;

/// Finds conflicting config values, other than those of listeners and the quorum.
pub(super) fn errors(config: &BrokerConfig) -> Vec<ConfigError> {
    let mut errors = Vec::new();
    let is_broker = config.process_roles.iter().any(|role| role == "broker");
    if log_dirs(config).is_empty() && (is_broker || config.metadata_log_dir.is_none()) {
        errors.push(ConfigError::new("log.dirs", "", "at least one directory is expected"));
    }
    if let Some(unknown) = not_a_directory(config, &config.cordoned_log_dirs.join(",")).filter(|_| is_broker)
    {
        errors.push(ConfigError::new(
            "cordoned.log.dirs",
            unknown,
            "entries of log.dirs, or *, are expected",
        ));
    }
    if config.max_connections_per_ip == 0 && config.max_connections_per_ip_overrides.is_empty() {
        let allowed = "without max.connections.per.ip.overrides, nobody could connect";
        errors.push(ConfigError::new("max.connections.per.ip", "0", allowed));
    }
    errors
}

/// Finds conflicts in the listener and quorum configs. Each error is paired with a flag that says whether it prevents
/// start-up. Kafka treats all of these conflicts as fatal.
pub(super) fn of_node(config: &BrokerConfig, node: &NodeConfig) -> Vec<(bool, ConfigError)> {
    let mut errors = Vec::new();
    let served = || node.listeners.iter().chain(&node.controller_listeners);
    for endpoint in &node.advertised {
        let is_controller = config.controller_listener_names.iter().any(|name| endpoint.is_named(name));
        if !is_controller && !served().any(|bound| bound.is_named(&endpoint.listener)) {
            let names: Vec<_> = served().map(|bound| bound.listener.as_str()).collect();
            let allowed = format!("a name from listeners is expected: {}", names.join(", "));
            errors.push((true, ConfigError::new("advertised.listeners", &endpoint.to_string(), allowed)));
        }
    }
    let is_voter = node.voters.iter().any(|voter| voter.id == config.node_id);
    if !node.voters.is_empty() && is_voter != node.is_controller {
        // This node is either a controller that is not a listed voter, or a broker with a voter's id. Kafka refuses
        // both. Plimsoll lets a controller join a static quorum, so the controller's message explains how.
        let allowed = if node.is_controller {
            "a controller must be among controller.quorum.voters, unless it is formatted with \
             --no-initial-controllers to join them"
        } else {
            "Kafka refuses a broker with the id of one of controller.quorum.voters"
        };
        errors.push((
            node.is_controller && !awaits_or_has_quorum(config),
            ConfigError::new("node.id", &config.node_id.to_string(), allowed),
        ));
    }
    if node.is_broker && !node.listeners.iter().any(|endpoint| endpoint.is_named(&node.inter_broker_listener))
    {
        // A missing inter-broker listener prevents start-up, except on a single-node cluster that has run before.
        // Release 0.1.0 accepted that configuration, so it gets only a warning, and the node still starts after an
        // upgrade.
        let is_alone = node.is_controller && node.voters.len() <= 1 && node.controllers.len() <= 1;
        let allowed = "one of listeners is expected, for replication and transaction markers";
        errors.push((
            !(is_alone && has_begun(&quorum_directory(config))),
            ConfigError::new("inter.broker.listener.name", &node.inter_broker_listener, allowed),
        ));
    }
    errors
}

fn awaits_or_has_quorum(config: &BrokerConfig) -> bool {
    let directory = quorum_directory(config);
    has_begun(&directory) || recorded_initial_voters(&directory).is_ok_and(|recorded| recorded.is_some())
}

fn quorum_directory(config: &BrokerConfig) -> PathBuf {
    metadata_dir(config).join(QUORUM_DIRECTORY)
}
