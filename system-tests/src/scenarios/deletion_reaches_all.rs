//! A topic is deleted while one of its replicas is down.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::TIMEOUT;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "deletion-reaches-all",
    shows: "A topic that is deleted while a replica's node is down is deleted there too, as soon as the node is back.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).directory_bytes(128 * MIB))?;
    context.create(&cluster, &NewTopic::new("old", vec![vec![1, 2, 3]; 2]))?;
    let old = context.load(&cluster, &Load { records_per_second: Some(2_000), ..Load::new("old", 2) })?;
    context.progress("40 MiB are written", &old, 2_560)?;
    context.give_up(old);
    context.step("stop node 3", || cluster.node(3)?.stop(TIMEOUT))?;
    context.step("delete old", || Ok(cluster.operator().delete_topic("old")?))?;
    context.step("start node 3", || {
        cluster.node(3)?.start()?;
        cluster.wait_until_ready()
    })?;
    context.space_is_back(&cluster, 16 * MIB)?;
    context.finish(&cluster)
}
