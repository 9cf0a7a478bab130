//! Builds SASL servers and clients from properties.

use std::sync::Arc;

use security::sasl::{
    Credentials, Http, JAAS_FILE_KEY, SaslClient, SaslServer, SettingError, TokenSettings, is_secret,
};

use super::CredentialStore;
use super::http::HttpClient;
use crate::config::{ConfigError, Properties};

/// The mechanisms of one listener. Fails unless their keys and keytabs can be loaded.
pub(crate) async fn sasl_server(
    properties: &Properties,
    listener: &str,
    store: &Arc<CredentialStore>,
) -> Result<Arc<SaslServer>, ConfigError> {
    let (properties, listener) = (with_jaas_file(properties), listener.to_owned());
    let credentials: Arc<dyn Credentials> = store.clone();
    let load = tokio::task::spawn_blocking(move || {
        SaslServer::new(&properties, &listener, &credentials, &http())
            .map_err(|error| explain(error, &properties))
    });
    let loaded =
        load.await.map_err(|error| ConfigError::new("sasl.enabled.mechanisms", "", error.to_string()))?;
    loaded.map(Arc::new)
}

/// A node's login to `listener` on other nodes, by the mechanism that `mechanism_key` names.
pub(crate) fn node_client(
    properties: &Properties,
    listener: &str,
    mechanism_key: &str,
) -> Result<SaslClient, ConfigError> {
    SaslClient::new(&with_jaas_file(properties), Some(listener), mechanism_key, &http())
        .map_err(|error| explain(error, properties))
}

/// The login of `--command-config`.
pub(crate) fn command_client(properties: &Properties) -> Result<SaslClient, ConfigError> {
    SaslClient::new(&with_jaas_file(properties), None, "sasl.mechanism", &http())
        .map_err(|error| explain(error, properties))
}

pub(crate) fn token_settings(properties: &Properties) -> Result<TokenSettings, ConfigError> {
    TokenSettings::read(properties).map_err(|error| explain(error, properties))
}

fn http() -> Arc<dyn Http> {
    Arc::new(HttpClient)
}

/// Adds the JAAS file of `KAFKA_OPTS`, where Kafka's start scripts take it from.
fn with_jaas_file(properties: &Properties) -> Properties {
    let options =
        std::env::var("KAFKA_OPTS").ok().and_then(|options| shlex::split(&options)).unwrap_or_default();
    let flag = format!("-D{JAAS_FILE_KEY}=");
    let mut properties = properties.clone();
    if let Some(path) = options.iter().rev().find_map(|option| option.strip_prefix(&flag)) {
        properties.entry(JAAS_FILE_KEY.to_owned()).or_insert_with(|| path.trim_start_matches('=').to_owned());
    }
    properties
}

fn explain(error: SettingError, properties: &Properties) -> ConfigError {
    // A URL may hold a password.
    let is_hidden =
        |value: &str| is_secret(&error.key) || (error.key.ends_with(".url") && value.contains('@'));
    let value =
        properties.get(&error.key).map_or("", |value| if is_hidden(value) { "[hidden]" } else { value });
    ConfigError::new(&error.key, value, error.reason)
}
