//! Connections to the inter-broker listeners of all brokers, including this one.
//!
//! Concurrent requests are spread over several connections. Responses on a connection arrive in order, so with a
//! single connection, a request waiting on one partition would delay every later request.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use kafka_protocol::protocol::Request;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use wire::client::{CallError, Client, ConnectError};
use wire::ids::{BrokerId, TopicPartition};

use crate::lifecycle::{BrokerConnection, Lifecycle, Metadata};
use crate::network::Connector;

/// The timeout of a call, including its wait for a connection.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of connections to one broker for verifications, and for all other requests apart from retries.
const CONNECTIONS_MAX: usize = 32;
/// The maximum number of concurrent requests that write to the same set of partitions.
const ALIKE_CALLS_MAX: usize = 8;

/// The reason why a request to a broker failed. Every variant is retriable.
#[derive(Debug, thiserror::Error)]
pub(super) enum PeerError {
    #[error("broker {0} is not in the cluster")]
    Unknown(BrokerId),
    #[error("broker {0} was fenced or has restarted")]
    Gone(BrokerId),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the request to the broker timed out")]
    Timeout(#[from] tokio::time::error::Elapsed),
}

/// A lazily opened connection. Each call holds a reference, so the reference count measures its load.
type Connection = Arc<tokio::sync::Mutex<BrokerConnection>>;

#[derive(Debug, Default)]
struct Pool {
    common: Connections,
    for_verifications: Connections,
    for_retries: Connection,
}

#[derive(Debug, Default)]
struct Connections([Connection; CONNECTIONS_MAX]);

impl Connections {
    /// Returns the connection with the fewest in-flight requests, preferring the first on a tie.
    fn least_busy(&self) -> Connection {
        self.0.iter().min_by_key(|connection| Arc::strong_count(connection)).cloned().unwrap_or_default()
    }
}

/// Limits concurrent requests per set of partitions, so that a stalled partition cannot occupy every connection.
#[derive(Debug, Default)]
struct PartitionLimits(Mutex<HashMap<Vec<TopicPartition>, Weak<Semaphore>>>);

impl PartitionLimits {
    async fn acquire(&self, partitions: Vec<TopicPartition>) -> Option<OwnedSemaphorePermit> {
        let permits = {
            let mut limits = self.0.lock();
            limits.retain(|_, permits| permits.strong_count() > 0);
            let known = limits.entry(partitions).or_default();
            let permits = known.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(ALIKE_CALLS_MAX)));
            *known = Arc::downgrade(&permits);
            permits
        };
        permits.acquire_owned().await.ok()
    }
}

/// Sends requests to brokers on the inter-broker listener.
#[derive(Debug)]
pub(super) struct Peers {
    listener: String,
    client_id: String,
    connector: Connector,
    metadata: watch::Receiver<Metadata>,
    pools: Mutex<HashMap<BrokerId, Pool>>,
    partition_limits: PartitionLimits,
}

impl Peers {
    pub(super) fn new(me: BrokerId, listener: String, lifecycle: &Lifecycle) -> Self {
        let connector = lifecycle.to_brokers();
        let metadata = lifecycle.metadata();
        Self {
            listener,
            connector,
            client_id: format!("coordinator-{me}"),
            metadata,
            pools: Mutex::default(),
            partition_limits: PartitionLimits::default(),
        }
    }

    pub(super) async fn call<R: Request>(
        &self,
        broker: BrokerId,
        request: R,
    ) -> Result<R::Response, PeerError> {
        let connection = self.pools.lock().entry(broker).or_default().common.least_busy();
        self.call_on(&connection, broker, request).await
    }

    /// Like [`call`](Self::call), for a verification. It can wait for a transaction's markers, which therefore must
    /// never be queued behind it on a connection.
    pub(super) async fn verify(
        &self,
        broker: BrokerId,
        request: AddPartitionsToTxnRequest,
    ) -> Result<AddPartitionsToTxnResponse, PeerError> {
        let connection = self.pools.lock().entry(broker).or_default().for_verifications.least_busy();
        self.call_on(&connection, broker, request).await
    }

    /// Like [`call`](Self::call), for a request that writes to `partitions` and waits for replication. Concurrent
    /// requests for the same partitions are limited, so that a stalled partition cannot occupy every connection.
    pub(super) async fn write_to<R: Request>(
        &self,
        broker: BrokerId,
        partitions: Vec<TopicPartition>,
        request: R,
    ) -> Result<R::Response, PeerError> {
        let _permit = self.partition_limits.acquire(partitions).await;
        self.call(broker, request).await
    }

    /// Like [`call`](Self::call), but on a separate connection, so that slow retries delay no other requests.
    pub(super) async fn retry<R: Request>(
        &self,
        broker: BrokerId,
        request: R,
    ) -> Result<R::Response, PeerError> {
        let connection = Arc::clone(&self.pools.lock().entry(broker).or_default().for_retries);
        self.call_on(&connection, broker, request).await
    }

    async fn call_on<R: Request>(
        &self,
        connection: &Connection,
        broker: BrokerId,
        request: R,
    ) -> Result<R::Response, PeerError> {
        // A broker that is fenced already may still serve, as when its disks are full.
        let (epoch, was_fenced) = {
            let metadata = self.metadata.borrow();
            let known = metadata.image.broker(broker).ok_or(PeerError::Unknown(broker))?;
            (known.epoch, known.fenced)
        };
        let is_gone = |metadata: &Metadata| {
            metadata.image.broker(broker).is_none_or(|it| it.epoch != epoch || (it.fenced && !was_fenced))
        };
        let call = async {
            let client = self.connected(connection, broker).await?;
            Ok::<_, PeerError>(client.call(request).await?)
        };
        tokio::select! {
            biased;
            response = tokio::time::timeout(TIMEOUT, call) => response?,
            () = until(&self.metadata, is_gone) => Err(PeerError::Gone(broker)),
        }
    }

    async fn connected(&self, connection: &Connection, broker: BrokerId) -> Result<Arc<Client>, PeerError> {
        let mut connection = connection.lock().await;
        let address = {
            let metadata = self.metadata.borrow();
            let endpoint =
                metadata.image.endpoint(broker, &self.listener).ok_or(PeerError::Unknown(broker))?;
            (endpoint.host.clone(), endpoint.port)
        };
        Ok(connection.get_or_connect(&self.connector, broker, address, &self.client_id).await?)
    }
}

/// Waits until the metadata meets a condition.
pub(super) async fn until(metadata: &watch::Receiver<Metadata>, holds: impl FnMut(&Metadata) -> bool) {
    let is_stopping = metadata.clone().wait_for(holds).await.is_err();
    if is_stopping {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::net::TcpListener;

    use futures::FutureExt as _;
    use kafka_protocol::messages::ApiVersionsRequest;
    use wire::records::metadata::{Endpoint, FenceBrokerRecord, MetadataRecord, RegisterBrokerRecord};

    use super::*;

    /// The brokers 1 and 2, which accept connections and never respond.
    pub(in crate::coordinators) struct SilentBrokers {
        pub(in crate::coordinators) peers: Peers,
        pub(in crate::coordinators) metadata: watch::Sender<Metadata>,
        listeners: [TcpListener; 2],
    }

    impl SilentBrokers {
        pub(in crate::coordinators) fn start() -> Self {
            let (metadata, receiver) = watch::channel(Metadata::default());
            let peers = Peers {
                listener: "PLAINTEXT".to_owned(),
                client_id: String::new(),
                connector: Connector::default(),
                metadata: receiver,
                pools: Mutex::default(),
                partition_limits: PartitionLimits::default(),
            };
            let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
            let brokers = Self { peers, metadata, listeners };
            for (id, listener) in (1..).zip(&brokers.listeners) {
                listener.set_nonblocking(true).unwrap();
                let port = listener.local_addr().unwrap().port();
                let endpoint = Endpoint {
                    name: "PLAINTEXT".into(),
                    host: "127.0.0.1".into(),
                    port,
                    ..Default::default()
                };
                brokers.apply(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
                    broker_id: BrokerId(id),
                    end_points: vec![endpoint],
                    fenced: false,
                    ..Default::default()
                }));
            }
            brokers
        }

        pub(in crate::coordinators) fn apply(&self, record: MetadataRecord) {
            self.metadata.send_modify(|metadata| Arc::make_mut(&mut metadata.image).apply(record));
        }

        pub(in crate::coordinators) async fn until_dialled(&self, id: usize) {
            let listener = tokio::net::TcpListener::from_std(self.listeners[id - 1].try_clone().unwrap());
            listener.unwrap().accept().await.unwrap();
        }
    }

    #[tokio::test]
    async fn calls_end_when_their_broker_is_fenced() {
        let brokers = SilentBrokers::start();
        let calls = (0..20).map(|_| brokers.peers.retry(BrokerId(1), ApiVersionsRequest::default()));
        let mut calls = Box::pin(futures::future::join_all(calls));
        assert!(calls.as_mut().now_or_never().is_none());

        brokers
            .apply(MetadataRecord::FenceBroker(FenceBrokerRecord { id: BrokerId(1), ..Default::default() }));
        assert!(calls.await.iter().all(|result| matches!(result, Err(PeerError::Gone(_)))));
    }

    #[test]
    fn calls_for_a_stuck_partition_leave_connections_to_the_others() {
        let limits = PartitionLimits::default();
        let pool = Connections::default();
        let call = |topic| {
            let permit = limits.acquire(vec![TopicPartition::new(topic, 0)]).now_or_never()?;
            Some((permit, pool.least_busy()))
        };
        let stuck = Vec::from_iter((0..1000).filter_map(|_| call("stuck")));
        let (_, connection) = call("healthy").unwrap();
        assert!(!stuck.is_empty() && stuck.iter().all(|(_, busy)| !Arc::ptr_eq(busy, &connection)));
    }
}
