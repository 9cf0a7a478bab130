//! Nodes are killed, one after the other, two of three at once, and all.

use crate::cluster::{Cluster, Layout, MIB};
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{ORDERS, Orders, Scenario, Stage, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "nodes-die",
    shows: "Each node is killed in turn, then most of them at once, then all: clients wait as long as too few are left, and nothing acknowledged is lost.",
    tier: Tier::Long,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout::new(3, 1).directory_bytes(256 * MIB))?;
    let orders = Orders::start(stage, &cluster, &NewTopic::on_three_nodes(ORDERS), &Orders::load())?;

    for node in 1..=3 {
        kill(stage, &mut cluster, &[node])?;
        orders.go_on(stage, 300)?;
        start(stage, &mut cluster)?;
    }
    for nodes in [&[1, 2][..], &[2, 3], &[1, 2, 3]] {
        kill(stage, &mut cluster, nodes)?;
        start(stage, &mut cluster)?;
        orders.go_on(stage, 300)?;
    }
    orders.verify(stage, &cluster)
}

fn kill(stage: &Stage, cluster: &mut Cluster, nodes: &[i32]) -> anyhow::Result<()> {
    stage.step(&format!("kill nodes {nodes:?}"), || {
        nodes.iter().try_for_each(|node| cluster.node(*node).map(|node| node.kill()))
    })
}

fn start(stage: &Stage, cluster: &mut Cluster) -> anyhow::Result<()> {
    stage.step("start the killed nodes", || cluster.revive())?;
    stage.partitions("every replica is in sync", cluster, ORDERS, PartitionView::is_whole)
}
