//! A partition leader's disk stops responding.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::Layout;
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "stalled-leader",
    shows: "A broker whose disk hangs reports it as stalled and gives up leadership, and rejoins without a restart when the disk responds.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).property("log.dir.stall.timeout.ms", 4_000))?;
    context.create(&cluster, &NewTopic::on_three_nodes(ORDERS))?;
    let orders = context.load(&cluster, &Load { record_bytes: 256, ..Orders::load() })?;
    context.progress("records are written", &orders, 100)?;
    // Pick a node other than the active controller.
    let node = context.quorum_in_sync(&cluster)? % 3 + 1;
    context.step(&format!("node {node}'s disk hangs"), || cluster.disk(node, 0)?.hang())?;
    context.directory_state(&mut cluster, node, "stalled")?;
    context.partitions("the other nodes take over", &cluster, ORDERS, |partition| {
        partition.is_led() && !partition.in_sync.contains(&node)
    })?;
    context.progress("the producers continue", &orders, 300)?;
    context.step("the disk responds", || cluster.disk(node, 0)?.repair())?;
    context.directory_state(&mut cluster, node, "online")?;
    context.partitions("every replica is in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    context.verify_from_zero(&cluster, orders.stop())?;
    context.finish(&cluster)
}
