//! Tests an operator deleting individual files from a partition's only replica, and copying outdated files back in.

use anyhow::Context as _;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Cluster, Disk, Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::TIMEOUT;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "replaced-files",
    shows: "Single segments, checkpoints and the configuration are deleted, and a directory is replaced by \
            an older copy: the only replica loses nothing, also after a restart.",
    tier: Tier::Long,
    play: run,
};

fn disk(cluster: &Cluster) -> anyhow::Result<&Disk> {
    cluster.find(1)?.directories.first().context("node 1 has no directory")
}

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(1, 1).directory_bytes(512 * MIB))?;
    context.create(&cluster, &NewTopic::new("notes", vec![vec![1]; 2]))?;
    let notes = context.load(&cluster, &Load { records_per_second: Some(500), ..Load::new("notes", 2) })?;
    context.progress("there are several segments", &notes, 500)?;

    context.step("delete the checkpoints and all indexes", || {
        disk(&cluster)?.remove("*-checkpoint notes-*/*index notes-*/*-checkpoint")
    })?;
    context.progress("nobody notices", &notes, 200)?;

    context.step("copy a directory", || {
        // Pause the broker, because `cp` fails if a segment roll renames a file that it has listed.
        cluster.find(1)?.while_paused(|| disk(&cluster)?.shell("cp -r notes-0 backup"))
    })?;
    context.progress("the copy gets old", &notes, 200)?;
    context.step(
        "put the old copy in the directory's place, delete a segment elsewhere, and the configuration",
        || {
            // Try `rm` twice, because the first attempt fails if the broker rolls a new segment meanwhile.
            disk(&cluster)?.shell("rm -rf notes-0 || rm -rf notes-0")?;
            disk(&cluster)?.shell("mv -T backup notes-0 && rm notes-1/00000000000000000000.log")?;
            cluster.node(1)?.delete_configuration()
        },
    )?;
    context.partitions("nothing is written any more", &cluster, "notes", |partition| !partition.is_led())?;

    context.step("restore them on the running broker", || cluster.node(1)?.restore_files())?;
    context.partitions("the topic has a leader again", &cluster, "notes", PartitionView::is_whole)?;
    context.progress("the producer continues", &notes, 200)?;
    let notes = notes.stop();

    context.step("restart the broker", || {
        cluster.node(1)?.stop(TIMEOUT)?;
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;
    context.partitions("the topic has a leader again", &cluster, "notes", PartitionView::is_whole)?;
    context.verify(&cluster, notes, Vec::new())?;
    context.finish(&cluster)
}
