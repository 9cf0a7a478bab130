//! A broker is killed at each stage of filling its disk and recovering.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Cluster, Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "killed-at-every-stage",
    shows: "A broker loses nothing when it is killed while its disk fills, while it is full, during \
            start-up, while space is reclaimed, or as it comes back online.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(1, 1))?;
    for topic in ["orders", "flood"] {
        context.create(&cluster, &NewTopic::new(topic, vec![vec![1]; 2]))?;
    }
    let orders = context.load(&cluster, &Load { records_per_second: Some(100), ..Load::new("orders", 2) })?;
    let flood = context.load(&cluster, &Load { records_per_second: Some(1_000), ..Load::new("flood", 2) })?;
    context.progress("the disk fills", &flood, 500)?;
    kill(context, &mut cluster, "kill the broker and start it")?;
    context.is_full("the disk is full", &cluster, "flood")?;
    kill(context, &mut cluster, "kill the broker and start it, full")?;

    context.step("start it once more, and kill it after its first log line", || {
        let node = cluster.node(1)?;
        node.kill();
        let before = node.log().len();
        node.start()?;
        crate::wait::until(context.timeout(), || {
            Ok(Probe::holds(node.log().len() > before, || "it has logged nothing".into()))
        })?;
        node.kill();
        node.start()?;
        cluster.wait_until_ready()
    })?;

    context.give_up(flood);
    context.step("delete flood", || Ok(cluster.operator().delete_topic("flood")?))?;
    kill(context, &mut cluster, "kill the broker at once and start it")?;
    context.space_is_back(&cluster, 48 * MIB)?;
    context.has_space("the other topic has space again", &cluster, "orders")?;

    kill(context, &mut cluster, "kill the broker, which has just returned, and start it")?;
    context.has_space("it has space again", &cluster, "orders")?;
    context.progress("it takes records", &orders, 100)?;

    context.verify(&cluster, orders.stop(), Vec::new())?;
    context.finish(&cluster)
}

fn kill(context: &TestContext, cluster: &mut Cluster, name: &str) -> anyhow::Result<()> {
    context.step(name, || {
        cluster.node(1)?.kill();
        cluster.node(1)?.start()?;
        cluster.wait_until_ready()
    })
}
