//! Every disk of every node fills up, including the controllers' metadata disks.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "every-broker-fills",
    shows: "With every disk of the cluster full, metadata included, topics can still be configured and deleted, and the cluster comes back.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(3, 1).directory_bytes(48 * MIB))?;
    let operator = cluster.operator();
    let spread = vec![vec![1, 2, 3], vec![2, 3, 1], vec![3, 1, 2]];
    context.create(&cluster, &NewTopic::new("flood", spread.clone()).config("min.insync.replicas", 1))?;
    context.create(&cluster, &NewTopic::new("calm", spread.clone()))?;
    let flood = context.load(&cluster, &Load::new("flood", 3))?;
    context.is_full("every replica is full", &cluster, "flood")?;
    context.step("the controllers' disks are full too", || {
        cluster.nodes().iter().try_for_each(|node| node.metadata.resize(node.metadata.usage()?.used_bytes))
    })?;

    context.give_up(flood);
    context
        .step("configure calm", || Ok(operator.configure_topic("calm", &[("retention.ms", "3600000")])?))?;
    context.step("delete flood", || Ok(operator.delete_topic("flood")?))?;
    context.space_is_back(&cluster, 16 * MIB)?;
    context.has_space("calm is fully replicated again", &cluster, "calm")?;
    let calm = context.load(&cluster, &Load { records_per_second: Some(200), ..Load::new("calm", 3) })?;
    context.progress("calm takes records", &calm, 200)?;
    context.verify(&cluster, calm.stop(), Vec::new())?;
    context.finish(&cluster)
}
