//! Controllers are far apart.

use std::time::Duration;

use anyhow::ensure;

use crate::cluster::{DelayProxy, Layout};
use crate::operator::NewTopic;
use crate::scenario::{ORDERS, Scenario, Stage, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "slow-quorum",
    shows: "With default settings and a round trip of 300 ms, controllers form a quorum, keep their leader, and replace it when it dies.",
    tier: Tier::Long,
    play,
};

const ROUND_TRIP: Duration = Duration::from_millis(300);

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout { quick: false, ..Layout::new(3, 1) })?;
    let mut proxies = Vec::new();
    stage.step("form a new cluster over slow links", || {
        for node in cluster.nodes_mut() {
            node.kill();
            proxies.push(DelayProxy::before_controller(node, ROUND_TRIP)?);
            node.reformat()?;
        }
        cluster.revive()
    })?;
    let leader = stage.quorum_in_sync(&cluster)?;
    let epoch = cluster.operator().quorum()?.epoch;
    stage.create(&cluster, &NewTopic::spread(ORDERS, 1, 3))?;
    let written = stage.write(&cluster, ORDERS, 500)?;
    ensure!(cluster.operator().quorum()?.epoch == epoch, "there was an election without a fault");
    stage.kill(&mut cluster, leader)?;
    stage.create(&cluster, &NewTopic::new("after", vec![vec![leader % 3 + 1]]))?;
    stage.verify_from_zero(&cluster, written)
}
