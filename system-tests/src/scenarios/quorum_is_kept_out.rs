//! Connections to the controllers fail while their processes are healthy.

use std::net::TcpStream;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::cluster::{Cluster, Features, Layout, MIB};
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const UNREACHABLE_CONTROLLER: Scenario = Scenario {
    name: "unreachable-controller",
    shows: "An active controller that can open connections but accepts none is replaced, and producers continue.",
    tier: Tier::Long,
    play: close_port,
};

pub(crate) const CLIENTS_CROWD: Scenario = Scenario {
    name: "clients-crowd",
    shows: "Clients that use up max.connections do not keep other nodes from the active controller.",
    tier: Tier::Long,
    play: crowd,
};

const CONNECTIONS_MAX: usize = 40;

fn close_port(context: &TestContext) -> anyhow::Result<()> {
    let layout = Layout { links: true, ..Layout::new(3, 1) }.directory_bytes(256 * MIB);
    let mut cluster =
        context.cluster_with(&layout, false, Features { link_proxies: true, ..Features::default() })?;
    let orders = Orders::start(context, &cluster, &NewTopic::on_three_nodes(ORDERS), &Orders::light_load())?;
    let leader = context.quorum_in_sync(&cluster)?;

    context.step(&format!("close the controller port of node {leader}"), || {
        cluster.close_controller_ports(&[leader])
    })?;
    another_is_active(context, &cluster, leader)?;
    context.create(&cluster, &NewTopic::new("afterwards", vec![vec![leader % 3 + 1]]))?;
    orders.go_on(context, 600)?;

    context.step("open the port", || cluster.close_controller_ports(&[]))?;
    context.quorum_in_sync(&cluster)?;
    context.partitions("every replica is in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}

fn crowd(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).property("max.connections", CONNECTIONS_MAX))?;
    let leader = context.quorum_in_sync(&cluster)?;
    context.kill(&mut cluster, leader % 3 + 1)?;

    // Exhaust the quorum leader's `max.connections` with client connections, to check that a restarted node can still
    // connect to the leader.
    let address = cluster.find(leader)?.address;
    let clients = context.step("clients take every connection of the active controller's node", || {
        Ok((0..2 * CONNECTIONS_MAX).map(|_| TcpStream::connect(address)).collect::<Result<Vec<_>, _>>()?)
    })?;
    context.step("the node starts again", || cluster.node(leader % 3 + 1)?.start())?;
    context.until("it registers", || {
        let health = cluster.find(leader % 3 + 1)?.health()?;
        Ok(Probe::holds(health.starts_with("HTTP/1.1 200"), || health))
    })?;

    drop(clients);
    context.quorum_in_sync(&cluster)?;
    context.finish(&cluster)
}

fn another_is_active(context: &TestContext, cluster: &Cluster, former: i32) -> anyhow::Result<()> {
    context.until("another controller is active", || {
        let quorum = cluster.operator().quorum()?;
        Ok(Probe::holds(quorum.leader != former, || format!("{quorum:?}")))
    })
}
