//! An operator deletes single files of the only replica, and copies old ones back.

use anyhow::Context as _;

use crate::cluster::{Cluster, Disk, Layout, MIB};
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::wait::PATIENCE;
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "replaced-files",
    shows: "Single segments, checkpoints and the configuration are deleted, and a directory is replaced by \
            an older copy: the only replica loses nothing, also after a restart.",
    tier: Tier::Long,
    play,
};

fn disk(cluster: &Cluster) -> anyhow::Result<&Disk> {
    cluster.nodes().first().and_then(|node| node.directories.first()).context("node 1 has no directory")
}

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout::new(1, 1).directory_bytes(512 * MIB))?;
    stage.create(&cluster, &NewTopic::new("notes", vec![vec![1]; 2]))?;
    let notes = stage.load(&cluster, &Load { records_per_second: Some(500), ..Load::new("notes", 2) })?;
    stage.progress("there are several segments", &notes, 500)?;
    stage.step("delete the checkpoints and all indexes", || {
        disk(&cluster)?.remove("*-checkpoint notes-*/*index notes-*/*-checkpoint")
    })?;
    stage.progress("nobody notices", &notes, 200)?;

    stage.step("copy a folder", || disk(&cluster)?.shell("cp -r notes-0 backup"))?;
    stage.progress("the copy gets old", &notes, 200)?;
    stage.step(
        "put the old copy in the directory's place, delete a segment elsewhere, and the configuration",
        || {
            disk(&cluster)?
                .shell("rm -rf notes-0 && mv backup notes-0 && rm notes-1/00000000000000000000.log")?;
            cluster.node(1)?.delete_configuration()
        },
    )?;
    stage.partitions("nothing is written any more", &cluster, "notes", |partition| !partition.is_led())?;
    stage.step("restore them on the running broker", || cluster.node(1)?.restore_files())?;
    stage.partitions("the topic has a leader again", &cluster, "notes", PartitionView::is_whole)?;
    stage.progress("the producer continues", &notes, 200)?;
    let notes = notes.stop();
    stage.step("restart the broker", || {
        cluster.node(1)?.stop(PATIENCE)?;
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;
    stage.partitions("the topic has a leader again", &cluster, "notes", PartitionView::is_whole)?;
    stage.verify(&cluster, notes, Vec::new()).map(drop)
}
