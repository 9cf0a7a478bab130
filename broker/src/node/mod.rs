//! Starts the components that a node's roles need, and stops them in reverse order.

mod ballast;
mod controller;
mod health;
mod known_directories;
mod listeners;
mod metrics;
mod settings;
mod settings_watch;
mod stop_guard;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::{LogConfig, LogManager, MetaProperties, MetaPropertiesError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::ids::BrokerId;

use crate::api::broker::Broker;
use crate::api::policy::Authorization;
use crate::config::{
    BrokerConfig, ConfigError, Levels, NodeConfig, Properties, SecurityProtocol, check_enforced, log_dirs,
    metadata_dir, not_a_directory,
};
use crate::coordinators::{CoordinatorConfig, Coordinators};
pub use crate::deprecated::node::*;
use crate::lifecycle::{AdvertisedListener, BrokerStatus, Lifecycle, LifecycleConfig};
use crate::memory::BUDGET;
use crate::metrics::AdmissionCollector;
use crate::network::{
    Admission, Listener, ListenerError, NodeSecurity, RequestErrors, SecurityCollector, Server, Service as _,
};
use crate::pressure::Pressure;
use crate::quotas::Quotas;
use crate::replica::{FollowerSessions, ReplicaManager, Sessions};
use crate::share::Shares;
use crate::telemetry::Telemetry;
use crate::tiering::Tiering;
use ballast::SharedBallast;
pub use controller::InitialVotersError;
pub(crate) use controller::quorum_path;
use controller::{RunningController, Shared};
use known_directories::KnownDirectories;
use listeners::Listeners;
use metrics::ServedMetrics;

/// The timeout of a controlled shutdown. Kubernetes gives a pod 30 seconds to stop. This timeout and the default
/// `controlled.shutdown.wait.ms` take at most 20 of them, which leaves ten for closing the logs.
const HANDOVER_MAX: Duration = Duration::from_secs(10);

/// How long a stop waits for the logs to load, which cannot be cancelled. It takes the place of
/// `controlled.shutdown.wait.ms`.
const LOADING_MAX: Duration = Duration::from_secs(10);

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is not valid.
    #[error(transparent)]
    Config(#[from] ConfigError),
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
}

#[derive(Debug)]
struct RunningBroker {
    lifecycle: Lifecycle,
    coordinators: Arc<Coordinators>,
    shares: Arc<Shares>,
    replicas: Arc<ReplicaManager>,
    logs: Arc<LogManager>,
    hands_over: bool,
    /// `controlled.shutdown.wait.ms`.
    stop_wait: Duration,
    stop: CancellationToken,
    connections: TaskTracker,
}

impl Node {
    /// Starts the controller, the broker or both, according to the node's roles. Returns once the node serves
    /// clients.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(properties: Properties) -> Result<Self, StartError> {
        Self::start_until(properties, &CancellationToken::new()).await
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
        let cancel = CancellationToken::new();
        let mut starting = Box::pin(Self::start_until(properties, &cancel));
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
    async fn start_until(properties: Properties, cancel: &CancellationToken) -> Result<Self, StartError> {
        let began_at = Instant::now();
        check_enforced(&properties)?;
        let config = BrokerConfig::read(&properties)?;
        config.pressure.check()?;
        let node = NodeConfig::read(&config)?;

        let metrics = ServedMetrics::start(&config).await?;
        let cluster_id = cluster_id(&config)?.ok_or(StartError::Unformatted)?;
        if node.is_broker {
            known_directories::check(&log_dirs(&config), &directories(&config), &cluster_id)?;
        }

        let levels = Levels { file: properties.clone(), ..Levels::default() };
        let security = NodeSecurity::load(&levels, &config, &node).await?;
        tracing::info!(bytes = BUDGET.bytes, limited_by = BUDGET.source, "memory budget");
        let admission =
            Admission::with_overrides(settings::limits(&config), listeners::ip_limits(&config).await);
        metrics.add(SecurityCollector(Arc::clone(&security)));
        let controller_admission = admission.for_controller();
        metrics.add_problems(health::of_listeners(&security, [&admission, &controller_admission]));
        if !node.is_broker {
            metrics.add(AdmissionCollector(Arc::clone(&controller_admission)));
        }

        let ballast = SharedBallast::new(if node.is_broker { log_dirs(&config) } else { Vec::new() });
        let mut controller = None;
        if node.is_controller {
            metrics.starting("loading the metadata log");
            let shared = Shared {
                admission: &controller_admission,
                security: &security,
                metrics: &metrics,
                ballast: &ballast,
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
                security,
                ballast,
            };
            if let Some((listening, running)) =
                RunningBroker::start(parts, admission, &metrics, cancel).await?
            {
                addresses.splice(0..0, listening);
                broker = Some(running);
            }
        }

        if !cancel.is_cancelled() {
            metrics.started(controller.as_ref(), broker.as_ref());
            tracing::info!(cluster = cluster_id, listeners = ?addresses, took = ?began_at.elapsed(), "started");
        }
        Ok(Self { cluster_id, addresses, controller, broker, metrics })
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

/// The inputs for starting a broker.
struct Parts {
    config: BrokerConfig,
    node: NodeConfig,
    cluster_id: String,
    properties: Properties,
    /// `host:port` of controllers.
    controllers: Vec<String>,
    security: Arc<NodeSecurity>,
    ballast: SharedBallast,
}

impl RunningBroker {
    /// Returns `None` if it is cancelled before it has contacted a controller.
    async fn start(
        parts: Parts,
        admission: Arc<Admission>,
        metrics: &ServedMetrics,
        cancel: &CancellationToken,
    ) -> Result<Option<(Vec<(String, SocketAddr)>, Self)>, StartError> {
        let Parts { config, node, cluster_id, properties, controllers, security, ballast } = parts;
        if let Some(unknown) = not_a_directory(&config, &config.cordoned_log_dirs.join(",")) {
            return Err(ConfigError::new(
                "cordoned.log.dirs",
                unknown,
                "entries of log.dirs, or *, are expected",
            )
            .into());
        }

        let levels = Levels { file: properties.clone(), ..Levels::default() };
        let defaults = settings::log_defaults(&config, &levels)?;
        let tiering = Tiering::open(&config, &properties, &cluster_id)?;
        let listeners = listeners::bind_all(&node.listeners, &config, &security, &levels).await?;

        metrics.starting("loading the log directories");
        let blank_directories = known_directories::blank(&log_dirs(&config));
        let logs = open_logs(&config, &levels, &cluster_id, defaults.clone(), &ballast).await?;
        let known_directories = KnownDirectories::update(directories(&config), &blank_directories);
        if cancel.is_cancelled() {
            logs.stop(logs.last_epoch()).await;
            return Ok(None);
        }

        let (ready, is_ready) = watch::channel(false);
        let lifecycle = LifecycleConfig {
            node_id: BrokerId(config.node_id),
            cluster_id: cluster_id.clone(),
            rack: config.broker_rack.clone(),
            listeners: listeners.iter().map(|listener| advertised(&node, listener)).collect(),
            controllers,
            heartbeat_interval: settings::duration(config.broker_heartbeat_interval_ms.into()),
            previous_epoch: logs.last_epoch(),
        };
        let lifecycle = Lifecycle::start_with(
            lifecycle,
            Arc::clone(&logs),
            is_ready,
            security.to_controllers(),
            security.to_brokers().in_cluster(&cluster_id),
        );
        let metadata = lifecycle.metadata();
        security.broker_credentials.follow(move || Arc::clone(&metadata.borrow().image));

        let replicas = ReplicaManager::start_with(
            settings::replica(&config, &node, defaults),
            Arc::clone(&logs),
            &lifecycle,
            ready,
            tiering.as_ref().map(|tiering| tiering.storage()),
            known_directories.removed(),
            config.unclean_leader_election_enable,
        );
        replicas.set_fetcher_count(settings::replica_fetchers(&config));

        let coordinators = Coordinators::start(CoordinatorConfig::new(&config, &node), &replicas, &lifecycle);
        let shares = Shares::new(
            config.clone(),
            lifecycle.metadata(),
            Arc::clone(&replicas),
            Arc::clone(&coordinators),
        );
        let listener = node.inter_broker_listener.clone();
        let pressure =
            Pressure::new(listener, &lifecycle, Arc::clone(&logs), Arc::clone(&replicas), tiering.clone());

        let running = Self {
            coordinators: Arc::clone(&coordinators),
            shares: Arc::clone(&shares),
            replicas: Arc::clone(&replicas),
            logs: Arc::clone(&logs),
            hands_over: config.controlled_shutdown_enable,
            stop_wait: settings::duration(config.controlled_shutdown_wait_ms),
            lifecycle,
            stop: CancellationToken::new(),
            connections: TaskTracker::new(),
        };
        metrics.add_problems(health::problems(&running));
        metrics.add_problems(known_directories.problems());
        running.connections.spawn(known_directories.retry(running.stop.clone()));

        let sessions = usize::try_from(config.max_incremental_fetch_session_cache_slots).unwrap_or_default();
        let metadata = running.lifecycle.metadata();
        let broker = Arc::new(Broker {
            node_id: BrokerId(config.node_id),
            cluster_id,
            metadata: running.lifecycle.metadata(),
            // A controller serves a connection's requests in order, and those of clients must not delay heartbeats.
            controllers: Arc::new(running.lifecycle.controllers().apart()),
            identity: running.lifecycle.identity(),
            problems: Box::new(metrics.problems()),
            admission: Arc::clone(&admission),
            fetch_sessions: Sessions::new(sessions),
            authorization: Authorization::of_broker(&config, running.lifecycle.metadata()),
            request_errors: RequestErrors::new(Broker::APIS, move || Arc::clone(&metadata.borrow().image)),
            quotas: Quotas::new(&config),
            telemetry: Telemetry::start(&config),
            config,
            node,
            properties,
            security,
            logs,
            replicas,
            coordinators,
            shares,
            pressure: Arc::clone(&pressure),
            tiering: tiering.clone(),
            follower_sessions: FollowerSessions::default(),
        });

        let follow = settings_watch::follow(Arc::clone(&broker));
        running.connections.spawn(running.stop.clone().run_until_cancelled_owned(follow));
        let leader = Arc::clone(&broker);
        let evict = async move { leader.follower_sessions.evict_idle().await };
        running.connections.spawn(running.stop.clone().run_until_cancelled_owned(evict));
        running.connections.spawn(running.stop.clone().run_until_cancelled_owned(pressure.run()));
        if let Some(tiering) = tiering {
            let run = tiering.run(Arc::clone(&running.replicas), running.lifecycle.metadata());
            running.connections.spawn(running.stop.clone().run_until_cancelled_owned(run));
        }

        let server =
            Arc::new(Server { metrics: metrics.add_broker(&broker, &admission), admission, service: broker });
        metrics.starting("waiting for the controller to unfence the broker");
        // Wait until the broker is unfenced before accepting clients. A client that connected earlier would get
        // metadata without partition leaders.
        let mut broker_status = running.lifecycle.broker_status();
        // The wait may end only once an operator has replaced a key or trust store.
        let configured = server.service.levels(&metadata::MetadataImage::default());
        let reloading = running.stop.child_token();
        let reload = Arc::clone(&server.service.security).follow(move || configured.clone());
        running.connections.spawn(reloading.clone().run_until_cancelled_owned(reload));
        let reloading = reloading.drop_guard();
        let can_serve = async {
            let _ = broker_status.wait_for(BrokerStatus::can_serve).await;
            server.service.await_acls().await;
        };
        if cancel.run_until_cancelled(can_serve).await.is_none() {
            return Ok(Some((Vec::new(), running)));
        }
        drop(reloading);
        let broker = &server.service;
        if let Err(error) = broker.security.apply_before_serving(&broker.levels(&broker.image())).await {
            running.stop().await;
            return Err(error.into());
        }

        metrics.follow_broker(&server.service);
        let addresses =
            listeners.iter().map(|listener| (listener.name().to_owned(), listener.address())).collect();
        Listeners::start(server, listeners, running.stop.clone(), running.connections.clone()).await;
        Ok(Some((addresses, running)))
    }

    /// Hands over leadership, finishes in-flight requests, and closes the logs.
    async fn stop(self) {
        let max_wait = if self.hands_over { HANDOVER_MAX } else { Duration::ZERO };
        let broker_status = self.lifecycle.broker_status();
        self.lifecycle.stop(max_wait).await;
        // A broker that has not registered has had no role, so its last shutdown still counts.
        let epoch = broker_status.borrow().epoch.or(self.logs.last_epoch());
        self.stop.cancel();
        self.shares.stop().await;
        // Stop the coordinators before waiting for the connections. That answers pending group requests with
        // NOT_COORDINATOR, so that their connections can close.
        self.coordinators.stop().await;
        self.connections.close();
        self.connections.wait().await;
        self.replicas.stop().await;
        // If log files were deleted while the broker was running, they survive only through its open descriptors.
        // Restore them before the process exits.
        if self.logs.directories().iter().any(|directory| directory.has_lost_files()) {
            self.logs.restore().await;
        }
        self.logs.stop(epoch).await;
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

/// Opens the log directories, and applies the static settings to them.
async fn open_logs(
    config: &BrokerConfig,
    levels: &Levels,
    cluster_id: &str,
    defaults: LogConfig,
    ballast: &SharedBallast,
) -> Result<Arc<LogManager>, StartError> {
    let storage = settings::storage(config, cluster_id, defaults);
    let with_logs = settings::ballast_failure_with_logs(&levels.file, &storage);
    ballast.begin_opening();
    let logs = LogManager::start_limited(storage, with_logs, BUDGET.open_logs_max()).await?;
    ballast.opened(&logs);

    logs.set_stall_timeout(settings::duration(config.log_dir_stall_timeout_ms));
    logs.set_io_threads(settings::io_threads(config, levels));
    logs.set_compaction_memory(settings::compaction_memory_bytes(levels));
    storage::log::limit_tail_caches(BUDGET.cache_bytes());
    logs.scale_ballast(settings::ballast_bytes_per_log(&levels.file));
    Ok(logs)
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
