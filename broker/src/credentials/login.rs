//! Builds SASL servers and clients from properties.

use std::sync::Arc;

use security::sasl::{Credentials, Http, SaslClient, SaslServer, SettingError, TokenSettings, is_secret};

use super::CredentialStore;
use super::http::HttpClient;
use super::store::ListenerCredentials;
use crate::config::{ConfigError, Properties, with_jvm_options};

/// Builds the SASL server for one listener. It lacks the mechanisms whose settings, keys or keytabs cannot be
/// loaded, and comes with the first such error.
pub(crate) async fn sasl_server(
    properties: &Properties,
    listener: &str,
    store: &Arc<CredentialStore>,
    own_login: Option<SaslClient>,
) -> Result<(SaslServer, Option<ConfigError>), ConfigError> {
    let properties = with_jvm_options(properties)?;
    let listener = listener.to_owned();
    let store = Arc::clone(store);
    let load = tokio::task::spawn_blocking(move || {
        let own_user = own_login.and_then(|login| login.scram_credential()).map(Arc::new);
        let credentials: Arc<dyn Credentials> = Arc::new(ListenerCredentials { store, own_user });
        let explain = |error| explain(error, &properties);
        let (server, failure) =
            SaslServer::with_usable(&properties, &listener, &credentials, &http()).map_err(explain)?;
        Ok((server, failure.map(explain)))
    });
    load.await.map_err(|error| ConfigError::new("sasl.enabled.mechanisms", "", error.to_string()))?
}

/// Builds the SASL client with which this node authenticates to `listener` on other nodes. `mechanism_key` is the
/// config that selects the mechanism.
pub(crate) fn node_client(
    properties: &Properties,
    listener: &str,
    mechanism_key: &str,
) -> Result<SaslClient, ConfigError> {
    let properties = with_jvm_options(properties)?;
    SaslClient::new(&properties, Some(listener), mechanism_key, &http())
        .map_err(|error| explain(error, &properties))
}

/// Builds a command-line tool's SASL client from its `--command-config` properties.
pub(crate) fn command_client(properties: &Properties) -> Result<SaslClient, ConfigError> {
    let properties = with_jvm_options(properties)?;
    SaslClient::new(&properties, None, "sasl.mechanism", &http()).map_err(|error| explain(error, &properties))
}

pub(crate) fn token_settings(properties: &Properties) -> Result<TokenSettings, ConfigError> {
    TokenSettings::read(properties).map_err(|error| explain(error, properties))
}

fn http() -> Arc<dyn Http> {
    Arc::new(HttpClient)
}

fn explain(error: SettingError, properties: &Properties) -> ConfigError {
    // Hide secrets in the error message, including a URL with `@`, which may contain a password.
    let is_hidden =
        |value: &str| is_secret(&error.key) || (error.key.ends_with(".url") && value.contains('@'));
    let value =
        properties.get(&error.key).map_or("", |value| if is_hidden(value) { "[hidden]" } else { value });
    ConfigError::new(&error.key, value, error.reason)
}
