//! Clusters of broker processes, in which each directory is a filesystem with a quota.

mod addresses;
pub mod backend;
mod client_proxies;
mod copies;
mod delay;
pub(crate) mod directories;
mod disk;
mod events;
mod layout;
mod link_proxy;
mod metrics;
mod mounted_store;
mod names;
mod node;
mod properties;
mod remote_store;
mod rule_log;
mod run_folder;
mod secure;
pub mod target;
mod wall_clock;
mod watch;

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;

pub(crate) use copies::CopiedNode;
pub(crate) use delay::DelayProxy;
pub use disk::Disk;
pub(crate) use disk::is_blocking;
pub use layout::{Layout, MIB};
pub(crate) use mounted_store::MountedStore;
pub use node::Node;
pub(crate) use remote_store::{RemoteStore, StoreKind};
pub(crate) use rule_log::RULE_CHECK;
pub use run_folder::RunFolder;

use crate::clients::operator::{Journal, Operator};
pub use crate::cluster::backend::Usage;
use crate::cluster::backend::{Host, Link, Skip};
use crate::cluster::target::{ClusterSpec, Target};
pub use crate::report::tail;
use crate::report::{Recorder, Subject};
use crate::wait::{self, Probe, TIMEOUT};
use client_proxies::{ClientProxies, FORWARDER_PORT};
use events::EventSource;
use link_proxy::LinkProxies;
use properties::{Addresses, CONTROLLER_ID, Role};
use remote_store::with_tiering;
use rule_log::RuleLog;
use secure::Security;
use wall_clock::WallClock;
pub(crate) use wall_clock::has_libfaketime;
use watch::Watch;

/// The number of log lines shown for a node that exited.
const LOG_TAIL_LINES: usize = 12;

/// The highest broker ID. The next ID is reserved for the controller-only node.
pub(crate) const NODES_MAX: u8 = CONTROLLER_ID - 1;
/// The maximum number of log directories per node. Each directory is a mount with its own threads.
pub(crate) const DIRECTORIES_MAX: u8 = 32;

/// Optional parts of a cluster.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Features {
    /// Every listener uses SASL_SSL, and ACLs are enforced.
    pub(crate) secure: bool,
    /// Simulate network partitions with TCP proxies instead of network namespaces, if the backend cannot partition
    /// the network itself.
    pub(crate) link_proxies: bool,
    /// Clients connect through proxies that can inject faults.
    pub(crate) client_proxies: bool,
    /// The disks have control sockets for the `quotafs` command.
    pub(crate) control_sockets: bool,
    /// If set, each node's log directories share one filesystem, which has the size configured for the first
    /// directory.
    pub(crate) shared_filesystem: bool,
    /// If set, tiered storage is enabled, with a local directory as the remote store.
    pub(crate) remote_storage: bool,
    /// If set, brokers replicate through a separate inter-broker listener, so that the replication address can change
    /// without affecting clients.
    pub(crate) internal_listener: bool,
    /// Nodes reach each other by host name. Requires `internal_listener` and network namespaces.
    pub(crate) names: bool,
}

/// A running cluster. Dropping it ends every process and unmounts every disk.
#[derive(Debug)]
pub struct Cluster {
    // Fields are dropped in declaration order. This one comes first, so that the thread that samples disk usage stops
    // before the nodes' disks are unmounted.
    watch: Option<Watch>,
    nodes: Vec<Node>,
    /// The separate controller, if there is one.
    controller: Option<Node>,
    /// The nodes that the latest network partition isolated. The admin client tries them last, because their metadata
    /// may be stale.
    last_isolated: Vec<i32>,
    /// The nodes that are currently isolated by a network partition.
    isolated: Vec<i32>,
    /// The nodes whose controller listener is currently blocked to all other nodes.
    firewalled: Vec<i32>,
    /// The nodes' former IP addresses. Packets to these addresses are dropped.
    former_addresses: Vec<IpAddr>,
    link_proxies: Option<LinkProxies>,
    client_proxies: Option<ClientProxies>,
    journal: Arc<Journal>,
    // Fields are dropped in declaration order. This one follows the nodes, so that they exit before their remote
    // store is unmounted.
    store: Option<MountedStore>,
    _security: Option<Security>,
}

impl Cluster {
    /// Creates and formats the disks, and starts the nodes.
    ///
    /// # Errors
    /// When a disk cannot be mounted, or a node does not start and respond.
    pub fn start(folder: &Path, layout: &Layout, spec: &ClusterSpec) -> anyhow::Result<Self> {
        Self::start_with(folder, layout, spec, Features::default())
    }

    pub(crate) fn start_with(
        folder: &Path,
        layout: &Layout,
        spec: &ClusterSpec,
        features: Features,
    ) -> anyhow::Result<Self> {
        let role = if spec.controller.is_some() { Role::Broker } else { Role::Both };
        let mut members: Vec<_> = layout.node_ids().map(|id| (id, role, &spec.brokers)).collect();
        members.extend(spec.controller.as_ref().map(|target| (CONTROLLER_ID, Role::Controller, target)));
        let ids: Vec<_> = members.iter().map(|(id, _, _)| *id).collect();
        // A secure cluster uses proxies instead of network namespaces, because the runner's TLS forwarders cannot
        // listen inside a node's namespace.
        let has_proxies =
            layout.links && !spec.backend.has_links() && (features.link_proxies || features.secure);
        let backend =
            if layout.links && !has_proxies { spec.backend_with_links() } else { Arc::clone(&spec.backend) };
        let hosts = backend.hosts(folder, &ids).context("finding hosts for the nodes")?;
        if (has_proxies || features.secure || features.client_proxies)
            && !hosts.iter().all(|host| host.address().is_loopback())
        {
            return Err(Skip("the runner's proxies need the loopback backend").into());
        }
        let is_kafka = members.iter().any(|(_, _, target)| target.name() == "apache-kafka");
        if features.remote_storage && (is_kafka || !hosts.iter().all(|host| host.address().is_loopback())) {
            return Err(Skip("remote storage needs Plimsoll on the loopback backend").into());
        }
        let store = features.remote_storage.then(|| MountedStore::create(folder)).transpose()?;
        let layout = &store.as_ref().map_or_else(
            || layout.clone(),
            |store| with_tiering(layout.clone()).property("remote.log.storage.url", store.path().display()),
        );
        let addresses = ids.into_iter().zip(hosts.iter().map(|host| host.address())).collect();
        let cluster_id = random_id();
        let mut nodes = Vec::new();
        for ((id, role, target), host) in members.into_iter().zip(hosts) {
            let home = folder.join(format!("node-{id}"));
            let mut node =
                create_node(&home, (layout, features), &cluster_id, &addresses, (id, role), target, host)?;
            node.next = spec.next.clone().filter(|_| role != Role::Controller);
            nodes.push(node);
        }
        if features.names {
            names::assign(&mut nodes)?;
        }
        let link_proxies = has_proxies.then(|| LinkProxies::start(&mut nodes)).transpose()?;
        let client_proxies =
            features.client_proxies.then(|| ClientProxies::start(&mut nodes, features.secure)).transpose()?;
        let forwarder_port = if features.client_proxies { FORWARDER_PORT } else { properties::CLIENT_PORT };
        let security =
            features.secure.then(|| Security::configure(&mut nodes, forwarder_port)).transpose()?;
        // Start the nodes in reverse order. A controller-only node is last in `nodes`, and should be up before the
        // brokers that connect to it.
        for node in nodes.iter_mut().rev() {
            node.format()?;
            node.start()?;
        }
        let controller = nodes.pop_if(|node| node.id == i32::from(CONTROLLER_ID));
        let mut cluster = Self {
            watch: None,
            nodes,
            controller,
            last_isolated: Vec::new(),
            isolated: Vec::new(),
            firewalled: Vec::new(),
            former_addresses: Vec::new(),
            link_proxies,
            client_proxies,
            journal: Arc::default(),
            store,
            _security: None,
        };
        cluster.wait_until_ready()?;
        if let Some(security) = &security {
            security.create_acls(&cluster.nodes).context("creating the ACLs")?;
        }
        cluster._security = security;
        Ok(cluster)
    }

    /// Starts recording disk usage, partition leaders and faults.
    pub fn record(&mut self, recorder: &Arc<Recorder>) {
        for node in &self.nodes {
            match node.host.clock_ahead_s() {
                Ok(ahead_s) if ahead_s != 0.0 => recorder.clock_ahead(node.id, ahead_s),
                _ => {}
            }
        }
        events::attach(self.nodes.iter().chain(&self.controller), recorder);
        let rule_log = Arc::new(RuleLog::new(recorder));
        for disk in self.nodes.iter().flat_map(Node::disks) {
            disk.rule_log.get_or_init(|| Arc::clone(&rule_log));
        }
        if let Some(store) = &self.store {
            store.log_rules_in(&rule_log);
            store.events.attach(recorder, Subject::Disk("remote store".into()));
        }
        if let Some(proxies) = &self.client_proxies {
            proxies.events.attach(recorder, Subject::Clients);
        }
        self.watch = Some(Watch::start(&self.nodes, self.operator(), recorder));
    }

    /// The nodes.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the nodes mutably, so that the caller can start, stop or kill them.
    pub fn nodes_mut(&mut self) -> &mut [Node] {
        &mut self.nodes
    }

    /// Returns the node with the given ID.
    ///
    /// # Errors
    /// When the cluster has no node with that ID.
    pub fn node(&mut self, id: i32) -> anyhow::Result<&mut Node> {
        self.nodes.iter_mut().find(|node| node.id == id).with_context(|| format!("there is no node {id}"))
    }

    /// Returns a shared reference to the node with this ID, or an error if there is no such node.
    pub(crate) fn find(&self, id: i32) -> anyhow::Result<&Node> {
        self.nodes.iter().find(|node| node.id == id).with_context(|| format!("there is no node {id}"))
    }

    /// The program that the brokers run.
    pub(crate) fn target(&self) -> Option<Arc<dyn Target>> {
        self.nodes.first().map(|node| Arc::clone(&node.target))
    }

    /// The separate controller, if there is one.
    pub(crate) const fn separate_controller(&self) -> Option<&Node> {
        self.controller.as_ref()
    }

    pub(crate) const fn has_separate_controller(&self) -> bool {
        self.controller.is_some()
    }

    /// The remote storage, if the cluster has any.
    pub(crate) const fn store(&self) -> Option<&MountedStore> {
        self.store.as_ref()
    }

    pub(crate) const fn store_mut(&mut self) -> Option<&mut MountedStore> {
        self.store.as_mut()
    }

    /// The nodes whose controller listener is blocked by [`Self::close_controller_ports`].
    pub(crate) fn firewalled(&self) -> &[i32] {
        &self.firewalled
    }

    /// Blocks connections to the controller listeners of these nodes, and unblocks all others. Their outgoing
    /// connections still work.
    pub(crate) fn close_controller_ports(&mut self, ids: &[i32]) -> anyhow::Result<()> {
        match &self.link_proxies {
            Some(proxies) => proxies.isolate(&self.isolated, ids),
            None if ids.is_empty() => {}
            None => return Err(Skip("closing a port needs the loopback backend").into()),
        }
        self.nodes.iter().for_each(|node| node.events.set("controller port closed", ids.contains(&node.id)));
        self.firewalled = ids.to_vec();
        Ok(())
    }

    /// The nodes that [`Self::split`] has cut off.
    pub(crate) fn isolated(&self) -> &[i32] {
        &self.isolated
    }

    /// Returns the log directory with index `directory` on broker `node`.
    ///
    /// # Errors
    /// When the node or the directory does not exist.
    pub fn disk(&self, node: i32, directory: usize) -> anyhow::Result<&Disk> {
        let found = self.nodes.iter().find(|found| found.id == node);
        let disk = found.and_then(|node| node.directories.get(directory));
        disk.with_context(|| format!("there is no directory {node}/data-{directory}"))
    }

    /// Returns the index of the log directory on `node` that holds `partition`, a name such as `topic-0`.
    ///
    /// # Errors
    /// When the node does not respond.
    pub fn directory_of(&self, node: i32, partition: &str) -> anyhow::Result<Option<usize>> {
        let described = self.operator().log_dirs(node)?;
        let holder = described.into_iter().find(|dir| dir.replicas.contains_key(partition));
        let disks = self.nodes.iter().find(|found| found.id == node).map(|node| &node.directories);
        Ok(holder.and_then(|holder| disks?.iter().position(|disk| disk.path() == holder.path)))
    }

    /// Reads the state of each log directory, such as `saturated` (out of space), from the broker's metrics. Returns
    /// an empty list if the broker reports no states.
    pub(crate) fn states_at(broker: IpAddr) -> Vec<(PathBuf, String)> {
        metrics::scrape(broker).map(|metrics| metrics::directory_states(&metrics)).unwrap_or_default()
    }

    /// The text of a node's `/metrics`.
    pub(crate) fn metrics_at(node: IpAddr) -> anyhow::Result<String> {
        metrics::scrape(node).context("reading the metrics")
    }

    /// An admin client for the cluster. It tries paused and recently isolated nodes last.
    #[must_use]
    pub fn operator(&self) -> Operator {
        let mut nodes: Vec<_> = self.nodes.iter().collect();
        nodes.sort_by_key(|node| (node.is_paused(), self.last_isolated.contains(&node.id)));
        Operator::new(nodes.into_iter().map(|node| (node.id, node.address)).collect())
            .with_journal(&self.journal)
    }

    /// Isolates these nodes from the others, replacing any earlier partition. Clients reach both sides. An
    /// empty list ends the partition.
    ///
    /// # Errors
    /// When the network cannot be changed (see [`Layout::links`]).
    pub fn split(&mut self, isolated_ids: &[i32]) -> anyhow::Result<()> {
        isolated_ids.iter().try_for_each(|id| self.find(*id).map(drop))?;
        if let Some(proxies) = &self.link_proxies {
            proxies.isolate(isolated_ids, &self.firewalled);
        } else {
            for node in &self.nodes {
                let is_isolated = isolated_ids.contains(&node.id);
                let others =
                    self.nodes.iter().filter(|other| isolated_ids.contains(&other.id) != is_isolated);
                let cut_from = others.map(|other| other.address.ip()).collect();
                node.link(&Link { cut_from, ..Link::default() })?;
            }
        }
        for node in &self.nodes {
            node.events.set("isolated", isolated_ids.contains(&node.id));
        }
        self.isolated = isolated_ids.to_vec();
        if !isolated_ids.is_empty() {
            self.last_isolated = isolated_ids.to_vec();
        }
        Ok(())
    }

    /// The client's `bootstrap.servers`.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.nodes.iter().map(|node| node.address.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Waits until every running node responds and lists all running brokers.
    ///
    /// # Errors
    /// When a process has ended, or the nodes do not find each other in time.
    pub fn wait_until_ready(&self) -> anyhow::Result<()> {
        let operator = self.operator();
        let running: Vec<_> =
            self.nodes.iter().filter(|node| node.is_running()).map(|node| node.id).collect();
        let ready = wait::until(TIMEOUT, || {
            if let Some(death) = self.death() {
                return Ok(Probe::Hopeless(death));
            }
            for id in &running {
                let known = operator.brokers_known_to(*id)?;
                if known < running.len() {
                    return Ok(Probe::NotYet(format!("node {id} knows of {known} brokers")));
                }
            }
            Ok(Probe::Ready(()))
        });
        ready.context("not every node responds")
    }

    /// Starts every node that is down, and waits until all respond.
    ///
    /// # Errors
    /// When a node does not start or respond.
    pub fn revive(&mut self) -> anyhow::Result<()> {
        self.nodes.iter_mut().filter(|node| !node.is_running()).try_for_each(Node::start)?;
        self.wait_until_ready()
    }

    /// If a node has exited unexpectedly, returns a message that names the node and quotes the end of its log.
    #[must_use]
    pub fn death(&self) -> Option<String> {
        let dead = self.nodes.iter().find(|node| node.has_died())?;
        Some(format!(
            "node {} exited unexpectedly; the end of its log:\n{}",
            dead.id,
            tail(&dead.log(), LOG_TAIL_LINES)
        ))
    }

    /// Shuts every node down with SIGTERM.
    ///
    /// # Errors
    /// When a node does not exit in time.
    pub fn stop(&mut self, timeout: Duration) -> anyhow::Result<()> {
        for node in &mut self.nodes {
            node.signal(rustix::process::Signal::TERM);
        }
        self.nodes.iter_mut().try_for_each(|node| node.stop(timeout).map(drop))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Remove all disk faults before the nodes are dropped and killed. A node that is blocked in a FUSE request by
        // an injected hang cannot exit, even on SIGKILL.
        let store = self.store.as_ref().and_then(|store| store.disk().ok());
        for disk in self.nodes.iter().flat_map(Node::disks).chain(store) {
            let _ = disk.repair();
        }
    }
}

/// Creates a node's disks and configuration. Its log is written to `home`.
fn create_node(
    home: &Path,
    (layout, features): (&Layout, Features),
    cluster_id: &str,
    addresses: &Addresses,
    (id, role): (u8, Role),
    target: &Arc<dyn Target>,
    host: Arc<dyn Host>,
) -> anyhow::Result<Node> {
    fs::create_dir_all(home).with_context(|| format!("creating {}", home.display()))?;
    let logs = if role == Role::Controller { &[] } else { layout.directories_bytes.as_slice() };
    let create =
        |name: &str, bytes: &u64| Disk::create(&host, name, layout.medium(*bytes), features.control_sockets);
    let shared = logs.first().filter(|_| features.shared_filesystem).map(|bytes| create("data", bytes));
    let shared = shared.transpose()?;
    let directories = (0..)
        .zip(logs)
        .map(|(index, bytes)| match &shared {
            Some(filesystem) => filesystem.subdirectory(format!("data-{index}")),
            None => create(&format!("data-{index}"), bytes),
        })
        .collect::<anyhow::Result<Vec<_>>>()?;
    let metadata =
        Disk::create(&host, "metadata", layout.medium(layout.metadata_bytes), features.control_sockets)?;
    let paths = properties::NodeDirectories {
        logs: directories.iter().map(Disk::path).collect(),
        metadata: metadata.path(),
    };
    let mut all = properties::node(layout, addresses, (id, role), &paths);
    for (key, value) in target.properties(layout, SocketAddr::new(host.address(), metrics::PORT)) {
        all.entry(key).or_insert(value);
    }
    if features.internal_listener {
        properties::add_internal_listener(&mut all, host.address());
    }
    Ok(Node {
        process: None,
        id: i32::from(id),
        address: SocketAddr::new(host.address(), properties::CLIENT_PORT),
        peer_ip: host.address(),
        hosts_file: None,
        directories,
        metadata,
        properties: host.write("server.properties", &properties::to_text(&all))?,
        settings: all,
        cluster_id: cluster_id.to_owned(),
        log: home.join("server.log"),
        clock: layout.clocks.then(|| WallClock::new(&host)).transpose()?,
        target: Arc::clone(target),
        next: None,
        latest_process: Arc::default(),
        paused: false.into(),
        events: EventSource::default(),
        command_config: None,
        host,
    })
}

/// Generates a random Kafka UUID: 16 bytes in URL-safe base64. The last character is fixed to `A`, because its
/// four padding bits must be zero.
fn random_id() -> String {
    use rand::distr::{Alphanumeric, SampleString as _};
    Alphanumeric.sample_string(&mut rand::rng(), 21) + "A"
}
