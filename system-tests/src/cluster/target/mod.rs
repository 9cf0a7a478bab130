//! The broker implementations. All take the same properties and the same command line.

mod apache_kafka;
mod plimsoll;
pub mod sabotage;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use crate::cluster::Layout;
use crate::cluster::backend::{Backend, Loopback, Namespaces};
pub use apache_kafka::ApacheKafka;
pub(crate) use plimsoll::Build;
pub use plimsoll::Plimsoll;
use sabotage::{Sabotage, Sabotaged};

pub use crate::deprecated::target::*;

/// The broker implementation and the hosts of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterSpec {
    /// The implementation that the broker nodes run.
    pub brokers: Arc<dyn Target>,
    /// The implementation to run on a dedicated controller node. If `None`, every node is a combined broker and
    /// controller.
    pub controller: Option<Arc<dyn Target>>,
    /// The broker implementation to upgrade to. Defaults to `brokers`.
    pub next: Option<Arc<dyn Target>>,
    /// The backend that provides the hosts on which the nodes run.
    pub backend: Arc<dyn Backend>,
}

impl ClusterSpec {
    /// Creates a spec for a local cluster whose nodes are combined brokers and controllers.
    #[must_use]
    pub fn new(brokers: impl Target + 'static) -> Self {
        Self { brokers: Arc::new(brokers), controller: None, next: None, backend: Arc::new(Loopback) }
    }

    /// Adds a separate node as the only controller.
    #[must_use]
    pub fn under(mut self, controller: impl Target + 'static) -> Self {
        self.controller = Some(Arc::new(controller));
        self
    }

    /// Makes the nodes start on the `older` implementation. The spec's current `brokers` becomes the implementation
    /// to upgrade to.
    pub(crate) fn upgraded_from(self, older: impl Target + 'static) -> Self {
        Self { next: Some(self.brokers), brokers: Arc::new(older), ..self }
    }

    /// Puts each broker behind a proxy that simulates the bug `sabotage`. Does nothing if it is `None`.
    ///
    /// # Errors
    /// When the running executable, which serves as the proxy, cannot be found.
    pub fn sabotaged(mut self, sabotage: Option<Sabotage>) -> io::Result<Self> {
        if let Some(sabotage) = sabotage {
            let program = std::env::current_exe()?;
            self.brokers = Arc::new(Sabotaged { target: self.brokers, sabotage, program });
        }
        Ok(self)
    }

    /// The configured backend if it can partition the network, or else network namespaces.
    pub(crate) fn backend_with_links(&self) -> Arc<dyn Backend> {
        if self.backend.has_links() { Arc::clone(&self.backend) } else { Arc::new(Namespaces) }
    }

    /// The name that identifies this combination of broker and controller implementations in reports.
    #[must_use]
    pub fn name(&self) -> String {
        let brokers = self.brokers.name();
        self.controller
            .as_ref()
            .map_or_else(|| brokers.into(), |controller| format!("{brokers} under {}", controller.name()))
    }
}

/// A broker program that is ready to run.
pub trait Target: fmt::Debug + Send + Sync {
    /// The name on the command line and in reports.
    fn name(&self) -> &'static str;

    /// The command that formats a node's directories for a cluster.
    fn format(&self, properties: &Path, cluster_id: &str) -> Command;

    /// The command that runs a node.
    fn server(&self, properties: &Path) -> Command;

    /// The command that makes a running broker restore deleted files, if this target has one.
    fn restore(&self, _broker: SocketAddr) -> Option<Command> {
        None
    }

    /// Broker properties specific to this implementation. `metrics` is the address for its Prometheus endpoint, if
    /// it has one.
    fn properties(&self, _layout: &Layout, _metrics: SocketAddr) -> Vec<(String, String)> {
        Vec::new()
    }
}
