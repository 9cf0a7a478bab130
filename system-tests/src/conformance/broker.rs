//! A one-node cluster under test.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use super::notation::{self, select};
use super::script::Listener;
use super::session::{Client, errors};
use crate::cluster::{Cluster, Layout, RunFolder};
use crate::target::{ClusterSpec, Target};

/// A topic id for the share state that loads the share coordinator.
const WARM_UP_TOPIC_ID: &str = "d2FybS11cC10b3BpYy1pZA";

/// A running node. Dropping it ends the process and removes its files.
pub(super) struct Process {
    pub(super) cluster: Cluster,
    _folder: RunFolder,
}

impl Process {
    /// Starts a node with the properties in the file `properties`.
    pub(super) fn start(target: impl Target + 'static, properties: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(properties)
            .with_context(|| format!("reading {}", properties.display()))?;
        let pairs =
            text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('='));
        let layout = Layout { plain: true, quick: false, ..Layout::new(1, 2) };
        let layout = pairs.fold(layout, |layout, (key, value)| layout.property(key, value));
        let folder = RunFolder::create().context("creating the run's directory")?;
        Ok(Self {
            cluster: Cluster::start(folder.path(), &layout, &ClusterSpec::new(target))?,
            _folder: folder,
        })
    }

    pub(super) fn address(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.cluster.nodes().first().context("the cluster has no node")?.address)
    }
}

/// The addresses and names of a node whose coordinators are loaded.
pub(super) struct Broker {
    address: SocketAddr,
    /// Strings that are particular to this node, each with the name that replaces it in responses.
    pub(super) names: Vec<(String, String)>,
    /// A loopback port that the tool holds, for requests that carry an endpoint.
    pub(super) held: SocketAddr,
    _listener: TcpListener,
}

impl Broker {
    pub(super) fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        // The cases change the broker's configuration and write to its internal topics.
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
        Ok(Self { address, names, held: listener.local_addr()?, _listener: listener })
    }

    /// The runner puts the controller listener on the port after the broker's.
    pub(super) fn address(&self, listener: Listener) -> SocketAddr {
        let offset = u16::from(listener == Listener::Controller);
        SocketAddr::new(self.address.ip(), self.address.port().saturating_add(offset))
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
    // This uses up producer id 0, which a response could not tell from the field's default.
    client.call_until("InitProducerId", 4, &json!({"TransactionalId": null}), succeeds)?;
    client.call_until("OffsetFetch", 7, &json!({"GroupId": "warm-up"}), succeeds)?;
    let is_loaded = |response: &Value| !errors(response).iter().any(|error| error.contains("Coordinator"));
    client.call_until("DescribeTransactions", 0, &json!({"TransactionalIds": ["warm-up"]}), is_loaded)?;
    let state = json!({"GroupId": "warm-up", "Topics": [{"TopicId": WARM_UP_TOPIC_ID, "Partitions": [{}]}]});
    client.call_until("ReadShareGroupStateSummary", 0, &state, is_loaded)
}
