//! All nodes lose power while one has a full disk.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "power-loss",
    shows: "When every node loses its power while one of them is full, what was acknowledged and flushed is there again, and so is the cluster.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    // The topic sets `flush.messages=1` to survive the power loss: `acks=all` only ensures that records reach the
    // replicas' page caches.
    let layout = Layout { power_loss: true, ..Layout::new(3, 1) }.directory_bytes(256 * MIB);
    let mut cluster = context.cluster(&layout)?;
    let orders = NewTopic::on_three_nodes("orders").config("flush.messages", 1);
    context.create(&cluster, &orders)?;
    let load = Load { record_bytes: 4096, records_per_second: Some(200), ..Load::new("orders", 3) };
    let orders = context.load(&cluster, &load)?;
    context.progress("records are written", &orders, 200)?;
    context.step("node 1 has no space left", || {
        let disk = cluster.disk(1, 0)?;
        disk.resize(disk.usage()?.used_bytes)
    })?;
    context.partitions("node 1 leads nothing", &cluster, "orders", |partition| {
        partition.is_led() && partition.leader != Some(1)
    })?;
    context.progress("the producers continue", &orders, 200)?;

    context.step("every node loses its power", || {
        cluster.nodes_mut().iter_mut().for_each(crate::cluster::Node::kill);
        let mut disks =
            cluster.nodes().iter().flat_map(|node| node.directories.iter().chain([&node.metadata]));
        disks.try_for_each(crate::cluster::Disk::lose_power)
    })?;
    context.step("start them all", || {
        cluster.nodes_mut().iter_mut().try_for_each(crate::cluster::Node::start)?;
        cluster.wait_until_ready()
    })?;
    context.progress("the producers continue", &orders, 200)?;
    context.step("node 1 has space again", || cluster.disk(1, 0)?.resize(256 * MIB))?;
    context.partitions("every replica is in sync", &cluster, "orders", PartitionView::is_whole)?;
    context.verify(&cluster, orders.stop(), Vec::new())?;
    context.finish(&cluster)
}
