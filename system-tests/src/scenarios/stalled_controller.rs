//! The active controller's disks stop responding.

use crate::cluster::Layout;
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{ORDERS, Orders, Scenario, Stage, Tier};
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "stalled-controller",
    shows: "When the disks of the active controller hang, another controller commits ISR changes and new topics, and the first catches up afterwards.",
    tier: Tier::Long,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout::new(3, 1).property("log.dir.stall.timeout.ms", 4_000))?;
    stage.create(&cluster, &NewTopic::on_three_nodes(ORDERS))?;
    let orders = stage.load(&cluster, &Load { record_bytes: 256, ..Orders::load() })?;
    stage.progress("records are written", &orders, 100)?;
    let node = stage.quorum_in_sync(&cluster)?;
    stage.step(&format!("node {node}'s disks hang"), || {
        cluster.node(node)?.disks().try_for_each(|disk| disk.hang())
    })?;
    stage.partitions("the other nodes take over", &cluster, ORDERS, |partition| {
        partition.is_led() && !partition.in_sync.contains(&node)
    })?;
    stage.progress("the producers continue", &orders, 300)?;
    stage.create(&cluster, &NewTopic::new("meanwhile", vec![vec![node % 3 + 1]]))?;
    stage.step("the disks respond", || cluster.node(node)?.disks().try_for_each(|disk| disk.mend()))?;
    stage.quorum_in_sync(&cluster)?;
    stage.partitions("every replica is in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    stage.verify_from_zero(&cluster, orders.stop())
}
