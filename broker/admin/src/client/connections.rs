//! One connection to each broker, opened when it is first needed.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kafka_protocol::messages::DescribeClusterRequest;
use kafka_protocol::protocol::Request;
use tokio::time::{sleep, timeout};
use wire::client::{CallError, Client};
use wire::ids::BrokerId;

use super::{Admin, Error};

/// How long to wait for a connection before trying the next address in parallel.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_secs(1);
/// The longest wait for a slow request, in request timeouts.
const SLOW_TIMEOUTS: u32 = 40;

/// A connection to one broker. Its requests time out, and are not retried.
#[derive(Clone, Debug)]
pub struct Peer {
    address: String,
    client: Arc<Client>,
    timeout: Duration,
}

impl Peer {
    /// The broker's `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the underlying client. Requests sent directly through it have no timeout.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Sends `request` in the newest version that both ends know.
    ///
    /// # Errors
    /// If no response arrives. The response's error codes are not checked.
    pub async fn call<R: Request>(&self, request: R) -> Result<R::Response, Error> {
        self.call_up_to(request, i16::MAX).await
    }

    pub(crate) async fn call_up_to<R: Request>(
        &self,
        request: R,
        version: i16,
    ) -> Result<R::Response, Error> {
        let version = self.version::<R>()?.min(version);
        match timeout(self.timeout, self.client.call_at(request, version)).await {
            Ok(response) => response.map_err(|cause| self.failed(cause)),
            Err(_) => Err(Error::Timeout { address: self.address.clone(), after: self.timeout }),
        }
    }

    /// Returns the API version that this connection uses for requests of type `R`.
    ///
    /// # Errors
    /// If the broker does not support this API.
    pub fn version<R: Request>(&self) -> Result<i16, Error> {
        self.client.version::<R>().map_err(|cause| self.failed(cause))
    }

    fn failed(&self, cause: CallError) -> Error {
        Error::Call { address: self.address.clone(), cause: cause.into() }
    }
}

impl Admin {
    /// The connection to a broker.
    ///
    /// # Errors
    /// If the broker is fenced, unknown or unreachable. Connecting is not retried.
    pub async fn peer(&self, broker: BrokerId) -> Result<Peer, Error> {
        let known = || self.state.lock().addresses.get(&broker).cloned();
        if known().is_none() {
            self.once(async |peer| self.describe_cluster(peer).await).await?;
        }

        let address = known().ok_or(Error::BrokerDown(broker))?;
        let connected = self.peer_at(&address).await;
        if connected.is_err() {
            // Forget the cached address, since the broker may restart with a different one.
            self.state.lock().addresses.remove(&broker);
        }
        connected
    }

    /// Connects to the first candidate address that responds. Later calls try that address first.
    ///
    /// # Errors
    /// If no address responds.
    pub async fn any_peer(&self) -> Result<Peer, Error> {
        let candidates = self.state.lock().candidates.clone();
        let mut waiting = candidates.iter();
        let mut running = FuturesUnordered::new();
        let mut errors = Vec::new();
        let peer = loop {
            running.extend(waiting.next().map(|address| self.peer_at(address)));
            tokio::select! {
                result = running.next() => match result {
                    Some(Ok(peer)) => break peer,
                    Some(Err(error)) => errors.push(error),
                    None => return Err(Error::Unreachable(errors)),
                },
                () = sleep(NEXT_ADDRESS_DELAY), if waiting.len() > 0 => {}
            }
        };

        self.state.lock().candidates.sort_by_key(|address| *address != peer.address);
        Ok(peer)
    }

    /// The connection to the broker at `host:port`, which may be fenced.
    ///
    /// # Errors
    /// If it does not respond. Connecting is not retried.
    pub async fn peer_at(&self, address: &str) -> Result<Peer, Error> {
        if let Some(peer) = self.state.lock().peers.get(address).filter(|peer| !peer.client.is_closed()) {
            return Ok(peer.clone());
        }

        let peer = self.new_peer(address).await?;
        self.state.lock().peers.insert(address.to_owned(), peer.clone());
        Ok(peer)
    }

    /// Opens a connection that no other request uses.
    ///
    /// # Errors
    /// If the broker does not respond. Connecting is not retried.
    pub async fn new_peer(&self, address: &str) -> Result<Peer, Error> {
        let address = address.to_owned();
        let limit = self.request_timeout();
        let client = match timeout(limit, self.connector.connect(&address)).await {
            Ok(Ok(client)) => client,
            Ok(Err(cause)) => return Err(Error::Connect { address, cause: cause.into() }),
            Err(_) => return Err(Error::Timeout { address, after: limit }),
        };

        Ok(Peer { address, client: client.into(), timeout: limit })
    }

    /// Sends a request that may take the broker minutes, such as one that copies files. It waits for up to
    /// 40 request timeouts, as long as the broker answers requests on another connection.
    ///
    /// # Errors
    /// If no response arrives. The request may still take effect.
    pub async fn call_slow<R: Request>(&self, peer: &Peer, request: R) -> Result<R::Response, Error> {
        let patient = Peer { timeout: peer.timeout * SLOW_TIMEOUTS, ..peer.clone() };
        let silence = async {
            loop {
                sleep(peer.timeout / 2).await;
                let check = async {
                    self.new_peer(&peer.address).await?.call(DescribeClusterRequest::default()).await
                };
                if let Err(error) = check.await {
                    return error;
                }
            }
        };
        let result = tokio::select! {
            response = patient.call(request) => response,
            error = silence => Err(error),
        };
        result.inspect_err(|error| self.avoid(peer, error))
    }

    /// Moves a failed broker to the end of the addresses to try. After a timeout, also drops its connection,
    /// because later requests would queue behind the overdue response.
    pub(super) fn avoid(&self, peer: &Peer, error: &Error) {
        let mut state = self.state.lock();
        state.candidates.sort_by_key(|address| *address == peer.address);
        if matches!(error, Error::Timeout { .. }) {
            state.peers.remove(&peer.address);
        }
    }
}
