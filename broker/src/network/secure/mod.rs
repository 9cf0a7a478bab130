//! The TLS and SASL settings of a node's listeners and outgoing connections, and their reloading.

mod listener;
mod metrics;
mod node;
mod sasl;
mod tls;

pub(crate) use listener::ListenerSecurity;
pub(crate) use metrics::SecurityCollector;
pub(crate) use node::NodeSecurity;
pub(super) use sasl::Sasl;
pub(super) use tls::Tls;

use crate::config::{ConfigError, Properties, SecurityProtocol, listener_key};
use security::tls::TlsError;

/// Unusable security settings. The message never contains a secret.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SecurityError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot load the settings: {0}")]
    Interrupted(#[from] tokio::task::JoinError),
}

/// Describes how a node uses a listener: to accept connections, to connect to other nodes, or both.
#[derive(Clone, Debug, Default)]
struct Usage {
    name: String,
    protocol: SecurityProtocol,
    is_served: bool,
    /// Whether the node connects to its own listener too, as a broker does.
    connects_to_itself: bool,
    /// The config key that names the SASL mechanism, if the node connects to this listener on other nodes.
    mechanism_key: Option<&'static str>,
    /// The listener's host in `advertised.listeners` or `listeners`.
    host: Option<String>,
}

/// Validates and parses the numeric listener config `name`. Uses the config's default if it is unset.
fn number(properties: &Properties, name: &str) -> Result<u64, ConfigError> {
    let key = listener_key(name).or_else(|| listener_key(name.split_once('.')?.1));
    let value = properties.get(name).map(String::as_str).or_else(|| key?.default).unwrap_or_default();
    key.map_or(Ok(()), |key| key.check(value))?;
    Ok(value.trim().parse().unwrap_or_default())
}
