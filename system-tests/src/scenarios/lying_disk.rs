//! A disk silently drops writes.

use quotafs::fault::{Effect, Operation, Rule};

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "lying-disk",
    shows: "A replica whose disk dropped what it had acknowledged finds out when it is started again, \
            fetches it again, and can then serve every record alone.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    // Use a large segment size to keep all data in the active segment. As in Apache Kafka, log recovery assumes that
    // older segments are durable, so it would not detect writes lost from them.
    let layout = Layout::new(3, 1).directory_bytes(256 * MIB).property("log.segment.bytes", 128 * MIB);
    let mut cluster = context.cluster(&layout)?;
    let topic = NewTopic::new("orders", vec![vec![2, 3, 1]]).config("min.insync.replicas", 2);
    context.create(&cluster, &topic)?;
    let load = Load { records_per_second: Some(300), record_bytes: 4 << 10, ..Load::new("orders", 1) };
    let orders = context.load(&cluster, &load)?;
    context.progress("records are written", &orders, 300)?;

    context.step("node 1's disk drops what is written to it", || {
        let lies = Rule::new("lies", Effect::Lost).on([Operation::Write]).at("orders-*/*.log");
        cluster.disk(1, 0)?.set_faults([lies])
    })?;
    context.progress("records are written", &orders, 300)?;

    context.step("node 1 is killed, its disk fault removed, and started", || {
        cluster.node(1)?.kill();
        cluster.disk(1, 0)?.repair()?;
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;
    context.partitions("node 1 has caught up", &cluster, "orders", PartitionView::is_whole)?;
    let orders = orders.stop();

    context
        .step("node 1 is to be the only replica", || Ok(cluster.operator().reassign("orders", 0, &[1])?))?;
    context.partitions("it is", &cluster, "orders", |partition| partition.in_sync == [1])?;
    context.verify(&cluster, orders, Vec::new())?;
    context.finish(&cluster)
}
