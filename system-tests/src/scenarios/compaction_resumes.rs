//! Tests that log compaction resumes after the disk has been temporarily full.

use crate::clients::operator::NewTopic;
use crate::clients::workload::{Load, LoadOptions};
use crate::cluster::{Layout, Node};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "compaction-resumes",
    shows: "Compaction keeps the last record of every key, and no deleted key, while another program fills \
            the disk, and afterwards.",
    tier: Tier::Long,
    play: run,
};

/// A number of records that exceeds the directory's capacity.
const MORE_THAN_FITS: u64 = 5_000;

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(1, 1))?;
    let accounts = NewTopic::new("accounts", vec![vec![1]])
        .config("cleanup.policy", "compact")
        .config("delete.retention.ms", 1_000)
        .config("min.cleanable.dirty.ratio", "0.01");
    context.create(&cluster, &accounts)?;
    let load = Load { records_per_second: Some(1_000), compacted: true, ..Load::new("accounts", 1) };
    let accounts = context.load_with(&cluster, &load, LoadOptions::default().tombstones(true))?;
    context.progress("compaction makes room for more than fits", &accounts, MORE_THAN_FITS)?;

    let disk = cluster.disk(1, 0)?;
    context.step("something else fills the disk", || disk.fill())?;
    // Search the broker's log output instead of querying the directory's current state, because compaction may
    // already have freed enough space for the directory to be back online.
    context.until("the directory has been full", || {
        let log = cluster.nodes().first().map(Node::log).unwrap_or_default();
        Ok(Probe::holds(log.contains("log directory is full"), || "the broker has not logged it".into()))
    })?;

    context.step("give the space back", || disk.unfill())?;
    context.has_space("accounts has space again", &cluster, "accounts")?;
    context.progress("compaction makes room again", &accounts, MORE_THAN_FITS)?;

    context.verify(&cluster, accounts.stop(), Vec::new())?;
    context.finish(&cluster)
}
