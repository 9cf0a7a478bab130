//! A disk says that it wrote, and did not.

use quotafs::fault::{Effect, Operation, Rule};

use crate::cluster::{Layout, MIB};
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "lying-disk",
    shows: "A replica whose disk dropped what it had acknowledged finds out when it is started again, \
            fetches it again, and can then serve every record alone.",
    tier: Tier::Long,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    // All of it is in the active segment: what lies before is taken for durable, here as in Apache Kafka.
    let layout = Layout::new(3, 1).directory_bytes(256 * MIB).property("log.segment.bytes", 128 * MIB);
    let mut cluster = stage.cluster(&layout)?;
    let topic = NewTopic::new("orders", vec![vec![2, 3, 1]]).config("min.insync.replicas", 2);
    stage.create(&cluster, &topic)?;
    let load = Load { records_per_second: Some(300), record_bytes: 4 << 10, ..Load::new("orders", 1) };
    let orders = stage.load(&cluster, &load)?;
    stage.progress("records are written", &orders, 300)?;
    stage.step("node 1's disk drops what is written to it", || {
        let lies = Rule::new("lies", Effect::Lost).on([Operation::Write]).at("orders-*/*.log");
        cluster.disk(1, 0)?.set_faults([lies])
    })?;
    stage.progress("records are written", &orders, 300)?;
    stage.step("node 1 is killed, its disk fault removed, and started", || {
        cluster.node(1)?.kill();
        cluster.disk(1, 0)?.mend()?;
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;
    stage.partitions("node 1 has caught up", &cluster, "orders", PartitionView::is_whole)?;
    let orders = orders.stop();
    stage
        .step("node 1 is to be the only replica", || Ok(cluster.operator().reassign("orders", 0, &[1])?))?;
    stage.partitions("it is", &cluster, "orders", |partition| partition.in_sync == [1])?;
    stage.verify(&cluster, orders, Vec::new()).map(drop)
}
