//! The broker's lifecycle: registration, heartbeats, metadata fetching and controlled shutdown. The broker uses
//! standard KRaft requests even when the controller is in the same process, so it also works with Apache Kafka's
//! controllers.

mod broker_connection;
mod controllers;
pub(crate) mod directory_ids;
mod forwarded_versions;
pub(crate) mod heartbeat;
pub(crate) mod identity;
mod metadata_fetcher;
pub(crate) mod placed;
mod registration;
mod replay;
mod state;

use std::sync::Arc;
use std::time::Duration;

use storage::LogManager;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use wire::ids::{BrokerEpoch, BrokerId, LeaderEpoch};

pub use crate::deprecated::lifecycle::*;
pub(crate) use broker_connection::BrokerConnection;
pub use controllers::{ControllerError, Controllers};
pub use metadata_fetcher::Metadata;
pub use registration::{AdvertisedListener, BrokerStatus};
pub use state::State;

use crate::network::Connector;
use identity::Identity;
use metadata_fetcher::MetadataFetcher;
use registration::Registrar;

/// The broker's registration data and the controller addresses.
#[derive(Clone, Debug)]
pub struct LifecycleConfig {
    /// `node.id`.
    pub node_id: BrokerId,
    /// The cluster's id, from `meta.properties`.
    pub cluster_id: String,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The advertised listeners.
    pub listeners: Vec<AdvertisedListener>,
    /// `host:port` of controllers: `controller.quorum.bootstrap.servers`, or those of
    /// `controller.quorum.voters`.
    pub controllers: Vec<String>,
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// The previous broker epoch, after a clean shutdown (KIP-966).
    pub previous_epoch: Option<BrokerEpoch>,
}

/// The running lifecycle tasks.
#[derive(Debug)]
pub struct Lifecycle {
    metadata: watch::Receiver<Metadata>,
    broker_status: watch::Receiver<BrokerStatus>,
    controllers: Arc<Controllers>,
    identity: Arc<Identity>,
    to_brokers: Connector,
    stop: CancellationToken,
    registrar: JoinHandle<()>,
    fetcher: JoinHandle<()>,
}

impl Lifecycle {
    /// Starts to follow the metadata and to register. The broker is unfenced once `ready` is true and the
    /// metadata has caught up.
    #[must_use]
    pub fn start(config: LifecycleConfig, logs: Arc<LogManager>, ready: watch::Receiver<bool>) -> Self {
        Self::start_with(config, logs, ready, Connector::default(), Connector::default())
    }

    pub(crate) fn start_with(
        config: LifecycleConfig,
        logs: Arc<LogManager>,
        ready: watch::Receiver<bool>,
        to_controllers: Connector,
        to_brokers: Connector,
    ) -> Self {
        let (active, known) = watch::channel(None);
        let (published, metadata) = watch::channel(Metadata::default());
        let (status_sender, broker_status) = watch::channel(BrokerStatus::default());
        let client_id = format!("broker-{}", config.node_id);
        let controllers = Arc::new(Controllers::new(known, client_id.clone(), to_controllers.clone()));
        let identity = Arc::new(Identity::new(config.node_id, logs.lock_identity()));

        let fetcher = MetadataFetcher {
            node_id: config.node_id,
            identity: Arc::clone(&identity),
            cluster_id: config.cluster_id.clone(),
            client_id,
            connector: to_controllers,
            bootstrap: config.controllers.iter().map(|address| address.as_str().into()).collect(),
            superseded: None,
            active,
            metadata: published,
            replay: replay::Replay::default(),
            epoch: LeaderEpoch(0),
        };

        let stop = CancellationToken::new();
        let registrar = Registrar::new(
            config,
            Arc::clone(&identity),
            Arc::clone(&controllers),
            logs.watch_directories(),
            metadata.clone(),
            ready,
            status_sender,
        );

        Self {
            metadata,
            broker_status,
            controllers,
            identity,
            to_brokers,
            registrar: tokio::spawn(registrar.run(stop.clone())),
            stop,
            fetcher: tokio::spawn(fetcher.run()),
        }
    }

    /// Watches the latest metadata.
    #[must_use]
    pub fn metadata(&self) -> watch::Receiver<Metadata> {
        self.metadata.clone()
    }

    /// Watches the broker's registration status.
    #[must_use]
    pub fn broker_status(&self) -> watch::Receiver<BrokerStatus> {
        self.broker_status.clone()
    }

    /// The client of the active controller.
    #[must_use]
    pub fn controllers(&self) -> Arc<Controllers> {
        Arc::clone(&self.controllers)
    }

    pub(crate) fn identity(&self) -> Arc<Identity> {
        Arc::clone(&self.identity)
    }

    /// The connector for the inter-broker listener.
    pub(crate) fn to_brokers(&self) -> Connector {
        self.to_brokers.clone()
    }

    /// Requests a controlled shutdown, waits up to `max_wait` for it, and stops.
    pub async fn stop(mut self, max_wait: Duration) {
        self.stop.cancel();
        if tokio::time::timeout(max_wait, &mut self.registrar).await.is_err() {
            tracing::warn!(?max_wait, "controlled shutdown timed out; shutting down anyway");
            self.registrar.abort();
        }
        self.fetcher.abort();
    }
}
