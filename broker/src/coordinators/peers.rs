//! The way to other brokers, and to this one as the others reach it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::Request;
use parking_lot::Mutex;
use tokio::sync::watch;
use wire::client::{CallError, Client, ConnectError};
use wire::ids::BrokerId;

use crate::lifecycle::{Lifecycle, Metadata};
use crate::network::Connector;

/// The connect and request timeout.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Why a broker gave no response. All of them pass: ask again.
#[derive(Debug, thiserror::Error)]
pub(super) enum PeerError {
    #[error("broker {0} is not in the cluster")]
    Unknown(BrokerId),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the request to the broker timed out")]
    Timeout(#[from] tokio::time::error::Elapsed),
}

/// One connection to a broker, made when it is first needed.
type Connection = Arc<tokio::sync::Mutex<Option<Arc<Client>>>>;

/// Calls other brokers by the listener that is theirs.
#[derive(Debug)]
pub(super) struct Peers {
    listener: String,
    client_id: String,
    connector: Connector,
    metadata: watch::Receiver<Metadata>,
    connections: Mutex<HashMap<BrokerId, Connection>>,
}

impl Peers {
    pub(super) fn new(me: BrokerId, listener: String, lifecycle: &Lifecycle) -> Self {
        let (connector, metadata) = (lifecycle.to_brokers(), lifecycle.metadata());
        Self {
            listener,
            connector,
            client_id: format!("coordinator-{me}"),
            metadata,
            connections: Mutex::default(),
        }
    }

    pub(super) async fn call<R: Request>(
        &self,
        broker: BrokerId,
        request: R,
    ) -> Result<R::Response, PeerError> {
        let client = self.connected(broker).await?;
        let answer = tokio::time::timeout(TIMEOUT, client.call(request)).await;
        if answer.is_err() {
            // A connection to a machine that is gone does not close by itself for many minutes.
            self.connections.lock().remove(&broker);
        }
        Ok(answer??)
    }

    async fn connected(&self, broker: BrokerId) -> Result<Arc<Client>, PeerError> {
        let connection = {
            let mut connections = self.connections.lock();
            Arc::clone(connections.entry(broker).or_default())
        };
        let mut connection = connection.lock().await;
        if let Some(client) = connection.as_ref().filter(|client| !client.is_closed()) {
            return Ok(Arc::clone(client));
        }
        let address = {
            let metadata = self.metadata.borrow();
            let endpoint =
                metadata.image.endpoint(broker, &self.listener).ok_or(PeerError::Unknown(broker))?;
            (endpoint.host.clone(), endpoint.port)
        };
        let client = self.connector.connect_to(broker, address, &self.client_id).await?;
        Ok(Arc::clone(connection.insert(Arc::new(client))))
    }
}
