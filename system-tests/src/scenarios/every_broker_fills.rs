//! Every disk of every node fills up, those of the controllers too.

use crate::cluster::{Layout, MIB};
use crate::operator::NewTopic;
use crate::scenario::{Scenario, Stage, Tier};
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "every-broker-fills",
    shows: "With every disk of the cluster full, metadata included, topics can still be configured and deleted, and the cluster comes back.",
    tier: Tier::Default,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let cluster = stage.cluster(&Layout::new(3, 1).directory_bytes(48 * MIB))?;
    let operator = cluster.operator();
    let spread = vec![vec![1, 2, 3], vec![2, 3, 1], vec![3, 1, 2]];
    stage.create(&cluster, &NewTopic::new("flood", spread.clone()).config("min.insync.replicas", 1))?;
    stage.create(&cluster, &NewTopic::new("calm", spread.clone()))?;
    let flood = stage.load(&cluster, &Load::new("flood", 3))?;
    stage.partitions("no partition has a leader", &cluster, "flood", |partition| !partition.is_led())?;
    stage.step("the controllers' disks are full too", || {
        cluster.nodes().iter().try_for_each(|node| node.metadata.resize(node.metadata.usage()?.used_bytes))
    })?;

    stage.give_up(flood);
    stage.step("configure calm", || Ok(operator.configure_topic("calm", &[("retention.ms", "3600000")])?))?;
    stage.step("delete flood", || Ok(operator.delete_topic("flood")?))?;
    stage.space_is_back(&cluster, 16 * MIB)?;
    stage.partitions(
        "calm is fully replicated again",
        &cluster,
        "calm",
        crate::operator::PartitionView::is_whole,
    )?;
    let calm = stage.load(&cluster, &Load { records_per_second: Some(200), ..Load::new("calm", 3) })?;
    stage.progress("calm takes records", &calm, 200)?;
    stage.verify(&cluster, calm.stop(), Vec::new()).map(drop)
}
