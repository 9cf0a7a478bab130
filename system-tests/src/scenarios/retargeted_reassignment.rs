//! Tests changing the target replicas of an ongoing reassignment while the only in-sync replica is one that the
//! reassignment added.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::Layout;
use crate::scenario::{ORDERS, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "retargeted-reassignment",
    shows: "Retargeting a reassignment keeps the only complete replica until the new targets have caught up.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster_with_controller(&Layout::new(3, 1))?;
    let operator = cluster.operator();
    context.create(&cluster, &NewTopic::new(ORDERS, vec![vec![2]]))?;
    let load = Load { record_bytes: 1 << 10, records_per_second: Some(200), ..Load::new(ORDERS, 1) };
    let orders = context.load(&cluster, &load)?;
    context.stop(&mut cluster, 3)?;
    context.step("reassign to nodes 1 and 3", || Ok(operator.reassign(ORDERS, 0, &[1, 3])?))?;
    context.partitions("node 1 is in sync", &cluster, ORDERS, |partition| partition.in_sync.contains(&1))?;
    context.stop(&mut cluster, 2)?;
    context.progress("node 1 alone takes records", &orders, 200)?;
    let written = orders.stop();
    context.step("retarget to nodes 2 and 3", || Ok(operator.reassign(ORDERS, 0, &[2, 3])?))?;
    context.step("start both", || cluster.revive())?;
    context.partitions("the reassignment completes", &cluster, ORDERS, |partition| {
        partition.replicas == [2, 3] && partition.is_whole()
    })?;
    context.on_disk("node 1 frees its replica", &cluster, 1, "! ls -d orders-0*")?;
    context.verify_from_zero(&cluster, written)?;
    context.finish(&cluster)
}
