//! Both replicas crash, and the follower returns with an empty disk.

use crate::cluster::Layout;
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{ORDERS, Scenario, Stage, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "wiped-disk",
    shows: "A replica that returns with a reformatted disk does not win the election against one that has the records.",
    tier: Tier::Long,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster_with_controller(&Layout::new(3, 1))?;
    stage.create(&cluster, &NewTopic::new(ORDERS, vec![vec![2, 3]]).config("min.insync.replicas", 2))?;
    let written = stage.write(&cluster, ORDERS, 100)?;
    stage.kill(&mut cluster, 3)?;
    stage.partitions("the leader is alone", &cluster, ORDERS, |partition| partition.in_sync == [2])?;
    stage.kill(&mut cluster, 2)?;
    stage.partitions("there is no leader", &cluster, ORDERS, |partition| !partition.is_led())?;
    stage.start(&mut cluster, 2)?;
    stage.step("reformat node 3", || cluster.node(3)?.reformat())?;
    stage.start(&mut cluster, 3)?;
    stage.partitions("both replicas are in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    stage.verify_from_zero(&cluster, written)
}
