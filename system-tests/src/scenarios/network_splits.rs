//! Tests a network partition that isolates one node while another node's disk is full.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "network-splits",
    shows: "With one node partitioned and another full, clients wait rather than lose a record, and resume \
            when the partition heals.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let layout = Layout { links: true, ..Layout::new(3, 1) }
        .directory_bytes(256 * MIB)
        .property("replica.lag.time.max.ms", 2_000);
    let mut cluster = context.cluster(&layout)?;
    context.create(&cluster, &NewTopic::on_three_nodes("orders"))?;
    let orders = context.load(&cluster, &Load { records_per_second: Some(300), ..Load::new("orders", 3) })?;
    context.progress("records are written", &orders, 300)?;

    context.step("cut node 1 off", || cluster.split(&[1]))?;
    context.partitions("the others lead its partitions", &cluster, "orders", |partition| {
        partition.is_led() && !partition.in_sync.contains(&1)
    })?;
    context.progress("the producers continue", &orders, 300)?;

    context.step("fill node 2", || cluster.disk(2, 0)?.fill())?;
    context.directory_state(&mut cluster, 2, "saturated")?;
    context.partitions("node 3 leads every partition", &cluster, "orders", |partition| {
        partition.leader == Some(3)
    })?;

    context.step("the network partition heals", || cluster.split(&[]))?;
    context.progress("the producers continue", &orders, 300)?;
    context.step("node 2 has space again", || cluster.disk(2, 0)?.unfill())?;
    context.partitions("every replica is in sync", &cluster, "orders", PartitionView::is_whole)?;

    context.verify(&cluster, orders.stop(), Vec::new())?;
    context.finish(&cluster)
}
