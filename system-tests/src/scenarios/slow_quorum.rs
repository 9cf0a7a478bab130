//! The links between controllers have a high latency.

use std::time::Duration;

use anyhow::ensure;

use crate::clients::operator::NewTopic;
use crate::cluster::{DelayProxy, Layout};
use crate::scenario::{ORDERS, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "slow-quorum",
    shows: "With default settings and a round trip of 300 ms, controllers form a quorum, keep their leader, and replace it when it dies.",
    tier: Tier::Long,
    play: run,
};

const ROUND_TRIP: Duration = Duration::from_millis(300);

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout { quick: false, ..Layout::new(3, 1) })?;
    let mut proxies = Vec::new();
    context.step("form a new cluster over slow links", || {
        for node in cluster.nodes_mut() {
            node.kill();
            proxies.push(DelayProxy::before_controller(node, ROUND_TRIP)?);
            node.reformat()?;
        }
        cluster.revive()
    })?;
    let leader = context.quorum_in_sync(&cluster)?;
    let epoch = cluster.operator().quorum()?.epoch;
    context.create(&cluster, &NewTopic::spread(ORDERS, 1, 3))?;
    let written = context.write(&cluster, ORDERS, 500)?;
    ensure!(cluster.operator().quorum()?.epoch == epoch, "there was an election without a fault");
    context.kill(&mut cluster, leader)?;
    context.create(&cluster, &NewTopic::new("after", vec![vec![leader % 3 + 1]]))?;
    context.verify_from_zero(&cluster, written)?;
    context.start(&mut cluster, leader)?;
    context.finish(&cluster)
}
