//! The loaded SASL settings of one listener name.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use security::sasl::{Mechanism, SaslClient, SaslServer};

use super::{Usage, number};
use crate::config::{ConfigError, Properties, listener_properties};
use crate::credentials::{self, CredentialStore};

const MAX_REAUTH: &str = "connections.max.reauth.ms";

#[derive(Default)]
pub(in crate::network) struct Sasl {
    /// The SASL configs that these settings were loaded from. The settings are reloaded when the configs change.
    pub(super) source: Properties,
    /// Whether a mechanism, or the node's own login, failed to load.
    pub(super) is_partial: bool,
    /// The SASL server; `None` if the node does not accept connections on this listener.
    pub(in crate::network) server: Option<Arc<SaslServer>>,
    /// The SASL client; `None` if the node does not connect to this listener on other nodes.
    pub(in crate::network) client: Option<SaslClient>,
    pub(in crate::network) message_bytes_max: usize,
    session_limits: Vec<(Mechanism, Duration)>,
}

impl fmt::Debug for Sasl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sasl").finish_non_exhaustive()
    }
}

impl Sasl {
    pub(super) fn source(properties: &Properties, usage: &Usage) -> Properties {
        let mut source = listener_properties(properties, &usage.name, usage.protocol);
        source.retain(|key, _| key.contains("sasl.") || key.ends_with(MAX_REAUTH));
        source
    }

    /// Loads the mechanisms and the login whose settings work, and returns the first error of the others.
    pub(super) async fn load(
        properties: &Properties,
        usage: &Usage,
        store: &Arc<CredentialStore>,
    ) -> Result<(Self, Option<ConfigError>), ConfigError> {
        let source = Self::source(properties, usage);
        let message_bytes_max =
            usize::try_from(number(&source, "sasl.server.max.receive.size")?).unwrap_or_default();
        let mut sasl = Self { source, message_bytes_max, ..Self::default() };
        let mut failure = None;
        if let Some(key) = usage.mechanism_key {
            match credentials::node_client(properties, &usage.name, key) {
                Ok(client) => sasl.client = Some(client),
                Err(error) => failure = Some(error),
            }
        }
        if usage.is_served {
            let (server, unusable) =
                credentials::sasl_server(properties, &usage.name, store, sasl.client.clone()).await?;
            failure = failure.or(unusable).or_else(|| sasl.check_own_mechanism(&server, usage).err());
            sasl.serve(server)?;
        }
        sasl.is_partial = failure.is_some();
        Ok((sasl, failure))
    }

    pub(super) fn for_command(properties: &Properties) -> Result<Self, ConfigError> {
        Ok(Self { client: Some(credentials::command_client(properties)?), ..Self::default() })
    }

    fn check_own_mechanism(&self, server: &SaslServer, usage: &Usage) -> Result<(), ConfigError> {
        if let Some((key, client)) = usage.mechanism_key.zip(self.client.as_ref())
            && !server.mechanisms().contains(&client.mechanism())
        {
            let allowed = format!("one of sasl.enabled.mechanisms of listener {} is expected", usage.name);
            return Err(ConfigError::new(key, client.mechanism().name(), allowed));
        }
        Ok(())
    }

    fn serve(&mut self, server: SaslServer) -> Result<(), ConfigError> {
        for mechanism in server.mechanisms() {
            let own = format!("{}.{MAX_REAUTH}", mechanism.name().to_lowercase());
            let limit_ms =
                number(&self.source, if self.source.contains_key(&own) { &own } else { MAX_REAUTH })?;
            self.session_limits.extend((limit_ms > 0).then(|| (mechanism, Duration::from_millis(limit_ms))));
        }
        self.server = Some(Arc::new(server));
        Ok(())
    }

    /// `connections.max.reauth.ms`, if it is set for the mechanism.
    pub(in crate::network) fn session_limit(&self, mechanism: Mechanism) -> Option<Duration> {
        self.session_limits.iter().find(|(limited, _)| *limited == mechanism).map(|(_, limit)| *limit)
    }
}
