//! The links between controllers have a high latency.

use std::time::Duration;

use anyhow::ensure;

use super::shared::{controller, create_without, start};
use crate::cluster::DelayProxy;
use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "slow-quorum",
    shows: "With default settings and a round trip of 300 ms, controllers form a quorum, keep their leader, and replace it when it dies.",
    tier: Tier::Long,
    play: run,
};

const ROUND_TRIP: Duration = Duration::from_millis(300);

const PLAN: &str = "
    cluster.directory_size = '64MiB'
    topic = [{ name = 'orders', partitions = 1, create = false }]
    producer = [{ topic = 'orders', rate = 500, record_size = '4KiB', autostart = false }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut run = Run::parse(PLAN)?;
    run.layout.quick = false;
    // The final checks need the proxies too.
    let mut proxies = Vec::new();
    run.run_and(context, |session| {
        session.act("form a new cluster over slow links", |cluster| {
            for node in cluster.nodes_mut() {
                node.kill();
                proxies.push(DelayProxy::before_controller(node, ROUND_TRIP)?);
                node.reformat()?;
            }
            cluster.revive()
        })?;
        let leader = controller(session)?;
        let operator = session.cluster().operator();
        let epoch = operator.quorum()?.epoch;
        session.steps(
            "do = 'create-topic', topic = 'orders'
             do = 'start-producer', topic = 'orders'
             wait = 'progress', topic = 'orders', records = 500
             do = 'stop-producer', topic = 'orders'",
        )?;
        ensure!(operator.quorum()?.epoch == epoch, "there was an election without a fault");

        session.step(&format!("do = 'kill', node = {leader}"))?;
        create_without(session, "after", leader)?;
        session.step("do = 'read-back', topic = 'orders'")?;
        start(session, leader)
    })
}
