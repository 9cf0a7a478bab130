//! A disk that is full again and again.

use anyhow::Context as _;

use crate::cluster::{Layout, MIB};
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "quota-flaps",
    shows: "A disk that fills and grows again and again loses no acknowledged record, and each time the broker comes back by itself.",
    tier: Tier::Default,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let cluster = stage.cluster(&Layout::new(1, 1))?;
    let disk = cluster
        .nodes()
        .first()
        .and_then(|node| node.directories.first())
        .context("node 1 has no directory")?;
    stage.create(&cluster, &NewTopic::new("flood", vec![vec![1]; 2]))?;
    let flood = stage.load(&cluster, &Load { record_bytes: 10_000, ..Load::new("flood", 2) })?;
    for round in 1..=4 {
        stage.partitions("the disk is full", &cluster, "flood", |partition| !partition.is_led())?;
        stage.step("it grows", || disk.resize(disk.usage()?.size_bytes + (32 + round) * MIB))?;
        stage.partitions("flood has a leader again", &cluster, "flood", PartitionView::is_whole)?;
    }
    stage.step("it grows permanently", || disk.resize(1024 * MIB))?;
    stage.progress("the producer continues", &flood, 500)?;
    stage.verify(&cluster, flood.stop(), Vec::new()).map(drop)
}
