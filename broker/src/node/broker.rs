//! Starts and stops the broker of a node that has the broker role.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use storage::{DirectoryLocks, LogConfig, LogManager};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::ids::BrokerId;

use super::known_directories::KnownDirectories;
use super::listeners::{self, Listeners};
use super::{
    ServedMetrics, SharedBallast, StartError, advertised, directories, health, progress, settings,
    settings_watch,
};
use crate::api::broker::Broker;
use crate::api::policy::Authorization;
use crate::config::{BrokerConfig, ConfigError, Levels, NodeConfig, Properties, not_a_directory};
use crate::controller_files::ControllerFiles;
use crate::coordinators::{CoordinatorConfig, Coordinators};
use crate::lifecycle::{BrokerStatus, Lifecycle, LifecycleConfig};
use crate::memory::BUDGET;
use crate::network::{Admission, NodeSecurity, RequestErrors, Server, Service as _};
use crate::pressure::Pressure;
use crate::quotas::Quotas;
use crate::replica::{FollowerSessions, ReplicaManager, Sessions};
use crate::share::Shares;
use crate::telemetry::Telemetry;
use crate::tiering::Tiering;

/// The timeout of a controlled shutdown. Kubernetes gives a pod 30 seconds to stop. This timeout and the default
/// `controlled.shutdown.wait.ms` take at most 20 of them, which leaves ten for closing the logs.
const HANDOVER_MAX: Duration = Duration::from_secs(10);

/// The inputs for starting a broker.
pub(super) struct Parts {
    pub(super) config: BrokerConfig,
    pub(super) node: NodeConfig,
    pub(super) cluster_id: String,
    pub(super) properties: Properties,
    /// `host:port` of controllers.
    pub(super) controllers: Vec<String>,
    pub(super) controller_files: Option<Arc<ControllerFiles>>,
    pub(super) security: Arc<NodeSecurity>,
    pub(super) ballast: SharedBallast,
    pub(super) locks: Arc<DirectoryLocks>,
    /// The log directories that no broker had formatted or opened before this start.
    pub(super) blank_directories: Vec<PathBuf>,
}

#[derive(Debug)]
pub(super) struct RunningBroker {
    pub(super) lifecycle: Lifecycle,
    pub(super) coordinators: Arc<Coordinators>,
    shares: Arc<Shares>,
    pub(super) replicas: Arc<ReplicaManager>,
    pub(super) logs: Arc<LogManager>,
    hands_over: bool,
    /// `controlled.shutdown.wait.ms`.
    pub(super) stop_wait: Duration,
    stop: CancellationToken,
    connections: TaskTracker,
}

impl RunningBroker {
    /// Returns `None` if it is cancelled before it has contacted a controller.
    pub(super) async fn start(
        parts: Parts,
        admission: Arc<Admission>,
        metrics: &ServedMetrics,
        cancel: &CancellationToken,
    ) -> Result<Option<(Vec<(String, SocketAddr)>, Self)>, StartError> {
        let Parts {
            config,
            node,
            cluster_id,
            properties,
            controllers,
            controller_files,
            security,
            ballast,
            locks,
            blank_directories,
        } = parts;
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

        metrics.starting(progress::loading("loading the log directories"));
        let logs = open_logs(locks, &config, &levels, &cluster_id, defaults.clone(), &ballast).await?;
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
            controllers: controllers.clone(),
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
        metrics.add_problems(health::of_slow_directories(&logs, BrokerId(config.node_id)));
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
            controller_files,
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
        let configured = &server.service.node.controllers;
        let addresses = if configured.is_empty() { &controllers } else { configured };
        metrics.starting(progress::of_joining_broker(&running, addresses));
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
    pub(super) async fn stop(self) {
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
        self.logs.check_files().await;
        if self.logs.directories().iter().any(|directory| directory.has_lost_files()) {
            self.logs.restore().await;
        }
        self.logs.stop(epoch).await;
    }
}

/// Opens the log directories, and applies the static settings to them.
async fn open_logs(
    locks: Arc<DirectoryLocks>,
    config: &BrokerConfig,
    levels: &Levels,
    cluster_id: &str,
    defaults: LogConfig,
    ballast: &SharedBallast,
) -> Result<Arc<LogManager>, StartError> {
    let storage = settings::storage(config, cluster_id, defaults);
    let with_logs = settings::ballast_failure_with_logs(&levels.file, &storage);
    ballast.begin_opening();
    let logs = LogManager::start_limited(locks, storage, with_logs, BUDGET.open_logs_max()).await?;
    ballast.opened(&logs);

    logs.set_stall_timeout(settings::duration(config.log_dir_stall_timeout_ms));
    logs.set_slow_threshold(settings::duration(config.log_dir_slow_threshold_ms));
    logs.set_io_threads(settings::io_threads(config, levels));
    logs.set_compaction_memory(settings::compaction_memory_bytes(levels));
    storage::log::limit_tail_caches(BUDGET.cache_bytes());
    logs.scale_ballast(settings::ballast_bytes_per_log(&levels.file));
    Ok(logs)
}
