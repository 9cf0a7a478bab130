//! Starts and stops the controller of a node that has the controller role.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use metadata::quorum::migration::lock_out_kafka;
use metadata::quorum::{
    self, Folder, StartOptions, Voter, forced_quorum, has_begun, recorded_initial_voters,
};
use storage::{DirectoryLocks, MetaProperties};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;
use wire::ids::{BrokerId, DirectoryId, QUORUM_DIRECTORY};

use super::listeners::bind_all;
use super::{ServedMetrics, SharedBallast, StartError, advertised, directories};
use crate::api::controller::{
    AddressBook, ControllerNode, ControllerSettings, NodeServices, PriorState, other_controllers,
};
use crate::config::{BrokerConfig, Levels, NodeConfig, Properties, log_dirs, metadata_dir};
use crate::lifecycle::AdvertisedListener;
use crate::migration::{self, MetadataDirectory};
use crate::network::{Admission, NodeSecurity, Server};

/// A failure to determine the initial voters.
#[derive(Debug, thiserror::Error)]
pub enum InitialVotersError {
    /// No initial voters are set. The controller refuses to start, because controllers that each bootstrapped alone
    /// would form separate clusters.
    #[error(
        "controller.quorum.voters is not set, and {} does not say who founds the quorum: run `plimsoll format \
         --ignore-formatted` with --standalone, --initial-controllers or --no-initial-controllers",
        directory.display()
    )]
    Unfounded {
        /// The metadata directory.
        directory: PathBuf,
    },
    /// The directory holds an Apache Kafka controller's log, which must be imported.
    #[error(
        "{} has the metadata log of an Apache Kafka controller, and a new quorum would know none of its topics. \
         `plimsoll server` imports the log of a quorum's only controller, if it is in metadata.log.dir. For a larger \
         quorum, stop all controllers and run `plimsoll migrate save` and `plimsoll migrate import` on each; see \
         docs/operating/migration.md",
        folder.display()
    )]
    Kafkas {
        /// The directory of the log.
        folder: PathBuf,
    },
    /// The metadata directory has no `meta.properties`.
    #[error(
        "the metadata directory {} is not formatted. Check that its disk is mounted and that metadata.log.dir is right. If \
         the disk was replaced, repeat this node's `plimsoll format` with `--ignore-formatted --cluster-id={cluster_id}`",
        directory.display()
    )]
    Unformatted {
        /// The directory.
        directory: PathBuf,
        /// The cluster id found in the node's other directories.
        cluster_id: String,
    },
    /// The initial voters recorded by `format` cannot be read.
    #[error("cannot read the initial voters in {}: {source}", folder.display())]
    Unreadable {
        /// The directory.
        folder: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
}

/// The directory of the quorum's files.
pub(crate) fn quorum_path(config: &BrokerConfig) -> PathBuf {
    metadata_dir(config).join(QUORUM_DIRECTORY)
}

/// The components that a node's controller shares with its broker.
pub(super) struct Shared<'a> {
    pub(super) admission: &'a Arc<Admission>,
    pub(super) security: &'a Arc<NodeSecurity>,
    pub(super) metrics: &'a ServedMetrics,
    pub(super) ballast: &'a SharedBallast,
    pub(super) locks: &'a Arc<DirectoryLocks>,
}

/// A running controller and its listeners.
#[derive(Debug)]
pub(super) struct RunningController {
    pub(super) controller: Arc<ControllerNode>,
    addresses: Vec<(String, SocketAddr)>,
    stop: CancellationToken,
    connections: TaskTracker,
}

impl RunningController {
    pub(super) async fn start(
        config: &BrokerConfig,
        node: &NodeConfig,
        cluster_id: &str,
        properties: &Properties,
        shared: Shared<'_>,
    ) -> Result<Self, StartError> {
        let Shared { admission, security, metrics, ballast, locks } = shared;
        let levels = Levels { file: properties.clone(), ..Levels::default() };
        let listeners = bind_all(&node.controller_listeners, config, security, &levels).await?;
        let addresses: Vec<_> =
            listeners.iter().map(|listener| (listener.name().to_owned(), listener.address())).collect();

        let directory = metadata_dir(config);
        let folder = quorum_path(config);
        import_if_sole_voter(config, node, locks)
            .await
            .map_err(|source| StartError::Folder { folder: folder.clone(), source })?;
        let found = MetaProperties::read(&directory)?;
        let mut options = start_options(config)?;
        if found.is_none() && !has_begun(&folder) {
            return Err(
                InitialVotersError::Unformatted { directory, cluster_id: cluster_id.to_owned() }.into()
            );
        }

        let lock = locks.get(&directory)?;
        let is_log_directory = node.is_broker && log_dirs(config).iter().any(|path| lock.at(path).is_some());
        let quorum_folder = Folder::locked(lock)?;
        let found = found.or_else(|| rebuild_identity(config, cluster_id));
        let identity = found.as_ref().and_then(|found| found.directory_id).unwrap_or_default();
        let voters = initial_voters(config, node, &addresses, identity.0, &mut options)?;
        let own = listeners.first().filter(|_| node.voters.is_empty()).map(|listener| {
            let AdvertisedListener { name: listener, host, port, .. } = advertised(node, listener);
            Voter { directory: identity.0, listener, host, port }
        });
        if let Some(own) = &own {
            options.bootstrap_servers =
                other_controllers(&config.controller_quorum_bootstrap_servers, own, &addresses).await;
        }

        let is_alone = options.bootstrap_servers.is_empty() && voters.keys().all(|id| id.0 == config.node_id);
        // Fail if this node has run before, the quorum's directory is missing, and there is no other controller to
        // fetch the metadata from. Do so before creating the directory, because an empty one would get in the way
        // when the operator moves the original back.
        if let Some(evidence) = options.prior_state.as_ref().filter(|_| is_alone && !folder.exists()) {
            return Err(quorum::StartError::Lost(format!(
                "{} holds no metadata although {evidence}",
                folder.display()
            ))
            .into());
        }
        quorum_folder.create().map_err(|source| StartError::Folder { folder: folder.clone(), source })?;
        if let Err(error) = lock_out_kafka(&folder) {
            tracing::warn!(%error, "cannot create the file that keeps Apache Kafka from starting on this directory");
        }

        let settings = ControllerSettings {
            cluster_id: cluster_id.to_owned(),
            folder: quorum_folder,
            voters,
            own,
            properties: properties.clone(),
        };
        let services = NodeServices {
            identity: if is_log_directory { None } else { found },
            security: Some(Arc::clone(security)),
            log_directories: Some(Arc::new(ballast.clone())),
            addresses: address_book(node),
            static_voter: static_voter(config, node, &addresses, identity.0),
        };
        let controller = ControllerNode::start_with(config, settings, options, services).await?;
        security.controller_credentials.follow(controller.images());
        security.controller_credentials.follow_quorum(controller.lacks_leader());

        let server = Arc::new(Server {
            metrics: metrics.add_controller(&controller),
            admission: Arc::clone(admission),
            service: Arc::clone(&controller),
        });
        let stop = CancellationToken::new();
        let connections = TaskTracker::new();

        // On a controller-only node, start a task that reloads the listeners' security settings. On a combined node,
        // the broker does this for all listeners.
        if !node.is_broker {
            let controller = Arc::clone(&controller);
            let follow = Arc::clone(security).follow(move || controller.levels());
            connections.spawn(stop.clone().run_until_cancelled_owned(follow));
        }

        for listener in listeners {
            connections.spawn(listener.serve(Arc::clone(&server), stop.clone()));
        }
        Ok(Self { controller, addresses, stop, connections })
    }

    /// Each listener's name and bound address.
    pub(super) fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    /// Finishes in-flight requests, and stops the controller.
    pub(super) async fn stop(self) {
        self.stop.cancel();
        self.connections.close();
        self.connections.wait().await;
        self.controller.stop().await;
    }
}

fn address_book(node: &NodeConfig) -> AddressBook {
    let voters = node.voters.iter().filter(|voter| node.controllers.contains(&voter.address));
    let voters = voters.map(|voter| (BrokerId(voter.id), voter.address.clone())).collect();
    AddressBook::new(voters, if node.voters.is_empty() { node.controllers.clone() } else { Vec::new() })
}

/// This controller's entry in `controller.quorum.voters`.
fn static_voter(
    config: &BrokerConfig,
    node: &NodeConfig,
    addresses: &[(String, SocketAddr)],
    directory: Uuid,
) -> Option<Voter> {
    let own = MetadataDirectory::of(config, node).static_voters.remove(&BrokerId(config.node_id))?;
    let port = if own.port == 0 { addresses.first()?.1.port() } else { own.port };
    Some(Voter { directory, port, ..own })
}

/// Imports an existing Apache Kafka metadata log, if this node is the only voter of its quorum.
async fn import_if_sole_voter(
    config: &BrokerConfig,
    node: &NodeConfig,
    locks: &Arc<DirectoryLocks>,
) -> std::io::Result<()> {
    let (directory, locks) = (MetadataDirectory::of(config, node), Arc::clone(locks));
    let import = move || migration::import_if_sole_voter(directory, &locks);
    tokio::task::spawn_blocking(import).await?.map_err(|error| {
        std::io::Error::other(format!(
            "cannot import the metadata log of an Apache Kafka controller: {error}"
        ))
    })
}

/// Rebuilds a missing `meta.properties` if the metadata log still exists. The directory id is taken from the
/// recorded initial voters, because peers address a voter by that id.
fn rebuild_identity(config: &BrokerConfig, cluster_id: &str) -> Option<MetaProperties> {
    let quorum = quorum_path(config);
    let node_id = BrokerId(config.node_id);
    let voter = recorded_initial_voters(&quorum).ok()??.remove(&node_id).filter(|_| has_begun(&quorum))?;
    let directory_id = Some(DirectoryId(voter.directory));
    let identity = MetaProperties { cluster_id: cluster_id.to_owned(), node_id, directory_id };
    match identity.write(&metadata_dir(config)) {
        Ok(()) => tracing::warn!("rebuilt the missing meta.properties of the metadata directory"),
        Err(error) => {
            tracing::warn!(%error, "cannot rebuild the missing meta.properties of the metadata directory")
        }
    }
    Some(identity)
}

/// Looks for signs that this node has been in a quorum before. If so, it must not bootstrap a new quorum unless
/// the operator forces that.
fn start_options(config: &BrokerConfig) -> Result<StartOptions, InitialVotersError> {
    let own = quorum_path(config);
    let mut options = StartOptions::default();
    options.first_producer_id = forced_quorum(&own);
    options.prior_state = match PriorState::find(&directories(config), &own) {
        Some(PriorState::KafkaMetadata(folder)) if !has_begun(&own) => {
            return Err(InitialVotersError::Kafkas { folder });
        }
        found => found.filter(|_| options.first_producer_id.is_none()).map(|evidence| evidence.to_string()),
    };
    Ok(options)
}

/// The initial voters, from `format` or from the configuration.
fn initial_voters(
    config: &BrokerConfig,
    node: &NodeConfig,
    addresses: &[(String, SocketAddr)],
    directory: Uuid,
    options: &mut StartOptions,
) -> Result<BTreeMap<BrokerId, Voter>, InitialVotersError> {
    let folder = quorum_path(config);
    let is_new = !has_begun(&folder) && options.prior_state.is_none();
    let recorded = match recorded_initial_voters(&folder) {
        Ok(recorded) => recorded,
        Err(source) if is_new => return Err(InitialVotersError::Unreadable { folder, source }),
        Err(error) => {
            tracing::warn!(%error, "cannot read the initial controllers; only the first start needs them");
            options.prior_state.get_or_insert_with(|| format!("it was formatted ({error})"));
            None
        }
    };
    let mut initial_voters = match recorded {
        Some(recorded) => recorded,
        None if node.voters.is_empty() && is_new => {
            return Err(InitialVotersError::Unfounded { directory: metadata_dir(config) });
        }
        None => {
            let mut configured = MetadataDirectory::of(config, node).static_voters;
            configured.entry(BrokerId(config.node_id)).and_modify(|own| own.directory = directory);
            configured
        }
    };
    if let (Some(own), Some((_, address))) =
        (initial_voters.get_mut(&BrokerId(config.node_id)), addresses.first())
        && own.port == 0
    {
        own.port = address.port();
    }
    if !initial_voters.contains_key(&BrokerId(config.node_id)) && is_new {
        tracing::info!("this controller is not an initial voter: waiting to be added to the quorum");
    }
    Ok(initial_voters)
}
