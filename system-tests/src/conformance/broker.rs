//! Starts the brokers for conformance tests, and prepares the broker that receives the test requests.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use super::script::Listener;
use super::session::{Client, errors};
use crate::cluster::target::ClusterSpec;
use crate::cluster::{Cluster, Layout, RunFolder};
use crate::protocol::notation::{self, select};

/// A dummy topic ID for the request that makes the share coordinator load.
const WARM_UP_TOPIC_ID: &str = "d2FybS11cC10b3BpYy1pZA";

/// Running nodes. Dropping it ends their processes and removes their files.
pub(super) struct Process {
    pub(super) cluster: Cluster,
    _run_directory: RunFolder,
}

impl Process {
    /// Starts the nodes of `layout` with the properties in `files`. Later files override earlier ones.
    pub(super) fn start(spec: &ClusterSpec, layout: Layout, files: &[PathBuf]) -> anyhow::Result<Self> {
        let mut layout = Layout { plain: true, quick: false, ..layout };
        for file in files {
            let text =
                std::fs::read_to_string(file).with_context(|| format!("reading {}", file.display()))?;
            let pairs =
                text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('='));
            layout = pairs.fold(layout, |layout, (key, value)| layout.property(key, value));
        }

        let run_directory = RunFolder::create().context("creating the run's directory")?;
        Ok(Self {
            cluster: Cluster::start(run_directory.path(), &layout, spec)?,
            _run_directory: run_directory,
        })
    }

    /// The address of the first broker.
    pub(super) fn address(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.cluster.nodes().first().context("the cluster has no node")?.address)
    }
}

/// A broker that is ready for test requests: its listener addresses and node-specific strings.
pub(super) struct Broker {
    address: SocketAddr,
    controller: IpAddr,
    /// Node-specific strings, each with the placeholder that replaces it when responses are normalized.
    pub(super) names: Vec<(String, String)>,
    /// A loopback address that the test runner keeps bound. It replaces every host and port in a test request, so
    /// that no request can make the broker connect elsewhere.
    pub(super) held: SocketAddr,
    _listener: TcpListener,
}

impl Broker {
    pub(super) fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        // Accept only a local broker, because the test cases change its configuration and write to its internal
        // topics.
        ensure!(address.ip().is_loopback(), "{address} is not a loopback address");
        let mut client = Client::open(address)?;
        load_coordinators(&mut client)?;

        let cluster = select(&client.call("DescribeCluster", 0, &json!({}))?, "ClusterId");
        let mut directories = select(&client.call("DescribeLogDirs", 2, &json!({}))?, "Results.*.LogDir");
        directories.sort_by_key(notation::text);
        let mut names: Vec<_> =
            cluster.iter().map(|id| (notation::text(id), "$cluster".to_owned())).collect();
        names.extend(
            (0..).zip(&directories).map(|(index, path)| (notation::text(path), format!("$dir{index}"))),
        );
        let home = directories.first().and_then(Value::as_str).and_then(|path| path.split_once("/node-"));
        names.extend(home.map(|(home, _)| (home.to_owned(), "<home>".to_owned())));
        names.push((address.ip().to_string(), "<address>".into()));

        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("binding a loopback port")?;
        Ok(Self {
            address,
            controller: address.ip(),
            names,
            held: listener.local_addr()?,
            _listener: listener,
        })
    }

    /// Sets the IP address to which controller requests are sent, for a controller on a separate node.
    pub(super) const fn with_controller(mut self, node: IpAddr) -> Self {
        self.controller = node;
        self
    }

    /// The address of `listener`. The controller's port is the broker's port plus one.
    pub(super) const fn address(&self, listener: Listener) -> SocketAddr {
        match listener {
            Listener::Broker => self.address,
            Listener::Controller => SocketAddr::new(self.controller, self.address.port().saturating_add(1)),
        }
    }
}

/// Creates the internal topics, each of which has one partition, and waits until they are loaded.
fn load_coordinators(client: &mut Client) -> anyhow::Result<()> {
    let succeeds = |response: &Value| errors(response).is_empty();
    for (kind, key) in [(0, "warm-up"), (1, "warm-up"), (2, &format!("warm-up:{WARM_UP_TOPIC_ID}:0"))] {
        client.call_until(
            "FindCoordinator",
            6,
            &json!({"KeyType": kind, "CoordinatorKeys": [key]}),
            succeeds,
        )?;
    }
    // Allocate producer ID 0 now, so that no test case receives it. Fields that have their default value are omitted
    // from compared responses, and 0 can be the default, so that ID would look like a missing field.
    client.call_until("InitProducerId", 4, &json!({"TransactionalId": null}), succeeds)?;
    client.call_until("OffsetFetch", 7, &json!({"GroupId": "warm-up"}), succeeds)?;
    let is_loaded = |response: &Value| !errors(response).iter().any(|error| error.contains("Coordinator"));
    client.call_until("DescribeTransactions", 0, &json!({"TransactionalIds": ["warm-up"]}), is_loaded)?;
    let state = json!({"GroupId": "warm-up", "Topics": [{"TopicId": WARM_UP_TOPIC_ID, "Partitions": [{}]}]});
    client.call_until("ReadShareGroupStateSummary", 0, &state, is_loaded)
}
