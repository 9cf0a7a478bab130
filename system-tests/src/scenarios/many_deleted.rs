//! Ten thousand files are deleted under a running broker.

use anyhow::Context as _;

use crate::cluster::{Layout, MIB};
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::workload::Load;

/// Each has four files.
const PARTITIONS: i32 = 2500;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "many-deleted",
    shows: "A running broker restores all of 10,000 deleted files.",
    tier: Tier::Long,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout::new(1, 1).directory_bytes(1024 * MIB))?;
    let partitions = usize::try_from(PARTITIONS)?;
    stage.create(&cluster, &NewTopic::new("many", vec![vec![1]; partitions]))?;
    stage.partitions("all partitions have leaders", &cluster, "many", PartitionView::is_whole)?;
    let load = Load { record_bytes: 1000, records_per_second: Some(2000), ..Load::new("many", PARTITIONS) };
    let many = stage.load(&cluster, &load)?;
    stage.progress("each partition has records", &many, 5000)?;
    stage.step("delete all files", || {
        cluster.node(1)?.directories.first().context("node 1 has no directory")?.clear()
    })?;
    stage.partitions("nothing is written any more", &cluster, "many", |partition| !partition.is_led())?;
    stage.step("restore them on the running broker", || cluster.node(1)?.restore_files())?;
    stage.partitions("all partitions have leaders", &cluster, "many", PartitionView::is_whole)?;
    stage.progress("the producer continues", &many, 2500)?;
    stage.verify(&cluster, many.stop(), Vec::new()).map(drop)
}
