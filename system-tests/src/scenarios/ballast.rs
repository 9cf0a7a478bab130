//! Tests that the broker releases its ballast file, which reserves disk space, when a log directory fills, and
//! recreates it afterwards.

use anyhow::{Context as _, ensure};

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Cluster, Disk, Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::{Probe, TIMEOUT};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "ballast",
    shows: "A directory has its ballast while online, releases it while saturated, and writes it again \
            afterwards. With the shutdown policy, a broker that cannot write it refuses to start and says why.",
    tier: Tier::Default,
    play: run,
};

const BALLAST_BYTES: u64 = 8 * MIB;

fn run(context: &TestContext) -> anyhow::Result<()> {
    // Make the broker exit if it cannot create its ballast file at startup. By default, a directory that holds
    // logs would start as saturated (full) instead.
    let layout = Layout::new(1, 1).property("log.dir.ballast.startup.failure", "shutdown");
    let mut cluster = context.cluster(&Layout { ballast_bytes: BALLAST_BYTES, ..layout })?;
    context.step("the ballast is there", || {
        let found = disk(&cluster)?.files_of_size(BALLAST_BYTES)?;
        ensure!(found.len() == 1, "{found:?}");
        Ok(())
    })?;
    context.create(&cluster, &NewTopic::new("flood", vec![vec![1]]))?;
    let flood = context.load(&cluster, &Load::new("flood", 1))?;
    context.is_full("the directory is full", &cluster, "flood")?;
    ballast_is(context, &cluster, "the ballast is released", 0)?;
    context.step("the disk grows", || disk(&cluster)?.resize(256 * MIB))?;
    context.has_space("flood has space again", &cluster, "flood")?;
    ballast_is(context, &cluster, "the ballast is there again", 1)?;
    context.give_up(flood);

    context.step("stop the broker and take its ballast's place", || {
        cluster.node(1)?.stop(TIMEOUT)?;
        for file in disk(&cluster)?.files_of_size(BALLAST_BYTES)? {
            disk(&cluster)?.remove(&file.display().to_string())?;
        }
        disk(&cluster)?.fill()
    })?;
    context.step("start it", || cluster.node(1)?.start())?;
    let path = disk(&cluster)?.path().display().to_string();
    context.until("it refuses and names the directory", || {
        let node = cluster.node(1)?;
        Ok(match node.ended() {
            None => Probe::NotYet("it runs".into()),
            Some(status) if status.success() => Probe::NotYet("it exited successfully".into()),
            Some(_) => {
                let end = crate::cluster::tail(&node.log(), 10);
                Probe::holds(end.contains(&path), || end.clone())
            }
        })
    })
}

fn ballast_is(context: &TestContext, cluster: &Cluster, condition: &str, files: usize) -> anyhow::Result<()> {
    context.until(condition, || {
        let found = disk(cluster)?.files_of_size(BALLAST_BYTES)?;
        Ok(Probe::holds(found.len() == files, || format!("{found:?}")))
    })
}

fn disk(cluster: &Cluster) -> anyhow::Result<&Disk> {
    cluster.nodes().first().and_then(|node| node.directories.first()).context("node 1 has no directory")
}
