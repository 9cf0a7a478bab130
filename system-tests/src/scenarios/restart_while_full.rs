//! A broker is killed, and then stopped, while its disk is full.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::TIMEOUT;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "restart-while-full",
    shows: "A broker whose disk is full can be killed, stopped and started again, and recovers when a \
            topic is deleted.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(1, 2))?;
    context.create(&cluster, &NewTopic::new("kept", vec![vec![1]; 2]))?;
    let kept = context.load(&cluster, &Load { records_per_second: Some(200), ..Load::new("kept", 2) })?;
    context.progress("some records are kept", &kept, 100)?;
    let kept = kept.stop();
    context.create(&cluster, &NewTopic::new("flood", vec![vec![1]; 2]))?;
    let flood = context.load(&cluster, &Load::new("flood", 2))?;
    context.is_full("both directories are full", &cluster, "flood")?;

    context.step("kill the broker and start it", || {
        cluster.node(1)?.kill();
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;
    context.step("stop the broker and start it", || {
        cluster.node(1)?.stop(TIMEOUT)?;
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })?;

    context.give_up(flood);
    context.step("delete flood", || Ok(cluster.operator().delete_topic("flood")?))?;
    context.space_is_back(&cluster, 24 * MIB)?;
    context.has_space("the other topic has space again", &cluster, "kept")?;
    context.verify(&cluster, kept, Vec::new())?;
    context.finish(&cluster)
}
