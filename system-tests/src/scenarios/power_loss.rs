//! The power goes while disks are full.

use crate::cluster::{Layout, MIB};
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "power-loss",
    shows: "When every node loses its power while one of them is full, what was acknowledged and flushed is there again, and so is the cluster.",
    tier: Tier::Default,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    // Kafka acknowledges what is in the memory of all replicas; this topic's records are on their disks, too.
    let layout = Layout { power_loss: true, ..Layout::new(3, 1) }.directory_bytes(256 * MIB);
    let mut cluster = stage.cluster(&layout)?;
    let orders = NewTopic::on_three_nodes("orders").config("flush.messages", 1);
    stage.create(&cluster, &orders)?;
    let orders = stage.load(&cluster, &Load { records_per_second: Some(200), ..Load::new("orders", 3) })?;
    stage.progress("records are written", &orders, 200)?;
    stage.step("node 1 has no space left", || {
        let disk = cluster.disk(1, 0)?;
        disk.resize(disk.usage()?.used_bytes)
    })?;
    stage.partitions("node 1 leads nothing", &cluster, "orders", |partition| {
        partition.is_led() && partition.leader != Some(1)
    })?;
    stage.progress("the producers continue", &orders, 200)?;

    stage.step("every node loses its power", || {
        cluster.nodes_mut().iter_mut().for_each(crate::cluster::Node::kill);
        let mut disks =
            cluster.nodes().iter().flat_map(|node| node.directories.iter().chain([&node.metadata]));
        disks.try_for_each(crate::cluster::Disk::lose_power)
    })?;
    stage.step("start them all", || {
        cluster.nodes_mut().iter_mut().try_for_each(crate::cluster::Node::start)?;
        cluster.wait_until_ready()
    })?;
    stage.progress("the producers continue", &orders, 200)?;
    stage.step("node 1 has space again", || cluster.disk(1, 0)?.resize(256 * MIB))?;
    stage.partitions("every replica is in sync", &cluster, "orders", PartitionView::is_whole)?;
    stage.verify(&cluster, orders.stop(), Vec::new()).map(drop)
}
