//! A disk with plenty of free space returns I/O errors.

use anyhow::{Context as _, ensure};

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::Layout;
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::TIMEOUT;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "error-is-not-full",
    shows: "A disk that returns I/O errors is never treated as full: it stays offline until the broker \
            restarts, and nothing is lost.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(1, 2))?;
    context.create(&cluster, &NewTopic::new("orders", vec![vec![1]; 2]))?;
    let orders = context.load(
        &cluster,
        &Load { records_per_second: Some(200), record_bytes: 1 << 10, ..Load::new("orders", 2) },
    )?;
    context.progress("records are written", &orders, 200)?;

    let node = cluster.nodes().first().context("no node")?;
    let disk = node.directories.first().context("no directory")?;
    context.step("every write to data-0 fails", || disk.break_writes())?;
    let operator = cluster.operator();
    let led = || -> anyhow::Result<usize> {
        let partitions = operator.partitions("orders")?.context("orders is gone")?;
        Ok(partitions.iter().filter(|partition| partition.is_led()).count())
    };
    context.until("one partition has lost its leader", || {
        let led = led()?;
        Ok(crate::wait::Probe::holds(led == 1, || format!("{led} have one")))
    })?;

    context.step("the disk is repaired", || disk.repair())?;
    context.progress("the other partition continues", &orders, 400)?;
    ensure!(led()? == 1, "the directory came back without a restart");

    context.step("start the broker again", || {
        cluster.node(1)?.stop(TIMEOUT)?;
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;
    context.partitions("both have leaders again", &cluster, "orders", PartitionView::is_whole)?;
    context.progress("both take records", &orders, 200)?;
    context.verify(&cluster, orders.stop(), Vec::new())?;
    context.finish(&cluster)
}
