//! Only one of five combined broker and controller nodes is healthy.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "five-nodes",
    shows: "Of five nodes two are full, metadata included, and two are dead: the full ones still make a majority, the fifth leads everything, and all come back.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(5, 1).directory_bytes(512 * MIB))?;
    let load = Load { partitions: 5, record_bytes: 4096, ..Orders::load() };
    let orders = Orders::start(context, &cluster, &NewTopic::spread(ORDERS, 5, 5), &load)?;

    context.step("every disk of nodes 1 and 2 is full", || {
        let mut disks = cluster.nodes().iter().take(2).flat_map(|node| node.disks());
        disks.try_for_each(|disk| disk.resize(MIB))
    })?;
    context.partitions("the three others are in sync", &cluster, ORDERS, |partition| {
        partition.is_led() && partition.in_sync.len() == 3 && partition.in_sync.iter().all(|node| *node > 2)
    })?;
    orders.go_on(context, 300)?;
    context
        .step("kill nodes 3 and 4", || (3..=4).try_for_each(|id| cluster.node(id).map(|node| node.kill())))?;
    context.partitions("node 5 leads alone", &cluster, ORDERS, |partition| partition.in_sync == [5])?;
    orders.go_on(context, 300)?;

    context.step("there is space again, and the killed nodes are started", || {
        cluster.nodes().iter().flat_map(|node| node.disks()).try_for_each(|disk| disk.resize(512 * MIB))?;
        cluster.revive()
    })?;
    context.partitions("every replica is in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    orders.go_on(context, 300)?;
    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}
