//! Nodes are killed one at a time, then two of three, then all.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Cluster, Layout, MIB};
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "nodes-die",
    shows: "Each node is killed in turn, then most of them at once, then all: clients wait as long as too few are left, and nothing acknowledged is lost.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).directory_bytes(256 * MIB))?;
    // Use small records, so that the workload does not fill a disk when the test runs for a long time on a slow
    // machine.
    let load = Load { record_bytes: 1000, ..Orders::load() };
    let orders = Orders::start(context, &cluster, &NewTopic::on_three_nodes(ORDERS), &load)?;

    for node in 1..=3 {
        kill(context, &mut cluster, &[node])?;
        orders.go_on(context, 300)?;
        start(context, &mut cluster)?;
    }
    for nodes in [&[1, 2][..], &[2, 3], &[1, 2, 3]] {
        kill(context, &mut cluster, nodes)?;
        start(context, &mut cluster)?;
        orders.go_on(context, 300)?;
    }
    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}

fn kill(context: &TestContext, cluster: &mut Cluster, nodes: &[i32]) -> anyhow::Result<()> {
    context.step(&format!("kill nodes {nodes:?}"), || {
        nodes.iter().try_for_each(|node| cluster.node(*node).map(|node| node.kill()))
    })
}

fn start(context: &TestContext, cluster: &mut Cluster) -> anyhow::Result<()> {
    context.step("start the killed nodes", || cluster.revive())?;
    context.partitions("every replica is in sync", cluster, ORDERS, PartitionView::is_whole)
}
