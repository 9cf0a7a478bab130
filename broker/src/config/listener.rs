//! The security protocol of each listener, and the settings that apply to it.

use std::fmt;

use super::broker::BrokerConfig;
use super::key::{ConfigError, Properties};
use super::levels::Levels;
use super::listener_keys::listener_key;

const PREFIX: &str = "listener.name.";

/// Kafka's security protocols. The discriminants are the ids used in registration requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SecurityProtocol {
    #[default]
    Plaintext = 0,
    Ssl = 1,
    SaslPlaintext = 2,
    SaslSsl = 3,
}

impl SecurityProtocol {
    pub(crate) const EXPECTED: &str = "one of PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL is expected";

    pub(crate) fn parse(name: &str) -> Option<Self> {
        let all = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];
        all.into_iter().find(|protocol| protocol.to_string().eq_ignore_ascii_case(name.trim()))
    }

    /// The protocol of a listener.
    pub(crate) fn of(config: &BrokerConfig, listener: &str) -> Result<Self, ConfigError> {
        let map = config.listener_security_protocol_map.join(",");
        let refused = |allowed: String| ConfigError::new("listener.security.protocol.map", &map, allowed);
        if let Some(name) = mapped(config, listener) {
            return Self::parse(name).ok_or_else(|| refused(Self::EXPECTED.to_owned()));
        }
        // An unmapped controller listener defaults to PLAINTEXT only if no listener is secured. Otherwise the
        // missing mapping is probably a mistake.
        let is_controller =
            config.controller_listener_names.iter().any(|name| name.eq_ignore_ascii_case(listener));
        if is_controller && Self::in_use(config).all(|protocol| protocol == Self::Plaintext) {
            return Ok(Self::Plaintext);
        }
        Err(refused(format!(
            "listener {listener} needs an entry such as {listener}:PLAINTEXT or {listener}:SSL"
        )))
    }

    /// The security protocols of the node's listeners, according to `listener.security.protocol.map`.
    pub(super) fn in_use(config: &BrokerConfig) -> impl Iterator<Item = Self> {
        let served = config.listeners.iter().filter_map(|endpoint| Some(endpoint.split_once("://")?.0));
        let names = served.chain(config.controller_listener_names.iter().map(String::as_str));
        names.filter_map(|name| Self::parse(mapped(config, name)?))
    }

    pub(crate) const fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    pub(crate) const fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

impl fmt::Display for SecurityProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        })
    }
}

fn mapped<'a>(config: &'a BrokerConfig, listener: &str) -> Option<&'a str> {
    let mut entries = config.listener_security_protocol_map.iter().filter_map(|entry| entry.split_once(':'));
    entries.rfind(|(name, _)| name.trim().eq_ignore_ascii_case(listener)).map(|(_, protocol)| protocol)
}

/// Splits `listener.name.LISTENER.REST`.
pub(super) fn split_prefix(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix(PREFIX)?.split_once('.')
}

/// Returns the static properties, overridden by this node's dynamic per-listener TLS and SASL configs. Listener and
/// mechanism names in key prefixes are converted to lower case.
pub(crate) fn security_properties(levels: &Levels) -> Properties {
    let dynamic =
        levels.broker.iter().filter(|(key, _)| split_prefix(key).is_some() && listener_key(key).is_some());
    let normal = |key: &String| {
        // Lowercase the listener and mechanism prefix of a known TLS or SASL key. Leave unknown keys unchanged,
        // because they may contain case-sensitive text such as an OAuth extension name.
        let name = listener_key(key).map_or("", |known| known.name);
        match key.strip_suffix(name).filter(|_| !name.is_empty()) {
            Some(prefix) => prefix.to_lowercase() + name,
            None => key.clone(),
        }
    };
    levels.file.iter().chain(dynamic).map(|(key, value)| (normal(key), value.clone())).collect()
}

/// The effective properties of one listener: `listener.name.LISTENER.KEY` overrides `KEY`.
pub(crate) fn listener_properties(
    properties: &Properties,
    listener: &str,
    protocol: SecurityProtocol,
) -> Properties {
    // KIP-684: a SASL_SSL listener requests client certificates only if `ssl.client.auth` is set with its listener
    // prefix.
    let applies =
        |key: &str| split_prefix(key).is_none() && !(protocol.has_sasl() && key == "ssl.client.auth");
    let general = properties.iter().map(|(key, value)| (key.as_str(), value)).filter(|(key, _)| applies(key));
    let own = properties.iter().filter_map(|(key, value)| {
        split_prefix(key)
            .filter(|(name, _)| name.eq_ignore_ascii_case(listener))
            .map(|(_, rest)| (rest, value))
    });
    general.chain(own).map(|(key, value)| (key.to_owned(), value.clone())).collect()
}
