//! The space of last resort.

use anyhow::{Context as _, ensure};

use crate::cluster::{Cluster, Disk, Layout, MIB};
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::wait::{PATIENCE, Probe};
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "ballast",
    shows: "A directory has its ballast while online, releases it while saturated, and writes it again \
            afterwards. A broker that cannot write it refuses to start and says why.",
    tier: Tier::Default,
    play,
};

const BALLAST_BYTES: u64 = 8 * MIB;

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout { ballast_bytes: BALLAST_BYTES, ..Layout::new(1, 1) })?;
    stage.step("the ballast is there", || {
        let found = disk(&cluster)?.files_of_size(BALLAST_BYTES)?;
        ensure!(found.len() == 1, "{found:?}");
        Ok(())
    })?;
    stage.create(&cluster, &NewTopic::new("flood", vec![vec![1]]))?;
    let flood = stage.load(&cluster, &Load::new("flood", 1))?;
    stage.partitions("the directory is full", &cluster, "flood", |partition| !partition.is_led())?;
    ballast_is(stage, &cluster, "the ballast is released", 0)?;
    stage.step("the disk grows", || disk(&cluster)?.resize(256 * MIB))?;
    stage.partitions("flood has a leader again", &cluster, "flood", PartitionView::is_whole)?;
    ballast_is(stage, &cluster, "the ballast is there again", 1)?;
    stage.give_up(flood);

    stage.step("stop the broker and take its ballast's place", || {
        cluster.node(1)?.stop(PATIENCE)?;
        for file in disk(&cluster)?.files_of_size(BALLAST_BYTES)? {
            disk(&cluster)?.remove(&file.display().to_string())?;
        }
        disk(&cluster)?.fill()
    })?;
    stage.step("start it", || cluster.node(1)?.start())?;
    let path = disk(&cluster)?.path().display().to_string();
    stage.until("it refuses and names the directory", || {
        let node = cluster.node(1)?;
        Ok(match node.ended() {
            None => Probe::NotYet("it runs".into()),
            Some(status) if status.success() => Probe::NotYet("it exited successfully".into()),
            Some(_) => Probe::holds(crate::cluster::tail(&node.log(), 10).contains(&path), || node.log()),
        })
    })
}

fn ballast_is(stage: &Stage, cluster: &Cluster, condition: &str, files: usize) -> anyhow::Result<()> {
    stage.until(condition, || {
        let found = disk(cluster)?.files_of_size(BALLAST_BYTES)?;
        Ok(Probe::holds(found.len() == files, || format!("{found:?}")))
    })
}

fn disk(cluster: &Cluster) -> anyhow::Result<&Disk> {
    cluster.nodes().first().and_then(|node| node.directories.first()).context("node 1 has no directory")
}
