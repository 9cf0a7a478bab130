//! A partition leader's disk stops responding.

use crate::cluster::Layout;
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{ORDERS, Orders, Scenario, Stage, Tier};
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "stalled-leader",
    shows: "A broker whose disk hangs reports it as stalled and gives up leadership, and rejoins without a restart when the disk responds.",
    tier: Tier::Long,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout::new(3, 1).property("log.dir.stall.timeout.ms", 4_000))?;
    stage.create(&cluster, &NewTopic::on_three_nodes(ORDERS))?;
    let orders = stage.load(&cluster, &Load { record_bytes: 256, ..Orders::load() })?;
    stage.progress("records are written", &orders, 100)?;
    // Any node but the active controller.
    let node = stage.quorum_in_sync(&cluster)? % 3 + 1;
    stage.step(&format!("node {node}'s disk hangs"), || cluster.disk(node, 0)?.hang())?;
    stage.directory_state(&mut cluster, node, "stalled")?;
    stage.partitions("the other nodes take over", &cluster, ORDERS, |partition| {
        partition.is_led() && !partition.in_sync.contains(&node)
    })?;
    stage.progress("the producers continue", &orders, 300)?;
    stage.step("the disk responds", || cluster.disk(node, 0)?.mend())?;
    stage.directory_state(&mut cluster, node, "online")?;
    stage.partitions("every replica is in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    stage.verify_from_zero(&cluster, orders.stop())
}
