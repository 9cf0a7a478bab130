//! Connections to the controllers fail while their processes are healthy.

use std::net::TcpStream;

use super::shared::{ORDERS, controller, create_without, progress};
use crate::engine::{Run, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(super) const UNREACHABLE_CONTROLLER: Scenario = Scenario {
    name: "unreachable-controller",
    shows: "An active controller that can open connections but accepts none is replaced, and producers continue.",
    tier: Tier::Long,
    play: close_port,
};

pub(super) const CLIENTS_CROWD: Scenario = Scenario {
    name: "clients-crowd",
    shows: "Clients that use up max.connections do not keep other nodes from the active controller.",
    tier: Tier::Long,
    play: crowd,
};

const CONNECTIONS_MAX: usize = 40;

fn close_port(context: &TestContext) -> anyhow::Result<()> {
    let mut run = Run::parse(ORDERS)?;
    run.layout.links = true;
    run.run_and(context, |session| {
        let former = controller(session)?;
        session.step(&format!("do = 'close-controller-port', node = {former}"))?;
        session.until("another controller is active", |cluster| {
            let quorum = cluster.operator().quorum()?;
            Ok(Probe::holds(quorum.leader != former, || format!("{quorum:?}")))
        })?;
        create_without(session, "afterwards", former)?;
        progress(session, "orders", 600)?;

        session.step("do = 'rejoin'")?;
        session.step("wait = 'quorum-in-sync'")?;
        session.step("wait = 'in-sync', topic = 'orders'")
    })
}

fn crowd(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(&format!(
        "broker.max.connections = {CONNECTIONS_MAX}\nstep = [{{ wait = 'running', node = 'all' }}]"
    ))?
    .run_and(context, |session| {
        let leader = controller(session)?;
        let other = leader % 3 + 1;
        session.step(&format!("do = 'kill', node = {other}"))?;

        // Exhaust the quorum leader's `max.connections` with client connections, to check that a restarted node can still
        // connect to the leader.
        let address = session.cluster().find(leader)?.address;
        let clients =
            context.step("clients take every connection of the active controller's node", || {
                Ok((0..2 * CONNECTIONS_MAX)
                    .map(|_| TcpStream::connect(address))
                    .collect::<Result<Vec<_>, _>>()?)
            })?;
        session.step(&format!("do = 'start', node = {other}"))?;
        session.step(&format!("wait = 'healthy', node = {other}"))?;

        drop(clients);
        session.step("wait = 'quorum-in-sync'")
    })
}
