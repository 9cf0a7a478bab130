//! Tests a disk that repeatedly alternates between being full and having free space.

use anyhow::Context as _;

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "quota-flaps",
    shows: "A disk that fills and grows again and again loses no acknowledged record, and each time the broker comes back by itself.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(1, 1))?;
    let disk = cluster
        .nodes()
        .first()
        .and_then(|node| node.directories.first())
        .context("node 1 has no directory")?;
    context.create(&cluster, &NewTopic::new("flood", vec![vec![1]; 2]))?;
    let flood = context.load(&cluster, &Load { record_bytes: 10_000, ..Load::new("flood", 2) })?;
    for round in 1..=4 {
        context.is_full("the disk is full", &cluster, "flood")?;
        context.step("it grows", || disk.resize(disk.usage()?.size_bytes + (32 + round) * MIB))?;
        context.has_space("flood has space again", &cluster, "flood")?;
    }
    context.step("it grows permanently", || disk.resize(1024 * MIB))?;
    context.progress("the producer continues", &flood, 500)?;
    context.verify(&cluster, flood.stop(), Vec::new())?;
    context.finish(&cluster)
}
