//! The connection options of the commands that talk to a running cluster.

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::time::Duration;

use admin::client::{Admin, COMMAND_CONFIG_VARIABLE, Connect, Options};
use admin::terminal::quote;
use anyhow::Context as _;
use clap::Args;
use futures::future::BoxFuture;
use wire::client::{CallError, Client, ConnectError};

use crate::config::{self, SecurityProtocol};
use crate::network::{Connector, ListenerSecurity};

#[derive(Debug, Args)]
pub(super) struct CommandConfig {
    /// File with Kafka's client properties for a secured listener: security.protocol, ssl.* and sasl.*.
    #[arg(long, env = COMMAND_CONFIG_VARIABLE, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

/// A connection to the broker given on the command line, plus the settings needed to connect to other brokers.
pub(super) struct Connection {
    client: Client,
    address: String,
    connector: Connector,
    client_id: &'static str,
    /// The command-line options that reproduce this connection, for use in suggested commands.
    pub(super) options: Vec<String>,
}

impl From<&Options> for CommandConfig {
    fn from(options: &Options) -> Self {
        Self { command_config: options.command_config().map(Path::to_owned) }
    }
}

impl CommandConfig {
    /// Connects to the first address that responds in the comma-separated list `addresses`.
    pub(super) async fn connect(
        &self,
        addresses: &str,
        client_id: &'static str,
    ) -> anyhow::Result<Connection> {
        let connector = connector(self.command_config.as_deref())?;
        let mut first_error = None;
        for address in addresses.split(',').map(str::trim) {
            let connected =
                connector.connect(address, client_id).await.with_context(|| match connector.protocol() {
                    SecurityProtocol::Plaintext => format!("connecting to the broker at {address}"),
                    protocol => format!("connecting to the broker at {address} with {protocol}"),
                });
            match connected {
                Ok(client) => {
                    let options = self.options(address);
                    return Ok(Connection {
                        client,
                        address: address.to_owned(),
                        connector,
                        client_id,
                        options,
                    });
                }
                Err(error) => drop(first_error.get_or_insert(error)),
            }
        }
        Err(first_error.context("--broker names no broker")?)
    }

    fn options(&self, address: &str) -> Vec<String> {
        let mut options = vec!["--broker".to_owned(), address.to_owned()];
        if let Some(path) = &self.command_config {
            options.extend(["--command-config".to_owned(), path.to_string_lossy().into_owned()]);
        }
        options
    }
}

impl Connection {
    /// The [`options`](Self::options), quoted for a shell.
    pub(super) fn arguments(&self) -> String {
        self.options.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ")
    }

    /// Creates an admin client that uses this connection's broker as its bootstrap server.
    pub(super) async fn admin(&self, timeout: Duration) -> anyhow::Result<Admin> {
        let options = Options::new(self.address.clone(), None, timeout);
        Ok(Admin::connect(AdminConnector(self.connector.clone()), &options).await?)
    }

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

/// Connects the admin client.
pub(super) async fn admin(options: &Options) -> anyhow::Result<Admin> {
    Ok(Admin::connect(AdminConnector(connector(options.command_config())?), options).await?)
}

struct AdminConnector(Connector);

impl Connect for AdminConnector {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Client, ConnectError>> {
        Box::pin(self.0.connect(address, "plimsoll-admin"))
    }
}

fn connector(command_config: Option<&Path>) -> anyhow::Result<Connector> {
    let Some(path) = command_config else { return Ok(Connector::default()) };
    let security = ListenerSecurity::for_command(&config::load(path, &[])?);
    Ok(Connector::for_command(security.with_context(|| format!("loading {}", path.display()))?))
}

/// Returns a hint for the user if `error` suggests that the listener expects a different security protocol.
pub(super) fn hint(error: &anyhow::Error) -> Option<&'static str> {
    let is_closed = error.chain().any(|cause| {
        matches!(cause.downcast_ref(), Some(CallError::Closed))
            || matches!(cause.downcast_ref(), Some(ConnectError::ApiVersions(_)))
            || cause.downcast_ref().is_some_and(admin::client::Error::suggests_another_protocol)
    });
    is_closed.then_some(
        "a listener with TLS or SASL needs --command-config with its security.protocol and credentials",
    )
}
