//! Tests that retention frees space when the disks of all replicas are full and all records are still in active
//! segments.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "retention-frees-replicas",
    shows: "A shorter retention frees every full replica, with segments of Kafka's default size and after a kill, and nothing is lost that is written afterwards.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).directory_bytes(48 * MIB))?;
    let operator = cluster.operator();
    context.create(&cluster, &NewTopic::spread("flood", 3, 3).config("segment.bytes", 1024 * MIB))?;
    let flood = context.load(&cluster, &Load::new("flood", 3))?;
    context.is_full("every replica is full", &cluster, "flood")?;
    context.give_up(flood);
    context.step("kill node 1 and start it", || {
        cluster.node(1)?.kill();
        cluster.revive()
    })?;

    let retain = |step, time_ms| {
        context.until(step, || {
            Ok(Probe::Ready(operator.configure_topic("flood", &[("retention.ms", time_ms)])?))
        })
    };
    retain("keep nothing", "1")?;
    context.space_is_back(&cluster, 9 * MIB)?;
    context.has_space("every replica is in sync", &cluster, "flood")?;
    retain("keep everything", "-1")?;

    let calm = context.load(&cluster, &Load { records_per_second: Some(200), ..Load::new("flood", 3) })?;
    context.progress("flood takes records", &calm, 200)?;
    let written = calm.stop();
    context.step("kill a leader", || {
        let leader = operator.leaders()?.into_values().flatten().next().unwrap_or(1);
        cluster.node(leader)?.kill();
        cluster.revive()
    })?;
    context.has_space("every replica is in sync again", &cluster, "flood")?;
    let acknowledged = written.acknowledged();
    // Check explicitly that every acknowledged record was read. `verify` alone could miss a loss here: shortly after
    // a retention change, it accepts missing records that the previous, shorter retention could have deleted.
    let read = context.verify(&cluster, written, Vec::new())?.read.len() as u64;
    anyhow::ensure!(read == acknowledged, "{read} of {acknowledged} records are there");
    context.finish(&cluster)
}
