//! Both replicas crash, and the follower returns with an empty disk.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::cluster::Layout;
use crate::scenario::{ORDERS, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "wiped-disk",
    shows: "A replica that returns with a reformatted disk does not win the election against one that has the records.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster_with_controller(&Layout::new(3, 1))?;
    context.create(&cluster, &NewTopic::new(ORDERS, vec![vec![2, 3]]).config("min.insync.replicas", 2))?;
    let written = context.write(&cluster, ORDERS, 100)?;
    context.kill(&mut cluster, 3)?;
    context.partitions("the leader is alone", &cluster, ORDERS, |partition| partition.in_sync == [2])?;
    context.kill(&mut cluster, 2)?;
    context.partitions("there is no leader", &cluster, ORDERS, |partition| !partition.is_led())?;
    context.start(&mut cluster, 2)?;
    context.step("reformat node 3", || cluster.node(3)?.reformat())?;
    context.start(&mut cluster, 3)?;
    context.partitions("both replicas are in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    context.verify_from_zero(&cluster, written)?;
    context.finish(&cluster)
}
