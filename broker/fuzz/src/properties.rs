//! Fuzzes the parsing of properties files, and of the broker, topic and group config values in them.

use broker::config::{BrokerConfig, NodeConfig, check_group};
use storage::LogConfig;

/// A node's `server.properties`, and samples of further syntax and config values.
pub fn seeds() -> Vec<Vec<u8>> {
    let node = include_str!("../../tests/fixtures/server.properties").to_owned() + "log.dirs=/a,/b\n";
    let seeds = [
        node.clone(),
        node + "controller.quorum.voters=1@[::1]:9093\nadvertised.listeners=PLAINTEXT://host:1\nlog.retention.hours=1\n",
        "! comment\na\\ b : c\\\n  d\\u00e9\\ud83d\\ude00\\t\r\nkey\nid AAECAwQFBgcICQoLDA0ODw".to_owned(),
        "cleanup.policy=compact,delete\nretention.ms=-1\nsegment.bytes=1048576\nmin.cleanable.dirty.ratio=0.5".to_owned(),
        "share.auto.offset.reset=by_duration:P1DT2H3M4.5S\nconsumer.session.timeout.ms=45000".to_owned(),
    ];
    seeds.map(String::into_bytes).into()
}

/// Checks that no input causes a panic. Errors are allowed.
pub fn run(input: &[u8]) {
    let properties = wire::properties::parse(input);
    if let Ok(config) = BrokerConfig::read(&properties) {
        let _ = NodeConfig::read(&config);
    }
    for (key, value) in &properties {
        let _ = (LogConfig::default().set(key, value), check_group(key, value));
        let _ = (wire::address::split(value), wire::ids::uuid_from_str(value));
    }
}
