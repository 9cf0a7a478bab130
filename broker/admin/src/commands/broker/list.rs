//! `plimsoll broker list`

use std::collections::BTreeMap;

use serde::Serialize;
use wire::ids::BrokerId;

use crate::client::{Admin, LogDir, Quorum};
use crate::terminal::{Output, Table, bytes, or_dash};

#[derive(Default, Serialize)]
struct Node {
    id: i32,
    /// `running` or `fenced`. Absent for a node that is only a controller.
    state: Option<&'static str>,
    address: Option<String>,
    rack: Option<String>,
    /// The node's role in the controller quorum: `leader`, `voter`, or `silent voter` if it is unresponsive.
    quorum: Option<&'static str>,
    leaders: usize,
    replicas: usize,
    size_bytes: Option<u64>,
    directories: Vec<Directory>,
}

#[derive(Serialize)]
struct Directory {
    path: String,
    is_offline: bool,
    is_cordoned: bool,
    total_bytes: Option<u64>,
    usable_bytes: Option<u64>,
}

pub(super) async fn run(admin: &Admin, output: Output) -> anyhow::Result<()> {
    let cluster = admin.cluster().await?;
    let mut nodes = BTreeMap::<BrokerId, Node>::new();
    for broker in &cluster.brokers {
        let node = Node {
            id: broker.id.0,
            state: Some(if broker.is_fenced { "fenced" } else { "running" }),
            address: Some(broker.address.clone()),
            rack: broker.rack.clone(),
            ..Node::default()
        };
        nodes.insert(broker.id, node);
    }

    let topics = admin.all_topics().await?;
    for partition in topics.iter().flat_map(|topic| &topic.partitions) {
        for broker in &partition.replicas {
            let node = node(&mut nodes, *broker);
            node.replicas += 1;
            node.leaders += usize::from(partition.leader == Some(*broker));
        }
    }

    let mut failures = admin.hidden_topics(&topics, cluster.ids()).await;
    for (broker, directories) in failures.keep("broker", admin.log_dirs(cluster.running()).await) {
        node(&mut nodes, broker).add_directories(directories);
    }
    if let Some(quorum) = failures.check("the quorum", admin.quorum().await) {
        add_voters(&mut nodes, &quorum);
    }

    let headings = ["ID", "STATE", "ADDRESS", "RACK", "QUORUM", "LEADERS", "REPLICAS", "SIZE", "LEAST FREE"];
    output.result(&Vec::from_iter(nodes.values()), Table::new(headings, nodes.values().map(Node::row)))?;
    failures.finish()
}

fn node(nodes: &mut BTreeMap<BrokerId, Node>, id: BrokerId) -> &mut Node {
    nodes.entry(id).or_insert_with(|| Node { id: id.0, ..Node::default() })
}

fn add_voters(nodes: &mut BTreeMap<BrokerId, Node>, quorum: &Quorum) {
    for voter in &quorum.voters {
        node(nodes, voter.id).quorum = Some(match voter.responds {
            _ if voter.id == quorum.leader => "leader",
            true => "voter",
            false => "silent voter",
        });
    }
}

impl Node {
    fn add_directories(&mut self, directories: Vec<LogDir>) {
        let replicas = directories.iter().flat_map(|directory| &directory.replicas);
        self.size_bytes = Some(replicas.map(|replica| replica.size_bytes).sum());
        self.directories.extend(directories.into_iter().map(|directory| Directory {
            path: directory.path,
            is_offline: directory.error.is_some(),
            is_cordoned: directory.is_cordoned,
            total_bytes: directory.total_bytes,
            usable_bytes: directory.usable_bytes,
        }));
    }

    fn row(&self) -> [String; 9] {
        // Show the minimum free space instead of the sum, because directories may share a filesystem.
        let least_free = self.directories.iter().filter_map(|directory| directory.usable_bytes).min();
        let cordon = match self.directories.iter().filter(|directory| directory.is_cordoned).count() {
            0 => "",
            cordoned if cordoned == self.directories.len() => ", cordoned",
            _ => ", partly cordoned",
        };
        [
            self.id.to_string(),
            or_dash(self.state) + cordon,
            or_dash(self.address.as_ref()),
            or_dash(self.rack.as_ref()),
            or_dash(self.quorum),
            self.leaders.to_string(),
            self.replicas.to_string(),
            or_dash(self.size_bytes.map(bytes)),
            or_dash(least_free.map(bytes)),
        ]
    }
}
