//! Starts the components that a node's roles need, and stops them in reverse order.

mod ballast;
mod broker;
mod controller;
mod health;
mod known_directories;
mod listeners;
mod metrics;
mod progress;
mod settings;
mod settings_watch;
mod stop_guard;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use directory_lock::{DirectoryLock, InUse, LockError};
use storage::{DirectoryLocks, MetaProperties, MetaPropertiesError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::config::{
    BrokerConfig, ConfigError, Levels, NodeConfig, Properties, SecurityProtocol, check_enforced, log_dirs,
    metadata_dir,
};
pub use crate::deprecated::node::*;
use crate::lifecycle::AdvertisedListener;
use crate::memory::BUDGET;
use crate::metrics::AdmissionCollector;
use crate::network::{Admission, Listener, ListenerError, NodeSecurity, SecurityCollector};
use ballast::SharedBallast;
use broker::{Parts, RunningBroker};
pub use controller::InitialVotersError;
pub(crate) use controller::quorum_path;
use controller::{RunningController, Shared};
use metrics::ServedMetrics;
pub(crate) use progress::{Progress, Stage, loading};

/// How long a stop waits for the logs to load, which cannot be cancelled. It takes the place of
/// `controlled.shutdown.wait.ms`.
const LOADING_MAX: Duration = Duration::from_secs(10);

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is not valid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Another process uses one of the node's directories, or the metadata directory cannot be locked.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// An address cannot be listened on.
    #[error(transparent)]
    Listener(#[from] ListenerError),
    /// A directory's `meta.properties` cannot be read.
    #[error(
        "cannot identify a log directory. Check its disk and permissions; if meta.properties is damaged, restore \
         it from a backup, or rewrite it with version=1, this node.id and the cluster's existing cluster.id"
    )]
    MetaProperties(#[from] MetaPropertiesError),
    /// No directory has a `meta.properties`.
    #[error(
        "no log directory is formatted: none has a meta.properties. If this node ran before, check log.dirs and \
         that its disks are mounted. For a new node, a replaced disk or a lost meta.properties, run `plimsoll \
         format -c FILE -t CLUSTER_ID` with the id that the cluster's other nodes have; only a new cluster \
         needs a new id"
    )]
    Unformatted,
    /// The log directories cannot be used.
    #[error(transparent)]
    Storage(#[from] storage::StartError),
    /// The quorum's directory cannot be created, or Kafka's log cannot be imported into it.
    #[error("cannot prepare {}: {source}", folder.display())]
    Folder {
        /// The directory.
        folder: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The address for `/metrics` cannot be listened on.
    #[error("cannot serve metrics at {address}: {source}")]
    Metrics {
        /// `metrics.listener`.
        address: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The initial voters cannot be determined.
    #[error(transparent)]
    Founders(#[from] InitialVotersError),
    /// The controller's log cannot be used.
    #[error(transparent)]
    Quorum(#[from] metadata::quorum::StartError),
}

/// A running node.
#[derive(Debug)]
pub struct Node {
    cluster_id: String,
    addresses: Vec<(String, SocketAddr)>,
    controller: Option<RunningController>,
    broker: Option<RunningBroker>,
    metrics: ServedMetrics,
    /// Each store holds the lock of its own directory. A node that is only a broker has none in `metadata.log.dir`.
    _metadata_lock: Option<DirectoryLock>,
}

/// What a command has prepared for the start of its node.
#[derive(Default)]
pub(crate) struct Prepared {
    /// The result of [`lock_directories`], if the command has written to the directories.
    pub(crate) locks: Option<Arc<DirectoryLocks>>,
    /// Where the node publishes its progress.
    pub(crate) progress: Option<watch::Sender<Progress>>,
}

impl Node {
    /// Starts the controller, the broker or both, according to the node's roles. Returns once the node serves
    /// clients.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(properties: Properties) -> Result<Self, StartError> {
        Self::start_until(properties, Prepared::default(), &CancellationToken::new()).await
    }

    /// Like [`Self::start`], but if `signal` completes first, stops what has started and returns `None`. Dropping a
    /// start instead makes the last shutdown count as unclean.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start_unless(
        properties: Properties,
        signal: impl Future,
    ) -> Result<Option<Self>, StartError> {
        Self::start_prepared(properties, Prepared::default(), signal).await
    }

    /// [`Self::start_unless`], for a command.
    pub(crate) async fn start_prepared(
        properties: Properties,
        prepared: Prepared,
        signal: impl Future,
    ) -> Result<Option<Self>, StartError> {
        let cancel = CancellationToken::new();
        let mut starting = Box::pin(Self::start_until(properties, prepared, &cancel));
        tokio::select! {
            biased;
            _ = signal => cancel.cancel(),
            node = &mut starting => return node.map(Some),
        }
        tracing::info!("received a signal during start-up; shutting down");
        match tokio::time::timeout(LOADING_MAX, starting).await {
            Ok(node) => node?.stop().await,
            Err(_) => tracing::warn!("the node is still loading, so its shutdown may count as unclean"),
        }
        Ok(None)
    }

    /// Once `cancel` is cancelled, this may return a node that serves no clients.
    async fn start_until(
        properties: Properties,
        prepared: Prepared,
        cancel: &CancellationToken,
    ) -> Result<Self, StartError> {
        let began_at = Instant::now();
        check_enforced(&properties)?;
        let config = BrokerConfig::read(&properties)?;
        config.pressure.check()?;
        let node = NodeConfig::read(&config)?;

        // The probes must answer even if a disk hangs. A second process is told of the directory, not of their port.
        let metrics = ServedMetrics::start(&config, prepared.progress).await;
        let locks =
            prepared.locks.map_or_else(|| lock_directories(&config, &node), Ok).map_err(LockError::from)?;
        let metrics = metrics?;

        let cluster_id = cluster_id(&config)?.ok_or(StartError::Unformatted)?;
        if node.is_broker {
            known_directories::check(&log_dirs(&config), &directories(&config), &cluster_id)?;
        }
        let own_log_dirs = if node.is_broker { log_dirs(&config) } else { Vec::new() };
        let blank_directories = known_directories::blank(&own_log_dirs);
        let metadata_lock = if node.is_controller { None } else { locks.get(&metadata_dir(&config)).ok() };

        let levels = Levels { file: properties.clone(), ..Levels::default() };
        let security = NodeSecurity::load(&levels, &config, &node).await?;
        tracing::info!(bytes = BUDGET.bytes, limited_by = BUDGET.source, "memory budget");
        wire::frame::limit_preallocation(BUDGET.cache_bytes());
        let admission =
            Admission::with_overrides(settings::limits(&config), listeners::ip_limits(&config).await);
        metrics.add(SecurityCollector(Arc::clone(&security)));
        let controller_admission = admission.for_controller();
        metrics.add_problems(health::of_listeners(&security, [&admission, &controller_admission]));
        if !node.is_broker {
            metrics.add(AdmissionCollector(Arc::clone(&controller_admission)));
        }

        let ballast = SharedBallast::new(own_log_dirs, &locks);
        let mut controller = None;
        if node.is_controller {
            metrics.starting(loading("loading the metadata log"));
            let shared = Shared {
                admission: &controller_admission,
                security: &security,
                metrics: &metrics,
                ballast: &ballast,
                locks: &locks,
            };
            let started = RunningController::start(&config, &node, &cluster_id, &properties, shared);
            controller = Some(started.await?);
        }

        let mut addresses = controller.as_ref().map_or_else(Vec::new, |running| running.addresses().to_vec());
        let mut broker = None;
        if node.is_broker && !cancel.is_cancelled() {
            let controllers = controller_addresses(&config, &node, &security, &addresses);
            let parts = Parts {
                config,
                node,
                cluster_id: cluster_id.clone(),
                properties,
                controllers,
                controller_files: controller.as_ref().map(|running| Arc::clone(&running.controller.files)),
                security,
                ballast,
                locks,
                blank_directories,
            };
            match RunningBroker::start(parts, admission, &metrics, cancel).await {
                Ok(Some((listening, running))) => {
                    addresses.splice(0..0, listening);
                    broker = Some(running);
                }
                Ok(None) => {}
                Err(error) => {
                    if let Some(controller) = controller {
                        controller.stop().await;
                    }
                    return Err(error);
                }
            }
        }

        if !cancel.is_cancelled() {
            metrics.started(controller.as_ref(), broker.as_ref());
            tracing::info!(cluster = cluster_id, listeners = ?addresses, took = ?began_at.elapsed(), "started");
        }
        Ok(Self { cluster_id, addresses, controller, broker, metrics, _metadata_lock: metadata_lock })
    }

    /// The cluster that the node belongs to.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Each listener's name and bound address, with the broker's listeners first.
    #[must_use]
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    /// Stops the broker while its controller still runs, then the controller.
    pub async fn stop(self) {
        let began_at = Instant::now();
        if let Some(broker) = self.broker {
            broker.stop().await;
        }
        if let Some(controller) = self.controller {
            controller.stop().await;
        }
        self.metrics.stop().await;
        tracing::info!(took = ?began_at.elapsed(), "stopped");
    }
}

/// The `host:port` addresses at which a broker looks for controllers.
///
/// `own_listeners` holds the bound addresses of this node's own controller. They cannot be taken from the config,
/// because the configured port may be 0.
fn controller_addresses(
    config: &BrokerConfig,
    node: &NodeConfig,
    security: &NodeSecurity,
    own_listeners: &[(String, SocketAddr)],
) -> Vec<String> {
    let is_plaintext = security.to_controllers().protocol() == SecurityProtocol::Plaintext;
    let mut addresses = node.controllers.clone();
    if !is_plaintext && !node.voters.is_empty() && !node.controllers.is_empty() {
        // With TLS or SASL in a static quorum, use only the addresses in `controller.quorum.voters`. They already
        // include this node's own controller, so its bound address is not added.
        return addresses;
    }

    // Brokers use only the first controller listener. The others may have other security settings.
    let first = config.controller_listener_names.first();
    for (name, address) in own_listeners {
        if !first.is_some_and(|first| first.eq_ignore_ascii_case(name)) {
            continue;
        }
        addresses.push(if is_plaintext {
            address.to_string()
        } else {
            // Connect through the advertised host name, because certificates and Kerberos principals must match
            // it.
            wire::address::join(&advertised_address(node, name).0, address.port())
        });
    }
    addresses
}

/// Every directory that a node needs: for logs, and for a controller's metadata.
#[must_use]
pub fn directories(config: &BrokerConfig) -> Vec<PathBuf> {
    let mut directories = log_dirs(config);
    let metadata = metadata_dir(config);
    if !directories.contains(&metadata) {
        directories.push(metadata);
    }
    directories
}

/// Locks the directories that a node's roles use. This changes nothing on disk.
///
/// A node that is only a controller does not lock `log.dirs` if it has a `metadata.log.dir`, because it writes
/// nothing there.
pub(crate) fn lock_directories(
    config: &BrokerConfig,
    node: &NodeConfig,
) -> Result<Arc<DirectoryLocks>, InUse> {
    DirectoryLocks::acquire(&if node.is_broker { directories(config) } else { vec![metadata_dir(config)] })
}

/// The cluster that the log directories were formatted for.
fn cluster_id(config: &BrokerConfig) -> Result<Option<String>, MetaPropertiesError> {
    let mut cluster_id = None;
    let mut first_error = None;
    for directory in directories(config) {
        match MetaProperties::read(&directory) {
            Ok(Some(identity)) => cluster_id = cluster_id.or(Some(identity.cluster_id)),
            Ok(None) => tracing::warn!(path = %directory.display(), "directory has no meta.properties"),
            // Remember the error and continue. It is returned only if no directory yields a cluster id; otherwise the
            // log manager decides how to handle the unreadable directory.
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    match first_error {
        Some(error) if cluster_id.is_none() => Err(error),
        _ => Ok(cluster_id),
    }
}

/// A listener's advertised endpoint. A configured port of 0 is replaced by the bound one.
fn advertised(node: &NodeConfig, listener: &Listener) -> AdvertisedListener {
    let (host, port) = advertised_address(node, listener.name());
    let port = if port == 0 { listener.address().port() } else { port };
    AdvertisedListener {
        name: listener.name().to_owned(),
        host,
        port,
        security_protocol: listener.protocol() as i16,
    }
}

/// A listener's advertised host and port. The port is 0 if the kernel is to choose it.
pub(crate) fn advertised_address(node: &NodeConfig, listener: &str) -> (String, u16) {
    let endpoints = [&node.advertised, &node.listeners, &node.controller_listeners];
    let endpoint = endpoints.into_iter().flatten().find(|endpoint| endpoint.listener == listener);
    let host = endpoint.map(|endpoint| endpoint.host.clone());
    let host = host.filter(|host| !host.is_empty() && host != "0.0.0.0").unwrap_or_else(host_name);
    (host, endpoint.map_or(0, |endpoint| endpoint.port))
}

fn host_name() -> String {
    let name = rustix::system::uname();
    name.nodename().to_string_lossy().into_owned()
}
