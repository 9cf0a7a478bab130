//! The active controller's disks stop responding.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::Layout;
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "stalled-controller",
    shows: "When the disks of the active controller hang, another controller commits ISR changes and new topics, and the first catches up afterwards.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).property("log.dir.stall.timeout.ms", 4_000))?;
    context.create(&cluster, &NewTopic::on_three_nodes(ORDERS))?;
    let orders = context.load(&cluster, &Load { record_bytes: 256, ..Orders::load() })?;
    context.progress("records are written", &orders, 100)?;
    let node = context.quorum_in_sync(&cluster)?;
    context.step(&format!("node {node}'s disks hang"), || {
        cluster.node(node)?.disks().try_for_each(|disk| disk.hang())
    })?;
    context.partitions("the other nodes take over", &cluster, ORDERS, |partition| {
        partition.is_led() && !partition.in_sync.contains(&node)
    })?;
    context.progress("the producers continue", &orders, 300)?;
    context.create(&cluster, &NewTopic::new("meanwhile", vec![vec![node % 3 + 1]]))?;
    context.step("the disks respond", || cluster.node(node)?.disks().try_for_each(|disk| disk.repair()))?;
    context.quorum_in_sync(&cluster)?;
    context.partitions("every replica is in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    context.verify_from_zero(&cluster, orders.stop())?;
    context.finish(&cluster)
}
