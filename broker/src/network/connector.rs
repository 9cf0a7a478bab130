//! Opens every outgoing connection of a node and of its commands.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use tokio::io::BufReader;
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio_rustls::TlsConnector;
use wire::client::{Client, ConnectError};

use super::login::SaslLogin;
use super::secure::{ListenerSecurity, Tls};
use super::transport::{TLS_READ_BYTES, tls_failure};
use crate::config::SecurityProtocol;

/// The timeout for connecting and authenticating, as Kafka's `socket.connection.setup.timeout.ms`.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum interval between warnings of one connector.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Connects with the security settings of one listener name. The default is PLAINTEXT.
#[derive(Clone, Debug, Default)]
pub(crate) struct Connector {
    security: Arc<ListenerSecurity>,
    /// The time of the last warning. Absent for a command, which prints its errors itself.
    warned: Option<Arc<Mutex<Option<Instant>>>>,
}

impl Connector {
    pub(super) fn new(security: Arc<ListenerSecurity>) -> Self {
        Self { security, warned: Some(Arc::default()) }
    }

    pub(crate) fn for_command(security: ListenerSecurity) -> Self {
        Self { security: Arc::new(security), warned: None }
    }

    pub(crate) fn protocol(&self) -> SecurityProtocol {
        self.security.protocol()
    }

    /// Connects to the broker or controller at `host:port`, and authenticates.
    pub(crate) async fn connect(&self, address: &str, client_id: &str) -> Result<Client, ConnectError> {
        let connected = tokio::time::timeout(SETUP_TIMEOUT, self.open(address, client_id)).await;
        connected.map_err(io::Error::from)?.inspect_err(|error| self.warn(address, error))
    }

    /// Like [`connect`](Self::connect), for a host and port from the metadata.
    pub(crate) async fn connect_to(
        &self,
        (host, port): (String, u16),
        client_id: &str,
    ) -> Result<Client, ConnectError> {
        self.connect(&wire::address::join(&host, port), client_id).await
    }

    async fn open(&self, address: &str, client_id: &str) -> Result<Client, ConnectError> {
        let settings = self.security.current();
        let host = wire::address::split(address).map_or(address, |(host, _)| host);
        let mut client = match &settings.tls {
            Some(tls) => open_tls(address, host, tls, client_id).await?,
            None => Client::connect(address, client_id).await?,
        };
        if let Some(sasl) = &settings.sasl {
            let login = sasl.client.clone().ok_or_else(|| io::Error::other("no SASL login is configured"))?;
            client.log_in(Box::new(SaslLogin { client: login, host: host.to_owned() })).await?;
        }
        Ok(client)
    }

    /// Callers retry quietly, as they should for a node that is down. A refused login needs an operator.
    fn warn(&self, address: &str, error: &ConnectError) {
        let is_denied =
            matches!(error, ConnectError::Io(error) if error.kind() == io::ErrorKind::PermissionDenied);
        let Some(mut warned) = self.warned.as_ref().filter(|_| is_denied).map(|warned| warned.lock()) else {
            return;
        };
        if warned.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
            tracing::warn!(address, %error, "cannot authenticate with another node");
        }
    }
}

async fn open_tls(address: &str, host: &str, tls: &Tls, client_id: &str) -> Result<Client, ConnectError> {
    let denied = |reason| {
        io::Error::new(io::ErrorKind::PermissionDenied, format!("the TLS handshake failed: {reason}"))
    };
    let name = ServerName::try_from(host.to_owned()).map_err(|error| denied(format!("{host}: {error}")))?;
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let stream = BufReader::with_capacity(TLS_READ_BYTES, stream);
    let stream = TlsConnector::from(Arc::clone(&tls.client)).connect(name, stream).await;
    let (reader, writer) =
        tokio::io::split(stream.map_err(|error| tls_failure(&error).map_or(error, denied))?);
    Client::over(reader, writer, client_id).await
}

/// Whether the host reports within `timeout` that nothing listens at the address.
pub(crate) async fn is_refused(address: impl ToSocketAddrs, timeout: Duration) -> bool {
    let connected = tokio::time::timeout(timeout, TcpStream::connect(address)).await;
    matches!(connected, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused)
}
