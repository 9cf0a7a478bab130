//! A script runs `rm -rf` on the disks of every node.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::TIMEOUT;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "deleted-everywhere",
    shows: "When all files of all nodes are deleted under load, the quorum's included, each node restores \
            its own. Nothing is lost, also after a restart.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 2).directory_bytes(256 * MIB))?;
    context.create(&cluster, &NewTopic::on_three_nodes("orders"))?;
    let orders = context.load(&cluster, &Load { records_per_second: Some(500), ..Load::new("orders", 3) })?;
    context.progress("there are several segments", &orders, 500)?;

    context.step("delete all files of all nodes", || {
        let disks = cluster.nodes().iter().flat_map(|node| node.directories.iter().chain([&node.metadata]));
        disks.into_iter().try_for_each(|disk| disk.clear())
    })?;
    context.partitions("no partition has a leader", &cluster, "orders", |partition| !partition.is_led())?;

    for id in 1..=3 {
        context.step(&format!("restore the files of node {id}"), || cluster.node(id)?.restore_files())?;
    }
    context.partitions("all replicas are in sync", &cluster, "orders", PartitionView::is_whole)?;
    context.progress("the producers continue", &orders, 200)?;
    let orders = orders.stop();

    context.step("stop all nodes and start them", || {
        cluster.stop(TIMEOUT)?;
        cluster.nodes_mut().iter_mut().try_for_each(|node| node.start())?;
        cluster.wait_until_ready()
    })?;
    context.partitions("all replicas are in sync", &cluster, "orders", PartitionView::is_whole)?;
    context.verify(&cluster, orders, Vec::new())?;
    context.finish(&cluster)
}
