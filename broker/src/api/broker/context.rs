//! The context of the broker's request handlers: the parts of one running broker.

use std::sync::Arc;

use metadata::MetadataImage;
use storage::LogManager;
use tokio::sync::watch;
use wire::ids::BrokerId;

use crate::api::policy::Authorization;
use crate::config::{BrokerConfig, Levels, NodeConfig, Properties};
use crate::controller_files::ControllerFiles;
use crate::coordinators::Coordinators;
use crate::lifecycle::identity::Identity;
use crate::lifecycle::{Controllers, Metadata};
use crate::network::{Admission, NodeSecurity, RequestErrors};
use crate::pressure::Pressure;
use crate::quotas::Quotas;
use crate::replica::{FollowerSessions, ReplicaManager, Sessions};
use crate::share::Shares;
use crate::telemetry::Telemetry;
use crate::tiering::Tiering;

/// The components of a running broker. Handlers share it through an `Arc`, and each component has its own
/// locks.
pub struct Broker {
    /// `node.id`.
    pub node_id: BrokerId,
    /// The cluster that the log directories belong to.
    pub cluster_id: String,
    /// The static configuration.
    pub config: BrokerConfig,
    /// Its roles and listeners.
    pub node: NodeConfig,
    /// The properties that `config` was read from.
    pub properties: Properties,
    /// The cluster's metadata as far as this broker has applied it.
    pub metadata: watch::Receiver<Metadata>,
    /// The client of the active controller.
    pub controllers: Arc<Controllers>,
    /// Tracks whether this process holds its broker id, or conflicts with another process.
    pub(crate) identity: Arc<Identity>,
    /// Lists the node's problems that need an operator.
    pub(crate) problems: Box<dyn Fn() -> Vec<String> + Send + Sync>,
    /// The TLS and SASL settings of the node's listeners.
    pub(crate) security: Arc<NodeSecurity>,
    /// The log directories and the logs in them.
    pub logs: Arc<LogManager>,
    /// The partitions that this broker leads and follows.
    pub replicas: Arc<ReplicaManager>,
    /// The group, transaction and share coordinators.
    pub coordinators: Arc<Coordinators>,
    /// The share partitions that this broker leads.
    pub shares: Arc<Shares>,
    /// The authorizer, if one is configured.
    pub(crate) authorization: Authorization,
    /// The clients' use of their quotas.
    pub(crate) quotas: Quotas,
    /// The metrics that clients push.
    pub(crate) telemetry: Telemetry,
    /// The disk usage forecasts and disk watermarks of the log directories.
    pub(crate) pressure: Arc<Pressure>,
    /// Tiered storage; `None` unless `remote.log.storage.system.enable` is set.
    pub(crate) tiering: Option<Arc<Tiering>>,
    /// The memory of requests and responses.
    pub(crate) admission: Arc<Admission>,
    /// The errors that the handlers have returned.
    pub(crate) request_errors: Arc<RequestErrors>,
    /// The consumers' fetch sessions.
    pub fetch_sessions: Sessions,
    /// The followers' fetch sessions.
    pub follower_sessions: FollowerSessions,
    /// The files of this node's controller, if it has one.
    pub(crate) controller_files: Option<Arc<ControllerFiles>>,
}

/// The properties are left out, because they hold passwords.
impl std::fmt::Debug for Broker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Broker").field("node_id", &self.node_id).finish_non_exhaustive()
    }
}

impl Broker {
    /// The newest metadata.
    #[must_use]
    pub fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.metadata.borrow().image)
    }

    /// Waits until the ACLs have been loaded from the metadata log. A request can arrive before then, because a
    /// broker whose log directories are all full accepts requests without waiting to be unfenced.
    pub(crate) async fn await_acls(&self) {
        let mut metadata = self.metadata.clone();
        while !self.authorization.is_loaded() && metadata.changed().await.is_ok() {}
    }

    /// This broker's configs by source: per-broker dynamic, cluster-wide dynamic and static.
    #[must_use]
    pub fn levels(&self, image: &MetadataImage) -> Levels {
        Levels::of(&self.properties, image, Some(self.node_id))
    }
}
