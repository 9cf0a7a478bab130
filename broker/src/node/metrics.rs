//! Serves a node's metrics and health probes. The server starts before the broker and the controller, and stops after
//! them.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::{Progress, RunningBroker, RunningController, StartError, health, progress};
use crate::api::broker::Broker;
use crate::api::controller::ControllerNode;
use crate::config::BrokerConfig;
use crate::metrics::{
    BrokerCollector, ConsumerLag, ControllerCollector, Endpoints, IsrChanges, Problems, ProcessCollector,
    serve_endpoints,
};
use crate::network::{Admission, ServerMetrics, Service as _, SocketOptions};

const PREFIX: &str = "plimsoll";

/// A node's HTTP endpoints for metrics and health checks. They are served only if `metrics.listener` is set.
pub(super) struct ServedMetrics {
    progress: Option<watch::Sender<Progress>>,
    endpoints: Arc<Endpoints>,
    is_served: bool,
    tasks: TaskTracker,
    /// Cancels the tasks on drop, so that they also end if start-up fails or is interrupted.
    stop: DropGuard,
}

impl fmt::Debug for ServedMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServedMetrics").field("is_served", &self.is_served).finish_non_exhaustive()
    }
}

impl ServedMetrics {
    pub(super) async fn start(
        config: &BrokerConfig,
        progress: Option<watch::Sender<Progress>>,
    ) -> Result<Self, StartError> {
        let endpoints = Endpoints::new();
        let tasks = TaskTracker::new();
        let stop = CancellationToken::new();
        let address = config.metrics_listener.as_deref().filter(|address| !address.is_empty());
        let metrics = Self {
            progress,
            endpoints,
            is_served: address.is_some(),
            tasks,
            stop: stop.clone().drop_guard(),
        };
        metrics.add(ProcessCollector::new(config, &metrics.endpoints));
        if let Some(address) = address {
            // As in `listeners`, an empty host means all interfaces.
            let any_host = if address.starts_with(':') { "0.0.0.0" } else { "" };
            let listener = SocketOptions::default().bind(&format!("{any_host}{address}")).await;
            let (listener, _) =
                listener.map_err(|source| StartError::Metrics { address: address.to_owned(), source })?;
            metrics.tasks.spawn(serve_endpoints(listener, Arc::clone(&metrics.endpoints), stop));
        }
        Ok(metrics)
    }

    pub(super) fn add(&self, collector: impl Collector) {
        let mut registry = Registry::with_prefix(PREFIX);
        registry.register_collector(Box::new(collector));
        self.endpoints.publish(registry);
    }

    /// Registers a controller's metrics. Returns the request metrics, for the controller's listeners to update.
    pub(super) fn add_controller(&self, controller: &Arc<ControllerNode>) -> ServerMetrics {
        let mut registry = Registry::with_prefix(format!("{PREFIX}_controller"));
        let collector = ControllerCollector::new(Arc::clone(controller));
        self.spawn(collector.clone().count_elections());
        registry.register_collector(Box::new(collector));
        let requests = ServerMetrics::new(&mut registry, ControllerNode::APIS);
        let controller = Arc::clone(controller);
        self.add_problems(Arc::new(move || {
            controller.conflict().into_iter().chain(controller.problems()).collect()
        }));
        self.endpoints.publish(registry);
        requests
    }

    /// Registers a broker's metrics. Returns the request metrics, for the broker's listeners to update.
    pub(super) fn add_broker(&self, broker: &Arc<Broker>, admission: &Arc<Admission>) -> ServerMetrics {
        let mut registry = Registry::with_prefix(PREFIX);
        let requests = ServerMetrics::new(&mut registry, Broker::APIS);
        self.endpoints.publish(registry);
        self.add(BrokerCollector { broker: Arc::clone(broker), admission: Arc::clone(admission) });
        requests
    }

    /// Adds the metrics that depend on cluster metadata, such as ISR changes and consumer lag. Call this once the
    /// broker has caught up with the metadata log.
    pub(super) fn follow_broker(&self, broker: &Arc<Broker>) {
        let changes = Arc::<IsrChanges>::default();
        let lag = Arc::<ConsumerLag>::default();
        self.spawn(Arc::clone(&changes).count(broker.node_id, broker.metadata.clone()));
        self.spawn(Arc::clone(&lag).measure(Arc::clone(broker)));
        self.add(changes);
        self.add(lag);
    }

    pub(super) fn add_problems(&self, problems: Problems) {
        self.endpoints.add_problems(problems);
    }

    /// Returns a callback that lists the node's current health problems. It holds only a weak reference.
    pub(super) fn problems(&self) -> impl Fn() -> Vec<String> + Send + Sync + use<> {
        let endpoints = Arc::downgrade(&self.endpoints);
        move || endpoints.upgrade().map(|endpoints| Vec::from_iter(endpoints.problems())).unwrap_or_default()
    }

    /// Records the current start-up step. Health probes and `systemctl status` name it until the node has started.
    pub(super) fn starting(&self, progress: Progress) {
        self.publish(Arc::clone(&progress));
        self.endpoints.starting(move || progress().text().to_owned());
    }

    pub(super) fn started(&self, controller: Option<&RunningController>, broker: Option<&RunningBroker>) {
        // A broker can serve its partitions without a quorum, so only a controller-only node needs a leader
        // to be ready.
        let readiness = controller.filter(|_| broker.is_none()).map(health::has_leader);
        self.endpoints.set_checks(health::probe(controller, broker), readiness);
        self.publish(progress::of_started(controller, broker));
    }

    fn publish(&self, progress: Progress) {
        if let Some(sender) = &self.progress {
            sender.send_replace(progress);
        }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if self.is_served {
            self.tasks.spawn(self.stop.token().clone().run_until_cancelled_owned(task));
        }
    }

    pub(super) async fn stop(self) {
        drop(self.stop);
        self.tasks.close();
        self.tasks.wait().await;
    }
}
