//! A node is cut off while another one is full.

use crate::cluster::{Layout, MIB};
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "network-splits",
    shows: "With one node partitioned and another full, clients wait rather than lose a record, and resume \
            when the partition heals.",
    tier: Tier::Long,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let layout = Layout { links: true, ..Layout::new(3, 1) }
        .directory_bytes(256 * MIB)
        .property("replica.lag.time.max.ms", 2_000);
    let mut cluster = stage.cluster(&layout)?;
    stage.create(&cluster, &NewTopic::on_three_nodes("orders"))?;
    let orders = stage.load(&cluster, &Load { records_per_second: Some(300), ..Load::new("orders", 3) })?;
    stage.progress("records are written", &orders, 300)?;
    stage.step("cut node 1 off", || cluster.split(&[1]))?;
    stage.partitions("the others lead its partitions", &cluster, "orders", |partition| {
        partition.is_led() && !partition.in_sync.contains(&1)
    })?;
    stage.progress("the producers continue", &orders, 300)?;
    stage.step("fill node 2", || cluster.disk(2, 0)?.fill())?;
    stage.partitions("node 3 is left alone", &cluster, "orders", |partition| partition.in_sync == [3])?;
    stage.step("the network partition heals", || cluster.split(&[]))?;
    stage.progress("the producers continue", &orders, 300)?;
    stage.step("node 2 has space again", || cluster.disk(2, 0)?.unfill())?;
    stage.partitions("every replica is in sync", &cluster, "orders", PartitionView::is_whole)?;
    stage.verify(&cluster, orders.stop(), Vec::new()).map(drop)
}
