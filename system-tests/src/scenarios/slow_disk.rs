//! Tests a replica whose disk is much too slow to keep up with the producers.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "slow-disk",
    shows: "A replica whose disk is slower than the load falls behind without holding up the others, and catches up once the disk is fast again.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let layout = Layout::new(3, 1).directory_bytes(512 * MIB).property("replica.lag.time.max.ms", 2_000);
    let cluster = context.cluster(&layout)?;
    let led_elsewhere = vec![vec![2, 3, 1], vec![3, 2, 1]];
    context.create(&cluster, &NewTopic::new("orders", led_elsewhere).config("min.insync.replicas", 2))?;
    let orders = context.load(&cluster, &Load { records_per_second: Some(300), ..Load::new("orders", 2) })?;
    context.progress("records are written", &orders, 300)?;
    let disk = cluster.disk(1, 0)?;
    context.step("node 1's disk does 200 kB a second", || disk.slow_down(200_000))?;
    context.partitions("node 1 is out of sync", &cluster, "orders", |partition| {
        partition.is_led() && !partition.in_sync.contains(&1)
    })?;
    context.progress("the producers continue", &orders, 500)?;
    context.step("the disk is fast again", || disk.repair())?;
    context.partitions("node 1 has caught up", &cluster, "orders", PartitionView::is_whole)?;
    context.verify(&cluster, orders.stop(), Vec::new())?;
    context.finish(&cluster)
}
