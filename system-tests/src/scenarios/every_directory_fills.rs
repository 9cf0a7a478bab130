//! Every directory of the only broker fills up.

use anyhow::ensure;

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "every-directory-fills",
    shows: "A broker whose directories are all full stays up, still describes them, and recovers when a \
            topic is deleted.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(1, 2).directory_bytes(48 * MIB))?;
    context.create(&cluster, &NewTopic::new("flood", vec![vec![1]; 4]))?;
    let flood = context.load(&cluster, &Load::new("flood", 4))?;
    context.is_full("every replica is full", &cluster, "flood")?;
    context.step("the broker reports the size of every replica", || {
        let directories = cluster.operator().log_dirs(1)?;
        let replicas =
            directories.iter().flat_map(|dir| &dir.replicas).filter(|(_, bytes)| **bytes > MIB).count();
        ensure!(replicas == 4, "it reports {replicas}: {directories:?}");
        Ok(())
    })?;

    context.give_up(flood);
    context.step("delete flood", || Ok(cluster.operator().delete_topic("flood")?))?;
    context.space_is_back(&cluster, 16 * MIB)?;
    context.create(&cluster, &NewTopic::new("after", vec![vec![1]; 2]))?;
    let after = context.load(&cluster, &Load { records_per_second: Some(200), ..Load::new("after", 2) })?;
    context.progress("a new topic takes records", &after, 200)?;
    context.verify(&cluster, after.stop(), Vec::new())?;
    context.finish(&cluster)
}
