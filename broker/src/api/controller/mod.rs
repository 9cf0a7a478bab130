//! The controller listener's APIs, for brokers, other controllers and tools. The logic that changes the metadata is
//! in the `metadata` crate.

mod acls;
mod addresses;
mod api_versions;
mod bootstrap_servers;
mod broker_claims;
mod broker_heartbeat;
mod broker_registration;
mod capacity;
mod checkpoint;
mod contacts;
mod controller_claims;
mod decisions;
mod describe_cluster;
mod describe_configs;
mod describe_quorum;
mod envelope;
mod failure_detector;
mod fetch;
mod fetch_snapshot;
mod full_disk;
mod health;
mod identify;
mod incremental_alter_configs;
mod mutations;
mod own_address;
mod own_registration;
mod peers;
mod policy;
mod prior_state;
mod quorum_call;
mod refusals;
mod room;
mod rules;
mod scram;
mod slow_disk;
mod tokens;
mod update_features;
mod voters;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::*;
use metadata::MetadataImage;
use metadata::controller::{Controller, ControllerConfig};
use metadata::quorum::{
    Checkpoint, Folder, Member, QuorumConfig, StartError, StartOptions, StorageState, Voter,
};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use wire::ids::BrokerId as NodeId;
use wire::messages::{AddRaftVoterRequest, ApiVersionsRequest, UnregisterControllerRequest};

use crate::api::policy::Authorization;
use crate::config::{BrokerConfig, Levels, Properties, metadata_dir};
use crate::controller_files::{ControllerFiles, IfMoved};
use crate::credentials::bootstrap;
use crate::lifecycle::heartbeat::BrokerHeartbeat;
use crate::network::{Connector, NodeSecurity, RequestContext, RequestErrors, Service as _, apis};
use crate::quotas::Quotas;
pub(crate) use addresses::AddressBook;
pub(crate) use bootstrap_servers::other_controllers;
use broker_claims::BrokerClaims;
pub(crate) use capacity::{FILE_BYTES, free_bytes};
use contacts::Contacts;
use controller_claims::ControllerClaims;
use describe_quorum::Observer;
use full_disk::ReclaimingDisk;
pub(crate) use full_disk::{LogDirectories, RESERVE_FILE};
use identify::{IdentifyRequest, Process};
use peers::{Peers, address_of};
pub(crate) use prior_state::PriorState;
use quorum_call::{Network, QuorumCallRequest, ReplicaKey};
use rules::ConfigRules;
pub(crate) use voters::VOTER_CHANGE_MAX;

/// The number of leader heartbeats per election timeout.
const HEARTBEATS: u32 = 10;

/// How long a stop waits for deleted files to be restored, because their disk may be stalled.
const RESTORE_MAX: Duration = Duration::from_secs(5);

apis! { ControllerNode, permits:
    ApiVersionsRequest 0..=5 => api_versions,
    QuorumCallRequest 0..=1 => quorum_call,
    IdentifyRequest 0..=0 => identify,
    FetchRequest 4..=18 => fetch,
    FetchSnapshotRequest 0..=1 => fetch_snapshot,
    EnvelopeRequest 0..=0 => envelope,
    BrokerRegistrationRequest 0..=4 => broker_registration,
    BrokerHeartbeat 0..=2 => broker_heartbeat,
    AlterPartitionRequest 2..=3 => decisions,
    AssignReplicasToDirsRequest 0..=0 => decisions,
    AllocateProducerIdsRequest 0..=0 => decisions,
    UnregisterBrokerRequest 0..=0 => decisions,
    ControllerRegistrationRequest 0..=0 => decisions,
    UnregisterControllerRequest 0..=0 => decisions,
    CreateTopicsRequest 2..=7 => mutations,
    DeleteTopicsRequest 1..=6 => mutations,
    CreatePartitionsRequest 0..=3 => mutations,
    AlterConfigsRequest 0..=2 => decisions,
    IncrementalAlterConfigsRequest 0..=1 => incremental_alter_configs,
    DescribeConfigsRequest 1..=4 => describe_configs,
    DescribeAclsRequest 1..=3 => acls::describe,
    CreateAclsRequest 1..=3 => acls::create,
    DeleteAclsRequest 1..=3 => acls::delete,
    DescribeUserScramCredentialsRequest 0..=0 => scram,
    AlterUserScramCredentialsRequest 0..=0 => decisions,
    CreateDelegationTokenRequest 1..=3 => tokens::create,
    RenewDelegationTokenRequest 1..=2 => tokens::renew,
    ExpireDelegationTokenRequest 1..=2 => tokens::expire,
    DescribeDelegationTokenRequest 1..=3 => tokens::describe,
    ElectLeadersRequest 0..=2 => decisions,
    AlterPartitionReassignmentsRequest 0..=1 => decisions,
    ListPartitionReassignmentsRequest 0..=0 => decisions,
    AlterClientQuotasRequest 0..=1 => decisions,
    UpdateFeaturesRequest 0..=2 => update_features,
    DescribeClusterRequest 0..=2 => describe_cluster,
    DescribeQuorumRequest 0..=2 => describe_quorum,
    AddRaftVoterRequest 0..=1 => voters::add,
    RemoveRaftVoterRequest 0..=0 => voters::remove,
    UpdateRaftVoterRequest 0..=0 => voters::update,
}

/// Always returns true, because the controller authorizes each request later, after decoding it.
fn permits(_node: &ControllerNode, _context: &RequestContext) -> bool {
    true
}

/// A running controller, active or standby.
pub struct ControllerNode {
    id: NodeId,
    cluster_id: String,
    /// The static configuration.
    properties: Properties,
    has_dynamic_quorum: bool,
    quotas: Quotas,
    replica_key: ReplicaKey,
    /// Opens connections to the other controllers.
    connector: Connector,
    peers: Arc<Peers>,
    broker_claims: BrokerClaims,
    controller_claims: ControllerClaims,
    /// The node's TLS and SASL state. `None` for a standalone controller.
    security: Option<Arc<NodeSecurity>>,
    member: Arc<Member>,
    pub(crate) files: Arc<ControllerFiles>,
    /// The latency of the quorum's writes and syncs.
    pub(crate) latency: Arc<storage::Latency>,
    controller: Controller,
    images: Arc<dyn Fn() -> Arc<MetadataImage> + Send + Sync>,
    authorization: Authorization,
    /// The brokers that fetch the metadata log from this controller.
    observers: Mutex<BTreeMap<NodeId, Observer>>,
    contacts: Arc<Contacts>,
    voters_room: room::VotersRoom,
    pub(crate) request_errors: Arc<RequestErrors>,
    stop: CancellationToken,
}

/// The settings of a controller.
#[derive(Clone)]
pub struct ControllerSettings {
    /// The cluster id that the controller's metadata directory was formatted with.
    pub cluster_id: String,
    /// The directory of the quorum's files.
    pub folder: Folder,
    /// The initial voters. An existing quorum ignores them.
    pub voters: BTreeMap<NodeId, Voter>,
    /// This controller's own address, in a dynamic quorum. `None` if `controller.quorum.voters` has it.
    pub own: Option<Voter>,
    /// The static configuration.
    pub properties: Properties,
}

/// The components that a node provides to its controller. A standalone controller uses the default.
#[derive(Default)]
pub(crate) struct NodeServices {
    /// The `meta.properties` to restore if it is deleted.
    pub(crate) identity: Option<storage::MetaProperties>,
    pub(crate) security: Option<Arc<NodeSecurity>>,
    pub(crate) log_directories: Option<Arc<dyn LogDirectories>>,
    pub(crate) addresses: AddressBook,
    /// This controller's directory id and address if the quorum is static (`controller.quorum.voters`). In a dynamic
    /// quorum they are in [`ControllerSettings::own`] instead.
    pub(crate) static_voter: Option<Voter>,
}

/// Omits `properties` from the debug output, because it may contain passwords.
impl std::fmt::Debug for ControllerSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControllerSettings")
            .field("cluster_id", &self.cluster_id)
            .field("folder", &self.folder)
            .field("voters", &self.voters)
            .field("own", &self.own)
            .finish_non_exhaustive()
    }
}

impl ControllerNode {
    /// Starts the controller. To serve requests, pass it to a [`Listener`](crate::network::Listener).
    ///
    /// # Errors
    /// When its log cannot be used.
    pub async fn start(config: &BrokerConfig, settings: ControllerSettings) -> Result<Arc<Self>, StartError> {
        Self::start_with(config, settings, StartOptions::default(), NodeServices::default()).await
    }

    pub(crate) async fn start_with(
        config: &BrokerConfig,
        settings: ControllerSettings,
        mut options: StartOptions,
        services: NodeServices,
    ) -> Result<Arc<Self>, StartError> {
        let NodeServices { security, log_directories, addresses, static_voter, identity } = services;
        let connector = security.as_ref().map(|security| security.to_controllers()).unwrap_or_default();

        let folder = settings.folder.clone();
        let path = folder.directory().to_owned();
        options.applied_index = Checkpoint::beside(&path).read();
        options.stall_timeout = Some(milliseconds(config.log_dir_stall_timeout_ms));
        let is_forced = options.first_producer_id.is_some();

        let election = milliseconds(config.controller_quorum_election_timeout_ms.into());
        let disk = ReclaimingDisk::new(folder.clone(), &path, log_directories);
        disk.latency.set_threshold(milliseconds(config.log_dir_slow_threshold_ms));
        let quorum = QuorumConfig {
            id: NodeId(config.node_id),
            disk: Arc::new(disk.clone()),
            file_bytes: capacity::file_bytes(&path),
            heartbeat: (election / HEARTBEATS).max(Duration::from_millis(10)),
            seed: rand::random(),
        };

        let replica_key = ReplicaKey::new(quorum.id, settings.own.clone().unwrap_or_default());
        let incarnation = uuid::Uuid::new_v4();
        let own = settings.own.clone().or(static_voter);
        let process = Process {
            cluster_id: settings.cluster_id.clone(),
            id: config.node_id,
            directory: own.as_ref().map(|own| own.directory).unwrap_or_default(),
            incarnation,
            address: own.as_ref().map(address_of).unwrap_or_default(),
            is_withdrawn: false,
            file_bytes_max: None,
        };

        let peers = Peers::new(process, connector.clone(), addresses);
        let network = Network::new(&settings.cluster_id, Arc::clone(&peers));
        let contacts = Arc::clone(&network.contacts);
        let member = Member::start_with(quorum, settings.voters, network, options).await?;
        let filled = disk.clone();
        // The task does not panic, so its result can be ignored.
        let _ = tokio::task::spawn_blocking(move || filled.fill_reserve()).await;

        let balance = milliseconds(config.leader_imbalance_check_interval_seconds.saturating_mul(1000));
        let controller = ControllerConfig {
            session_timeout: milliseconds(config.broker_session_timeout_ms.into()),
            balance_interval: config.auto_leader_rebalance_enable.then_some(balance),
        };
        let rules = ConfigRules::new(config, settings.properties.clone());
        let images = Arc::new(member.newest_images().await);

        // Ignore read errors: if the bootstrap file were damaged, `CredentialStore::open` would already have failed
        // start-up.
        let first_users = bootstrap::read(&metadata_dir(config)).unwrap_or_default();
        let first_levels = bootstrap::read_features(&metadata_dir(config)).unwrap_or_default();
        let first_records =
            first_levels.into_iter().map(Into::into).chain(first_users.into_iter().map(Into::into)).collect();
        let controller =
            Controller::start_with(Arc::clone(&member), Arc::new(rules), controller, first_records);

        let cluster_id = settings.cluster_id;
        let observers = Mutex::default();
        let stop = CancellationToken::new();
        let latency = Arc::clone(&disk.latency);
        tokio::spawn(
            stop.clone().run_until_cancelled_owned(slow_disk::watch(Arc::clone(&latency), folder.clone())),
        );
        let files = ControllerFiles::new(folder, identity);
        tokio::spawn(stop.clone().run_until_cancelled_owned(guard(Arc::clone(&files), disk.clone())));
        let maintain = checkpoint::maintain(Arc::clone(&member), path.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(maintain));
        let grow = capacity::grow(Arc::clone(&member), path.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(grow));
        if is_forced {
            let finish = checkpoint::finish_forced(Arc::clone(&member), path);
            tokio::spawn(stop.clone().run_until_cancelled_owned(finish));
        }

        let committed = member.log().committed();
        let node = Arc::new(Self {
            request_errors: RequestErrors::new(Self::APIS, move || Arc::clone(&committed.borrow().image)),
            files,
            latency,
            contacts,
            voters_room: room::VotersRoom::default(),
            authorization: policy::authorization(config, &member, incarnation),
            id: NodeId(config.node_id),
            cluster_id,
            properties: settings.properties,
            quotas: Quotas::new(config),
            has_dynamic_quorum: settings.own.is_some(),
            replica_key,
            connector,
            peers,
            broker_claims: BrokerClaims::default(),
            controller_claims: ControllerClaims::default(),
            security,
            member,
            controller,
            images,
            observers,
            stop: stop.clone(),
        });

        let listener = config.controller_listener_names.first().cloned().unwrap_or_default();
        let register = own_registration::register(Arc::clone(&node), incarnation, listener, own.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(register));
        if let Some(mut own) = own {
            // In a static quorum, announce the address with a nil directory id, which matches any directory. A static
            // voter must remain a voter after its disk is replaced.
            if settings.own.is_none() {
                own.directory = uuid::Uuid::nil();
            }
            let announce = own_address::announce(Arc::clone(&node), NodeId(config.node_id), own);
            tokio::spawn(stop.clone().run_until_cancelled_owned(announce));
        }

        tokio::spawn(stop.clone().run_until_cancelled_owned(identify::repeat_claims(Arc::clone(&node))));
        tokio::spawn(stop.clone().run_until_cancelled_owned(room::watch(Arc::clone(&node))));
        tokio::spawn(stop.clone().run_until_cancelled_owned(tokens::sweep(Arc::clone(&node))));
        tokio::spawn(stop.run_until_cancelled_owned(failure_detector::watch(Arc::clone(&node))));
        Ok(node)
    }

    fn committed_image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.member.log().committed().borrow().image)
    }

    /// Returns a function that supplies the metadata image for authenticating clients. It works even without a
    /// quorum.
    pub(crate) fn images(&self) -> impl Fn() -> Arc<MetadataImage> + Send + Sync + use<> {
        let images = Arc::clone(&self.images);
        move || images()
    }

    /// Returns a function that tells whether this controller neither leads nor has recently heard from a leader.
    pub(crate) fn lacks_leader(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let member = Arc::downgrade(&self.member);
        move || member.upgrade().is_some_and(|member| !member.has_leader())
    }

    /// This node's static configs, and its committed per-node and cluster-wide dynamic configs.
    pub(crate) fn levels(&self) -> Levels {
        let image = self.member.log().committed().borrow().image.clone();
        Levels::of(&self.properties, &image, Some(self.id))
    }

    /// Leaves the quorum. Later requests are refused.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.controller.stop().await;
        // The periodic check may not have seen a deletion yet, and the files' content ends with the process.
        let restoring = async { tokio::time::timeout(RESTORE_MAX, self.files.restore(IfMoved::Link)).await? };
        if self.member.storage_state() != StorageState::Stalled
            && let Err(error) = restoring.await
        {
            tracing::error!(%error, "the next start may not find the quorum's files");
        }
        self.member.stop().await;
        // A write that hangs may still complete, so a stalled directory stays locked.
        if self.member.storage_state() != StorageState::Stalled {
            self.files.close();
        }
    }
}

impl std::fmt::Debug for ControllerNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControllerNode").field("cluster_id", &self.cluster_id).finish_non_exhaustive()
    }
}

/// Restores the quorum's files if they are deleted, and refills the reserve file after its space was released.
async fn guard(files: Arc<ControllerFiles>, disk: ReclaimingDisk) {
    const INTERVAL: Duration = Duration::from_secs(1);
    let mut is_logged = false;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let files = Arc::clone(&files);
        let disk = disk.clone();
        let restore = move || files.restore_blocking(IfMoved::Wait).inspect(|_| disk.fill_reserve());
        // Stop on a join error: `restore` does not panic, so the runtime must be shutting down.
        let Ok(restored) = tokio::task::spawn_blocking(restore).await else { return };
        if !is_logged && let Err(error) = &restored {
            tracing::error!(%error, "quorum files are missing and cannot be restored yet: do not stop this controller");
        }
        is_logged = restored.is_err();
    }
}

fn milliseconds(time_ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(time_ms).unwrap_or_default())
}
