//! Tests a rolling upgrade during which one node's disk is full.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};
use crate::wait::TIMEOUT;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "rolling-upgrade",
    shows: "Nodes are stopped, upgraded (`--upgrade-to`) and started on their disks one after the other, one of them full, and clients notice nothing but a pause.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).directory_bytes(256 * MIB))?;
    // Use small records, so that the workload does not fill a disk when the test runs for a long time on a slow
    // machine.
    let load = Load { record_bytes: 1000, ..Orders::load() };
    let orders = Orders::start(context, &cluster, &NewTopic::on_three_nodes(ORDERS), &load)?;

    context.step("fill node 1", || cluster.disk(1, 0)?.fill())?;
    context.partitions("node 1 leads nothing", &cluster, ORDERS, |partition| {
        partition.is_led() && partition.leader != Some(1)
    })?;

    for node in 1..=3 {
        context.step(&format!("upgrade node {node}"), || {
            cluster.node(node)?.upgrade(TIMEOUT)?;
            cluster.wait_until_ready()
        })?;
        if node == 1 {
            context.step("node 1 has space again", || cluster.disk(1, 0)?.unfill())?;
        }
        context.partitions("every replica is in sync", &cluster, ORDERS, PartitionView::is_whole)?;
        orders.go_on(context, 300)?;
    }

    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}
