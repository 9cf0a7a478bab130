//! A disk with plenty of room answers with I/O errors.

use anyhow::{Context as _, ensure};

use crate::cluster::Layout;
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::wait::PATIENCE;
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "error-is-not-full",
    shows: "A disk that returns I/O errors is never treated as full: it stays offline until the broker \
            restarts, and nothing is lost.",
    tier: Tier::Default,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout::new(1, 2))?;
    stage.create(&cluster, &NewTopic::new("orders", vec![vec![1]; 2]))?;
    let orders = stage.load(
        &cluster,
        &Load { records_per_second: Some(200), record_bytes: 1 << 10, ..Load::new("orders", 2) },
    )?;
    stage.progress("records are written", &orders, 200)?;
    let node = cluster.nodes().first().context("no node")?;
    let disk = node.directories.first().context("no directory")?;
    stage.step("every write to data-0 fails", || disk.break_writes())?;
    let operator = cluster.operator();
    let led = || -> anyhow::Result<usize> {
        let partitions = operator.partitions("orders")?.context("orders is gone")?;
        Ok(partitions.iter().filter(|partition| partition.is_led()).count())
    };
    stage.until("one partition has lost its leader", || {
        let led = led()?;
        Ok(crate::wait::Probe::holds(led == 1, || format!("{led} have one")))
    })?;
    stage.step("the disk is repaired", || disk.mend())?;
    stage.progress("the other partition continues", &orders, 400)?;
    ensure!(led()? == 1, "the directory came back without a restart");

    stage.step("start the broker again", || {
        cluster.node(1)?.stop(PATIENCE)?;
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;
    stage.partitions("both have leaders again", &cluster, "orders", PartitionView::is_whole)?;
    stage.progress("both take records", &orders, 200)?;
    stage.verify(&cluster, orders.stop(), Vec::new()).map(drop)
}
