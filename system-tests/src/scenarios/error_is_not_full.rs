//! A disk with plenty of free space returns I/O errors.

use anyhow::{Context as _, ensure};

use super::shared::{progress, start_after};
use crate::cluster::Cluster;
use crate::engine::{Run, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "error-is-not-full",
    shows: "A disk that returns I/O errors is never treated as full: it stays offline until the broker \
            restarts, and nothing is lost.",
    tier: Tier::Default,
    play: run,
};

const PLAN: &str = "
    cluster = { nodes = 1, directories = 2, directory_size = '64MiB' }
    topic = [{ name = 'orders', partitions = 2 }]
    producer = [{ topic = 'orders' }]
    step = [{ wait = 'progress', topic = 'orders', records = 200 }, { do = 'break', node = 1, directory = 0 }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        session.until("one partition has lost its leader", |cluster| {
            let led = led(cluster)?;
            Ok(Probe::holds(led == 1, || format!("{led} have one")))
        })?;
        session.step("do = 'repair', node = 1")?;
        progress(session, "orders", 400)?;
        ensure!(led(session.cluster())? == 1, "the directory came back without a restart");

        start_after(session, "stop", 1)?;
        session.step("wait = 'in-sync', topic = 'orders'")?;
        progress(session, "orders", 200)
    })
}

fn led(cluster: &Cluster) -> anyhow::Result<usize> {
    let partitions = cluster.operator().partitions("orders")?.context("orders is gone")?;
    Ok(partitions.iter().filter(|partition| partition.is_led()).count())
}
