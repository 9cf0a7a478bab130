//! Tests stopping a node while another node is still catching up, as in a rolling restart that does not wait for
//! replicas to rejoin the ISR.

use std::time::Duration;

use rustix::process::Signal;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::{self, Probe};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "needed-node",
    shows: "A node delays its shutdown until min.insync.replicas is met without it, so producers see no \
            error.",
    tier: Tier::Long,
    play: run,
};

const THROTTLED: &str = "follower.replication.throttled.replicas";

fn run(context: &TestContext) -> anyhow::Result<()> {
    let layout =
        Layout::new(3, 1).directory_bytes(256 * MIB).property("controlled.shutdown.wait.ms", 120_000);
    let mut cluster = context.cluster(&layout)?;
    context
        .create(&cluster, &NewTopic::new("orders", vec![vec![1, 2, 3]]).config("min.insync.replicas", 2))?;
    let orders = context.load(&cluster, &Load { records_per_second: Some(200), ..Load::new("orders", 1) })?;
    context.progress("the producers are at work", &orders, 200)?;

    context.step("kill node 3", || {
        cluster.node(3)?.kill();
        Ok(())
    })?;
    context
        .partitions("it is out of sync", &cluster, "orders", |partition| !partition.in_sync.contains(&3))?;
    context.progress("the producers continue", &orders, 600)?;

    let operator = cluster.operator();
    context.step("throttle its replica", || {
        operator.configure_brokers(None, &[("follower.replication.throttled.rate", "1")])?;
        Ok(operator.configure_topic("orders", &[(THROTTLED, "0:3")])?)
    })?;
    context.start(&mut cluster, 3)?;

    context.step("ask node 2 to stop", || {
        cluster.node(2)?.signal(Signal::TERM);
        Ok(())
    })?;
    wait::pause(Duration::from_secs(3));
    context.progress("the producers continue", &orders, 200)?;
    anyhow::ensure!(cluster.node(2)?.is_running(), "node 2 has not waited");

    context.step("let node 3 catch up", || Ok(operator.configure_topic("orders", &[(THROTTLED, "")])?))?;
    context.until("node 2 stops", || {
        Ok(Probe::holds(!cluster.node(2)?.is_running(), || "it runs".to_owned()))
    })?;
    context.progress("the producers continue", &orders, 200)?;
    let orders = orders.stop();

    context.step("start node 2", || cluster.node(2)?.start())?;
    context.partitions("all replicas are in sync", &cluster, "orders", PartitionView::is_whole)?;
    context.verify(&cluster, orders, Vec::new())?;
    context.finish(&cluster)
}
