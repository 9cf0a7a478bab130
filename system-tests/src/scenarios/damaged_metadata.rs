//! Tests how a node handles one corrupt byte in the middle of its metadata log.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Written;
use crate::cluster::{Cluster, Layout};
use crate::scenario::{ORDERS, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "damaged-metadata",
    shows: "A controller with a damaged metadata log is repaired by the other voters; a sole controller refuses to start and deletes nothing.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    alone(context)?;
    one_of_three(context)
}

fn alone(context: &TestContext) -> anyhow::Result<()> {
    let (mut cluster, written) = damaged_cluster(context, 1)?;
    context.start_is_refused(&mut cluster, 1, "__cluster_metadata-0")?;
    context.step("undo the damage", || replace(&mut cluster, "niddle", "middle"))?;
    context.start(&mut cluster, 1)?;
    context.verify_from_zero(&cluster, written)?;
    context.finish(&cluster)
}

fn one_of_three(context: &TestContext) -> anyhow::Result<()> {
    let (mut cluster, written) = damaged_cluster(context, 3)?;
    context.start(&mut cluster, 1)?;
    context.quorum_in_sync(&cluster)?;
    context.stop(&mut cluster, 2)?;
    // Creating a topic proves that the repaired voter works: with node 2 down, the majority must include it.
    context.create(&cluster, &NewTopic::new("after", vec![vec![1]]))?;
    context.verify_from_zero(&cluster, written)?;
    context.start(&mut cluster, 2)?;
    context.finish(&cluster)
}

/// Starts a cluster, writes to a topic, stops node 1, and corrupts its metadata log before the record that created
/// that topic.
fn damaged_cluster(context: &TestContext, nodes: u8) -> anyhow::Result<(Cluster, Written)> {
    let mut cluster = context.cluster(&Layout::new(nodes, 1))?;
    for topic in ["middle", ORDERS] {
        context.create(&cluster, &NewTopic::new(topic, vec![vec![1]]))?;
    }
    let written = context.write(&cluster, ORDERS, 100)?;
    context.quorum_in_sync(&cluster)?;
    context.stop(&mut cluster, 1)?;
    context.step("change a byte of its metadata log", || replace(&mut cluster, "middle", "niddle"))?;
    Ok((cluster, written))
}

fn replace(cluster: &mut Cluster, from: &str, to: &str) -> anyhow::Result<()> {
    let script = format!("LC_ALL=C sed -i s/{from}/{to}/ $(grep -rl {from} __cluster_metadata-0)");
    cluster.node(1)?.metadata.shell(&script)
}
