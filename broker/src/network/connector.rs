//! Opens every outgoing connection of a node and of its commands.

use std::io;
use std::time::Duration;

use tokio::net::{TcpStream, ToSocketAddrs};
use wire::client::{Client, ConnectError};

/// The timeout for connecting and exchanging ApiVersions, as Kafka's `socket.connection.setup.timeout.ms`.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to a broker or controller.
pub(crate) async fn connect(address: impl ToSocketAddrs, client_id: &str) -> Result<Client, ConnectError> {
    let connected = tokio::time::timeout(SETUP_TIMEOUT, Client::connect(address, client_id)).await;
    connected.map_err(io::Error::from)?
}

/// Whether the host reports within `timeout` that nothing listens at the address.
pub(crate) async fn is_refused(address: impl ToSocketAddrs, timeout: Duration) -> bool {
    let connected = tokio::time::timeout(timeout, TcpStream::connect(address)).await;
    matches!(connected, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused)
}
