//! A disk runs out of inodes while it still has free blocks.

use anyhow::Context as _;

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "files-used-up",
    shows: "A disk without free inodes is a full disk: the broker stays up, deletion frees it, and it \
            comes back online.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(1, 1).directory_bytes(256 * MIB))?;
    context.create(&cluster, &NewTopic::new("kept", vec![vec![1]]))?;
    context.create(&cluster, &NewTopic::new("flood", vec![vec![1]]))?;
    let kept = context.load(
        &cluster,
        &Load { records_per_second: Some(100), record_bytes: 1 << 10, ..Load::new("kept", 1) },
    )?;
    context.progress("records are kept", &kept, 100)?;
    let disk = cluster.nodes().first().and_then(|node| node.directories.first()).context("no directory")?;
    context.step("room for 40 more files", || disk.limit_files(Some(40)))?;
    let flood = context.load(&cluster, &Load::new("flood", 1))?;
    context.is_full("no file can be made any more", &cluster, "flood")?;
    context.give_up(flood);
    context.step("delete flood", || Ok(cluster.operator().delete_topic("flood")?))?;
    context.has_space("the other topic has space again", &cluster, "kept")?;
    context.progress("it takes records", &kept, 100)?;
    context.verify(&cluster, kept.stop(), Vec::new())?;
    context.finish(&cluster)
}
