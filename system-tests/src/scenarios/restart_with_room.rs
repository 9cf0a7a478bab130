//! A full disk is enlarged while its broker is down.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::TIMEOUT;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "restart-with-room",
    shows: "A broker that was stopped with a full disk and is started with a larger one takes records at once.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(1, 1))?;
    context.create(&cluster, &NewTopic::new("flood", vec![vec![1]; 2]))?;
    let flood = context.load(&cluster, &Load { records_per_second: Some(2_000), ..Load::new("flood", 2) })?;
    context.is_full("the directory is full", &cluster, "flood")?;
    context.step("stop the broker, enlarge its disk and start it", || {
        cluster.node(1)?.stop(TIMEOUT)?;
        cluster.disk(1, 0)?.resize(512 * MIB)?;
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;
    context.has_space("flood has space", &cluster, "flood")?;
    context.progress("its producer continues", &flood, 500)?;
    context.verify(&cluster, flood.stop(), Vec::new())?;
    context.finish(&cluster)
}
