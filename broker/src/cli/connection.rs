//! The connection options of the commands that talk to a running cluster.

use std::ops::Deref;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use wire::client::Client;

use crate::config::{self, SecurityProtocol};
use crate::network::{Connector, ListenerSecurity};

#[derive(Debug, Args)]
pub(super) struct CommandConfig {
    /// File with Kafka's client properties for a secured listener: security.protocol, ssl.* and sasl.*.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

/// A connection to the broker that the user named, with the means to reach the others.
pub(super) struct Connection {
    client: Client,
    connector: Connector,
    client_id: &'static str,
    /// The address and the options that a suggested command needs to connect in the same way.
    pub(super) arguments: String,
}

impl CommandConfig {
    pub(super) async fn connect(&self, address: &str, client_id: &'static str) -> anyhow::Result<Connection> {
        let (mut connector, mut arguments) = (Connector::default(), shlex::try_quote(address)?.into_owned());
        if let Some(path) = &self.command_config {
            let security = ListenerSecurity::for_command(&config::load(path, &[])?);
            connector =
                Connector::for_command(security.with_context(|| format!("loading {}", path.display()))?);
            arguments =
                format!("{arguments} --command-config {}", shlex::try_quote(&path.to_string_lossy())?);
        }
        let client =
            connector.connect(address, client_id).await.with_context(|| match connector.protocol() {
                SecurityProtocol::Plaintext => format!("connecting to the broker at {address}"),
                protocol => format!("connecting to the broker at {address} with {protocol}"),
            })?;
        Ok(Connection { client, connector, client_id, arguments })
    }
}

impl Connection {
    /// Connects to another broker of the cluster.
    pub(super) async fn connect_to(&self, host: &str, port: i32) -> anyhow::Result<Client> {
        Ok(self.connector.connect(&wire::address::join(host, u16::try_from(port)?), self.client_id).await?)
    }
}

impl Deref for Connection {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

/// A hint for an error that a listener with another security protocol causes.
pub(super) fn hint(error: &anyhow::Error) -> Option<&'static str> {
    use wire::client::{CallError, ConnectError};
    let is_closed = error.chain().any(|cause| {
        matches!(cause.downcast_ref(), Some(CallError::Closed))
            || matches!(cause.downcast_ref(), Some(ConnectError::ApiVersions(_)))
    });
    is_closed.then_some(
        "a listener with TLS or SASL needs --command-config with its security.protocol and credentials",
    )
}
