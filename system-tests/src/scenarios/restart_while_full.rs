//! A broker is killed, and then stopped, while its disk is full.

use crate::cluster::{Layout, MIB};
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::wait::PATIENCE;
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "restart-while-full",
    shows: "A broker whose disk is full can be killed, stopped and started again, and recovers when a \
            topic is deleted.",
    tier: Tier::Default,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout::new(1, 2))?;
    stage.create(&cluster, &NewTopic::new("kept", vec![vec![1]; 2]))?;
    let kept = stage.load(&cluster, &Load { records_per_second: Some(200), ..Load::new("kept", 2) })?;
    stage.progress("some records are kept", &kept, 100)?;
    let kept = kept.stop();
    stage.create(&cluster, &NewTopic::new("flood", vec![vec![1]; 2]))?;
    let flood = stage.load(&cluster, &Load::new("flood", 2))?;
    stage.partitions("both directories are full", &cluster, "flood", |partition| !partition.is_led())?;

    stage.step("kill the broker and start it", || {
        cluster.node(1)?.kill();
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;
    stage.step("stop the broker and start it", || {
        cluster.node(1)?.stop(PATIENCE)?;
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;

    stage.give_up(flood);
    stage.step("delete flood", || Ok(cluster.operator().delete_topic("flood")?))?;
    stage.space_is_back(&cluster, 24 * MIB)?;
    stage.partitions("the other topic has a leader again", &cluster, "kept", PartitionView::is_whole)?;
    stage.verify(&cluster, kept, Vec::new()).map(drop)
}
