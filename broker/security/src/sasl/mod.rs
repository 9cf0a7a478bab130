//! SASL mechanisms as state machines, for servers and clients.

mod client;
mod error;
mod gssapi;
mod jaas;
mod keys;
mod login_module;
mod mechanism;
mod oauth;
mod plain;
mod scram;
mod secret;
mod server;
mod settings;
mod token;

pub use client::{ClientExchange, SaslClient};
pub use error::{AuthenticationError, SettingError};
pub use gssapi::NameRules;
pub use keys::{JAAS_FILE_KEY, is_secret, keys, reads_key};
pub use mechanism::Mechanism;
pub use oauth::{Http, HttpRequest};
pub use scram::{SCRAM_ITERATIONS, ScramHash, parse_scram_argument};
pub use secret::Secret;
pub use server::{Credentials, Identity, SaslServer, ServerExchange, ServerStep};
pub use settings::foreign_class;
pub use token::{TokenKey, TokenSettings, parse_principal};

/// The time of day in Unix milliseconds.
fn now_ms() -> i64 {
    let elapsed = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX)
}
