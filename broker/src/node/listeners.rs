//! Serves the broker's listeners, and applies dynamic config changes to listeners and connection limits.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{StartError, settings};
use crate::api::broker::Broker;
use crate::config::{BrokerConfig, Endpoint, Levels, NodeConfig, host_limits};
use crate::network::{ConnectionLimits, Listener, NodeSecurity, Server};

/// The delay before retrying a failed bind.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Listeners {
    server: Arc<Server<Broker>>,
    /// Each served endpoint, with the token that stops it.
    served: Vec<(Endpoint, CancellationToken)>,
    stop: CancellationToken,
    connections: TaskTracker,
}

impl Listeners {
    /// Serves the listeners in `bound` until `stop` is cancelled. They must be in the order of the static config.
    pub(super) async fn start(
        server: Arc<Server<Broker>>,
        bound: Vec<Listener>,
        stop: CancellationToken,
        connections: TaskTracker,
    ) {
        let broker = Arc::clone(&server.service);
        let config = broker.levels(&broker.image()).effective().unwrap_or_else(|_| broker.config.clone());
        server.admission.limit_connections(connection_limits(&config, &broker.node).await);
        let watched = Arc::clone(&broker);
        let reload = Arc::clone(&broker.security).follow(move || watched.levels(&watched.image()));
        connections.spawn(stop.clone().run_until_cancelled_owned(reload));
        let mut listeners =
            Self { server, served: Vec::new(), stop: stop.clone(), connections: connections.clone() };
        for (endpoint, listener) in broker.node.listeners.iter().zip(bound) {
            listeners.serve(endpoint.clone(), listener);
        }
        connections.spawn(stop.run_until_cancelled_owned(listeners.follow()));
    }

    fn serve(&mut self, endpoint: Endpoint, listener: Listener) {
        let stop = self.stop.child_token();
        self.connections.spawn(listener.serve(Arc::clone(&self.server), stop.clone()));
        self.served.push((endpoint, stop));
    }

    async fn follow(mut self) {
        let broker = Arc::clone(&self.server.service);
        let mut metadata = broker.metadata.clone();
        let mut applied = None;
        loop {
            let levels = broker.levels(&broker.image());
            if applied.as_ref() != Some(&levels) {
                if let Err(error) = self.apply(&levels, &broker.node).await {
                    tracing::warn!(%error, "cannot open a dynamically configured listener; retrying");
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    continue;
                }
                applied = Some(levels);
            }
            if metadata.changed().await.is_err() {
                return;
            }
        }
    }

    async fn apply(&mut self, levels: &Levels, node: &NodeConfig) -> Result<(), StartError> {
        // Ignore an invalid config here. The task that applies the other dynamic configs reports it.
        let Ok(config) = levels.effective() else { return Ok(()) };
        self.server.admission.limit_connections(connection_limits(&config, node).await);
        let security = Arc::clone(&self.server.service.security);
        let changed = security.check_protocols(&config).and_then(|()| NodeConfig::read(&config));
        let wanted = match changed.and_then(|new| node.check_change(&new).map(|()| new)) {
            Ok(new) => new.listeners,
            Err(error) => {
                tracing::warn!(%error, "ignoring the dynamic config of listeners");
                return Ok(());
            }
        };
        for (endpoint, stop) in self.served.extract_if(.., |(endpoint, _)| !wanted.contains(endpoint)) {
            tracing::info!(%endpoint, "closing a listener");
            stop.cancel();
            security.close(&endpoint.listener);
        }
        for endpoint in wanted {
            if self.served.iter().all(|(served, _)| *served != endpoint) {
                let bound = bind(&endpoint, &config, &security, levels).await;
                let listener = bound.inspect_err(|_| security.close(&endpoint.listener))?;
                tracing::info!(%endpoint, address = %listener.address(), "opened a listener");
                self.serve(endpoint, listener);
            }
        }
        Ok(())
    }
}

/// Binds a listener with its security settings.
async fn bind(
    endpoint: &Endpoint,
    config: &BrokerConfig,
    security: &NodeSecurity,
    levels: &Levels,
) -> Result<Listener, StartError> {
    let security = security.open(&endpoint.listener, levels).await?;
    let listener = Listener::bind(&endpoint.listener, &endpoint.address(), settings::sockets(config)).await?;
    Ok(listener.secured(security))
}

pub(super) async fn bind_all(
    endpoints: &[Endpoint],
    config: &BrokerConfig,
    security: &NodeSecurity,
    levels: &Levels,
) -> Result<Vec<Listener>, StartError> {
    let mut listeners = Vec::with_capacity(endpoints.len());
    for endpoint in endpoints {
        listeners.push(bind(endpoint, config, security, levels).await?);
    }
    Ok(listeners)
}

/// Resolves the hosts in `max.connections.per.ip.overrides`.
pub(super) async fn ip_limits(config: &BrokerConfig) -> HashMap<IpAddr, usize> {
    let mut overrides = HashMap::new();
    for (host, count) in host_limits(&config.max_connections_per_ip_overrides) {
        match tokio::net::lookup_host((host, 0)).await {
            Ok(addresses) => overrides.extend(addresses.map(|address| (address.ip().to_canonical(), count))),
            Err(error) => {
                tracing::warn!(host, %error, "cannot resolve a host in max.connections.per.ip.overrides")
            }
        }
    }
    overrides
}

async fn connection_limits(config: &BrokerConfig, node: &NodeConfig) -> ConnectionLimits {
    let limits = settings::limits(config);
    let overrides = ip_limits(config).await;
    ConnectionLimits {
        total: limits.connections_max,
        per_ip: limits.connections_per_ip_max,
        overrides,
        per_second: config.max_connection_creation_rate.unsigned_abs(),
        inter_broker_listener: (node.listeners.len() > 1).then(|| node.inter_broker_listener.clone()),
    }
}
