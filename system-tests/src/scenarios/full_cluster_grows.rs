//! An empty broker joins a full cluster.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{PADDING, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "full-cluster-grows",
    shows: "Replicas are copied from full brokers to an empty one, through a power loss and a kill. It takes \
            over their leadership, and the broker that they left comes back online.",
    tier: Tier::Long,
    play: run,
};

const NEW: i32 = 4;

fn run(context: &TestContext) -> anyhow::Result<()> {
    let layout = Layout { power_loss: true, ..Layout::new(4, 1) }.directory_bytes(40 * MIB);
    let mut cluster = context.cluster_with_controller(&layout)?;
    context.stop(&mut cluster, NEW)?;
    context.create(&cluster, &NewTopic::on_three_nodes("orders"))?;
    let load = Load { records_per_second: Some(600), ..Load::new("orders", 3) };
    let written = context.fill_every_node(&cluster, &load)?.abandon();

    cluster.disk(NEW, 0)?.resize(256 * MIB)?;
    context.start(&mut cluster, NEW)?;
    let source = context.replicated_leader(&cluster, "orders")?;
    let operator = cluster.operator();
    context.until("move the replicas of node 1 to the new node", || {
        (0..3).try_for_each(|partition| operator.reassign("orders", partition, &[2, 3, NEW]))?;
        Ok(Probe::Ready(operator.reassign(PADDING, 0, &[NEW])?))
    })?;
    context.power_cycle(&mut cluster, source)?;
    context.kill(&mut cluster, NEW)?;
    context.start(&mut cluster, NEW)?;

    context.partitions("the new node leads, and node 1 has no replica", &cluster, "orders", |partition| {
        partition.leader == Some(NEW) && !partition.replicas.contains(&1)
    })?;
    context.partitions("the only replica of a partition has moved too", &cluster, PADDING, |partition| {
        !partition.replicas.contains(&1)
    })?;
    context.directory_state(&mut cluster, 1, "online")?;
    context.verify_from_zero(&cluster, written)?;
    context.finish(&cluster)
}
