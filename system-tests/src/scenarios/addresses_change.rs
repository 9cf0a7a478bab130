//! Nodes restart with new IP addresses.

use std::time::Duration;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::cluster::{Cluster, Features, Layout, MIB};
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};
use crate::wait::{self, Probe};

pub(crate) const NAMES_MOVE: Scenario = Scenario {
    name: "names-move",
    shows: "Three nodes are rolled under load with a new IP address at every restart, names that follow late, and \
            old addresses that drop packets. No record is lost, and the quorum stays available.",
    tier: Tier::Long,
    play: roll_with_new_addresses,
};

pub(crate) const VOTERS_MOVE: Scenario = Scenario {
    name: "voters-move",
    shows: "The addresses in controller.quorum.voters change, one node at a time and then all at once.",
    tier: Tier::Long,
    play: change_voters,
};

/// How long a node's host name keeps resolving to its old address after the node has moved, to simulate stale DNS.
const STALE_TIME: Duration = Duration::from_secs(3);

fn roll_with_new_addresses(context: &TestContext) -> anyhow::Result<()> {
    let layout = Layout { links: true, ..Layout::new(3, 1) }.directory_bytes(256 * MIB);
    let features = Features { internal_listener: true, names: true, ..Features::default() };
    let mut cluster = context.cluster_with(&layout, false, features)?;
    let orders = Orders::start(context, &cluster, &NewTopic::on_three_nodes(ORDERS), &Orders::light_load())?;

    for (round, id) in [1, 2, 3, 1].into_iter().enumerate() {
        context.step(&format!("the machine of node {id} vanishes"), || cluster.vanish(id))?;
        quorum_decides(context, &cluster, round, id)?;
        orders.go_on(context, 100)?;

        context.step(&format!("start node {id} at a new address"), || cluster.node(id)?.start())?;
        wait::pause(STALE_TIME);
        context.step("its name follows", || cluster.publish_names())?;
        has_recovered(context, &cluster)?;
    }
    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}

fn change_voters(context: &TestContext) -> anyhow::Result<()> {
    let features = Features { internal_listener: true, ..Features::default() };
    let mut cluster = context.cluster_with(&Layout::new(3, 1).directory_bytes(256 * MIB), false, features)?;
    let orders = Orders::start(context, &cluster, &NewTopic::on_three_nodes(ORDERS), &Orders::light_load())?;

    // Move each voter to a new address in turn. The other nodes are not restarted, so their configuration still lists
    // the old address.
    for (round, id) in (1..=3).enumerate() {
        context.stop(&mut cluster, id)?;
        quorum_decides(context, &cluster, round, id)?;
        context.step(&format!("change the address of node {id}"), || cluster.change_addresses(&[id]))?;
        context.start(&mut cluster, id)?;
        has_recovered(context, &cluster)?;
    }
    context.until("node 1 reports that its configuration is outdated", || {
        let health = cluster.find(1)?.health()?;
        Ok(Probe::holds(health.contains("node 1 has controller 2 at"), || health))
    })?;

    context.step("kill all nodes, and start them at other addresses", || {
        cluster.nodes_mut().iter_mut().for_each(|node| node.kill());
        cluster.change_addresses(&[1, 2, 3])?;
        cluster.revive()
    })?;
    has_recovered(context, &cluster)?;
    context.until_healthy(&cluster)?;
    orders.go_on(context, 300)?;
    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}

/// Checks that the controller quorum works while node `away` is down, by creating a topic. This succeeds only if the
/// two remaining voters can reach each other.
fn quorum_decides(context: &TestContext, cluster: &Cluster, round: usize, away: i32) -> anyhow::Result<()> {
    context.create(cluster, &NewTopic::new(format!("round-{round}"), vec![vec![away % 3 + 1]]))
}

fn has_recovered(context: &TestContext, cluster: &Cluster) -> anyhow::Result<()> {
    context.partitions("every replica is in sync", cluster, ORDERS, PartitionView::is_whole)?;
    context.quorum_in_sync(cluster).map(drop)
}
