//! Tests that leadership moves away from a node whose disk fills first because it is smaller than the other nodes'
//! disks.

use anyhow::Context as _;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "leaders-move",
    shows: "When one of three nodes is full, leadership moves, clients lose nothing, and the node rejoins \
            once its disk has grown.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(3, 1).directory_bytes(2048 * MIB))?;
    let small = cluster
        .nodes()
        .first()
        .and_then(|node| node.directories.first())
        .context("node 1 has no directory")?;
    context.step("node 1 has only 32 MiB", || small.resize(32 * MIB))?;
    let load = Load { records_per_second: Some(500), ..Orders::load() };
    let orders = Orders::start(context, &cluster, &NewTopic::on_three_nodes(ORDERS), &load)?;
    context.partitions("node 1 leads nothing and is out of sync", &cluster, ORDERS, |partition| {
        partition.is_led() && partition.leader != Some(1) && !partition.in_sync.contains(&1)
    })?;
    orders.go_on(context, 500)?;

    context.step("node 1 gets 2 GiB", || small.resize(2048 * MIB))?;
    context.partitions("node 1 is in sync again", &cluster, ORDERS, PartitionView::is_whole)?;
    orders.go_on(context, 200)?;
    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}
