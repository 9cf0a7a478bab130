//! Key stores, TLS configurations, and principals from certificates.

mod accepted;
mod aws_lc;
mod certificate;
mod constraints;
mod context;
mod error;
mod host;
mod mapping;
mod name;
mod profile;
mod protocols;
mod signatures;
mod stores;
mod trust;
mod verify;

pub use certificate::Certificate;
pub use context::{ClientAuth, TlsContext};
pub use error::{TlsError, explain};
pub use mapping::MappingRules;

/// The `ssl.*` keys of one listener or client, without a listener prefix, and the [JVM options](crate::jvm).
pub type Settings = std::collections::BTreeMap<String, String>;

/// The keys whose values are paths of stores.
pub const STORE_LOCATIONS: [&str; 2] = ["ssl.keystore.location", "ssl.truststore.location"];

/// The trimmed value of a key, unless it is empty.
fn setting<'a>(settings: &'a Settings, key: &str) -> Option<&'a str> {
    settings.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
}
