//! Replicas are moved away from a full node.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "reassignment-frees",
    shows: "Moving replicas from a full node to one with room frees the full one, which takes part again by itself.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(3, 1).directory_bytes(512 * MIB))?;
    let small = cluster.disk(1, 0)?;
    context.step("node 1 has only 48 MiB", || small.resize(48 * MIB))?;
    let topic = |name| NewTopic::new(name, vec![vec![1, 2], vec![2, 1]]);
    context.create(&cluster, &topic("flood"))?;
    context.create(&cluster, &topic("calm"))?;
    let flood = context.load(&cluster, &Load { records_per_second: Some(1_000), ..Load::new("flood", 2) })?;
    context.partitions("node 1 is full", &cluster, "flood", |partition| !partition.in_sync.contains(&1))?;

    context.step("move its replicas to node 3", || {
        let operator = cluster.operator();
        operator.reassign("flood", 0, &[3, 2])?;
        Ok(operator.reassign("flood", 1, &[2, 3])?)
    })?;
    context.partitions("they are there", &cluster, "flood", |partition| {
        partition.is_whole() && !partition.replicas.contains(&1)
    })?;
    context.partitions("node 1 is in sync again", &cluster, "calm", PartitionView::is_whole)?;
    let calm = context.load(&cluster, &Load { records_per_second: Some(200), ..Load::new("calm", 2) })?;
    context.progress("it takes records", &calm, 200)?;

    context.verify(&cluster, calm.stop(), Vec::new())?;
    context.verify(&cluster, flood.stop(), Vec::new())?;
    context.finish(&cluster)
}
