//! The TCP proxy between nodes, and between clients and nodes.
//!
//! [`Proxy`] accepts a connection, connects to the node behind it, and gives both sockets to a [`Layer`]. A layer
//! passes the traffic through one of two relays:
//!
//! | Layer | Relay | Effect |
//! |---|---|---|
//! | `link` | `chunks` | Holds back the bytes that cross a network partition |
//! | `delay` | `chunks` | Adds latency |
//! | `tls` | `chunks` | Carries plaintext clients to a SASL_SSL listener |
//! | `client_faults` | `frames` | Delays, refuses or resets selected requests |
//! | `sabotage` | `frames` | Simulates a broker bug |

mod chunks;
pub(crate) mod client_faults;
pub(crate) mod delay;
mod frames;
mod header;
pub(crate) mod link;
pub(crate) mod sabotage;
#[cfg(test)]
mod tests;
pub(crate) mod tls;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};

/// The pause after a failed accept(2), as when the process has no free file descriptor.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(10);

/// What the proxy does with the connections to one address.
pub(crate) trait Layer: Send + Sync + 'static {
    /// Carries the traffic of one connection until it ends.
    fn relay(&self, client: TcpStream, node: TcpStream) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// A proxy for any number of addresses. Dropping it closes its listeners and connections.
#[derive(Debug)]
pub(crate) struct Proxy(Runtime);

impl Proxy {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(2).thread_name("proxy").enable_all().build();
        runtime.map(Self).context("starting the proxy")
    }

    /// Relays the connections to `front` through `layer` to `back`. Returns the address that it listens at.
    pub(crate) fn listen(
        &self,
        front: SocketAddr,
        back: SocketAddr,
        layer: impl Layer,
    ) -> anyhow::Result<SocketAddr> {
        let listener =
            self.0.block_on(TcpListener::bind(front)).with_context(|| format!("listening at {front}"))?;
        let address = listener.local_addr()?;
        self.0.spawn(serve(listener, back, layer));
        Ok(address)
    }
}

async fn serve(listener: TcpListener, back: SocketAddr, layer: impl Layer) {
    let layer = Arc::new(layer);
    loop {
        match listener.accept().await {
            // Ignore the task's result: on an error, such as the node being down, the client's connection closes.
            Ok((client, _)) => drop(tokio::spawn(connect(client, back, Arc::clone(&layer)))),
            Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
        }
    }
}

async fn connect(client: TcpStream, back: SocketAddr, layer: Arc<impl Layer>) -> anyhow::Result<()> {
    let node = TcpStream::connect(back).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    layer.relay(client, node).await
}
