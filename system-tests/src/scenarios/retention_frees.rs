//! Tests that shortening a topic's retention frees space after the topic has filled the disk.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::Layout;
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "retention-frees",
    shows: "A shorter retention frees a full directory, and its producers continue by themselves.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(1, 1))?;
    context.create(&cluster, &NewTopic::new("flood", vec![vec![1]; 2]))?;
    let flood = context.load(&cluster, &Load { records_per_second: Some(2_000), ..Load::new("flood", 2) })?;
    context.is_full("flood fills the directory", &cluster, "flood")?;
    context.step("keep only 4 MiB of each partition", || {
        Ok(cluster.operator().configure_topic("flood", &[("retention.bytes", "4194304")])?)
    })?;
    context.has_space("flood has space again", &cluster, "flood")?;
    context.progress("its producer continues, past the size of the disk", &flood, 5_000)?;
    context.verify(&cluster, flood.stop(), Vec::new())?;
    context.finish(&cluster)
}
