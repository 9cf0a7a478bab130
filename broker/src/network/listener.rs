//! Binds a listener's socket and accepts connections on it.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, lookup_host};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Server;
use super::connection;
use super::peer::Peer;
use super::secure::ListenerSecurity;
use super::service::Service;
use super::shutdown::Shutdown;
use crate::config::SecurityProtocol;

/// Why a listener cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address} ({listener}): {source}")]
pub struct ListenerError {
    listener: String,
    address: String,
    source: io::Error,
}

/// The socket options of a listener.
#[derive(Clone, Copy, Debug)]
pub struct SocketOptions {
    /// `socket.listen.backlog.size`.
    pub backlog: u32,
    /// `socket.receive.buffer.bytes`; `None` leaves the size to the kernel's autotuning.
    pub receive_buffer_bytes: Option<u32>,
    /// `socket.send.buffer.bytes`; `None` leaves the size to the kernel's autotuning.
    pub send_buffer_bytes: Option<u32>,
}

impl Default for SocketOptions {
    fn default() -> Self {
        Self { backlog: 1024, receive_buffer_bytes: None, send_buffer_bytes: None }
    }
}

impl SocketOptions {
    /// Listens on one address that `host:port` resolves to. Returns the socket and its address, with the actual port
    /// if port 0 was requested.
    pub(crate) async fn bind(self, address: &str) -> io::Result<(TcpListener, SocketAddr)> {
        self.bind_one_of(lookup_host(address).await?.collect())
    }

    /// Listens on the first of `addresses` that this machine has. As in Kafka, IPv4 comes first, because Java clients
    /// try no other family for a name that has both.
    pub(super) fn bind_one_of(self, mut addresses: Vec<SocketAddr>) -> io::Result<(TcpListener, SocketAddr)> {
        addresses.sort_by_key(SocketAddr::is_ipv6);
        let mut error = io::ErrorKind::AddrNotAvailable.into();
        for mut address in addresses {
            match self.listen(address) {
                Ok(socket) => {
                    address.set_port(socket.local_addr()?.port());
                    return Ok((socket, address));
                }
                // With the next address, two processes would share the name and the port.
                Err(failure) if failure.kind() == io::ErrorKind::AddrInUse => return Err(failure),
                Err(failure) => error = failure,
            }
        }
        Err(error)
    }

    /// Binds `address`. As in Kafka, the IPv4 wildcard address also accepts IPv6 connections, where the machine
    /// has IPv6.
    fn listen(self, address: SocketAddr) -> io::Result<TcpListener> {
        if address.ip() == Ipv4Addr::UNSPECIFIED
            && let Ok(listener) = self.listen_at((Ipv6Addr::UNSPECIFIED, address.port()).into())
        {
            return Ok(listener);
        }
        self.listen_at(address)
    }

    /// Creates the listening socket and sets its buffer sizes, which accepted connections inherit.
    fn listen_at(self, address: SocketAddr) -> io::Result<TcpListener> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        if address.is_ipv6() {
            socket2::SockRef::from(&socket).set_only_v6(false)?;
        }
        socket.set_reuseaddr(true)?;
        if let Some(bytes) = self.receive_buffer_bytes {
            socket.set_recv_buffer_size(bytes)?;
        }
        if let Some(bytes) = self.send_buffer_bytes {
            socket.set_send_buffer_size(bytes)?;
        }
        socket.bind(address)?;
        socket.listen(self.backlog)
    }
}

/// A listener whose socket is bound, but that is not serving connections yet.
#[derive(Debug)]
pub struct Listener {
    name: Arc<str>,
    socket: TcpListener,
    address: SocketAddr,
    security: Arc<ListenerSecurity>,
}

impl Listener {
    /// Binds `address` (`host:port`, port 0 for a free one).
    ///
    /// # Errors
    /// When the address cannot be resolved or is taken.
    pub async fn bind(name: &str, address: &str, options: SocketOptions) -> Result<Self, ListenerError> {
        let failed =
            |source| ListenerError { listener: name.to_owned(), address: address.to_owned(), source };
        let (socket, address) = options.bind(address).await.map_err(failed)?;
        Ok(Self { name: name.into(), socket, address, security: Arc::default() })
    }

    /// Sets the listener's TLS and SASL settings. The default is PLAINTEXT.
    pub(crate) fn secured(self, security: Arc<ListenerSecurity>) -> Self {
        Self { security, ..self }
    }

    pub(crate) fn protocol(&self) -> SecurityProtocol {
        self.security.protocol()
    }

    /// The listener's name, as in `listeners`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The bound address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves connections until `stop`, and then waits for them to finish their in-flight requests.
    pub async fn serve<S: Service>(self, server: Arc<Server<S>>, stop: CancellationToken) {
        let connections = TaskTracker::new();
        let shutdown = Arc::<Shutdown>::default();
        connections.spawn({
            let stop = stop.clone();
            let shutdown = Arc::clone(&shutdown);
            async move {
                stop.cancelled().await;
                shutdown.request();
            }
        });

        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                accepted = self.socket.accept() => accepted,
            };
            let (stream, address) = match accepted {
                // Convert an IPv4-mapped IPv6 address to plain IPv4, the form that ACLs, quotas and connection
                // limits use.
                Ok((stream, address)) => {
                    (stream, SocketAddr::new(address.ip().to_canonical(), address.port()))
                }
                Err(error) => {
                    // Sleep before retrying. The error is usually EMFILE, so an immediate retry would fail again in a
                    // busy loop.
                    tracing::warn!(listener = %self.name, %error, "cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };

            let delay = server.admission.delay(&self.name);
            if !delay.is_zero() {
                stop.run_until_cancelled(tokio::time::sleep(delay)).await;
            }
            let delay = server
                .service
                .meter()
                .map_or(Some(Duration::ZERO), |meter| meter.connection_delay(address.ip()));
            let Some(delay) = delay else {
                tracing::debug!(listener = %self.name, peer = %address, "closed a connection: connection_creation_rate exceeded");
                continue;
            };

            if !super::descriptors::may_keep(&stream, server.admission.priority(&self.name)) {
                tracing::warn!(listener = %self.name, peer = %address, "closed a connection: the limit of open files is near");
                server.admission.refusals.refused(&self.name, "the limit of open files is near");
                continue;
            }
            let Some(place) = server.admission.admit(&self.name, address.ip()) else {
                tracing::warn!(listener = %self.name, peer = %address, "closed a connection: connection limit reached");
                continue;
            };

            let peer = Peer {
                address,
                listener: Arc::clone(&self.name),
                security: Arc::clone(&self.security),
                client_id: Default::default(),
            };
            let server = Arc::clone(&server);
            let shutdown = Arc::clone(&shutdown);
            connections.spawn(async move {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                connection::serve(stream, peer, server, shutdown).await;
                drop(place);
            });
        }

        drop(self.socket);
        connections.close();
        connections.wait().await;
    }
}
