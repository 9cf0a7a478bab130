//! Nodes restart with new IP addresses.

use std::time::Duration;

use super::shared::{ORDERS, controller, create_without, progress, start};
use crate::engine::{Run, Scenario, Session, TestContext, Tier};
use crate::wait::{self, Probe};

pub(super) const NAMES_MOVE: Scenario = Scenario {
    name: "names-move",
    shows: "Three nodes are rolled under load with a new IP address at every restart, names that follow late, and \
            old addresses that drop packets. No record is lost, and the quorum stays available.",
    tier: Tier::Long,
    play: roll_with_new_addresses,
};

pub(super) const VOTERS_MOVE: Scenario = Scenario {
    name: "voters-move",
    shows: "The addresses in controller.quorum.voters change, one node at a time and then all at once.",
    tier: Tier::Long,
    play: change_voters,
};

/// How long a node's host name keeps resolving to its old address after the node has moved, to simulate stale DNS.
const STALE_TIME: Duration = Duration::from_secs(3);

fn roll_with_new_addresses(context: &TestContext) -> anyhow::Result<()> {
    let mut run = Run::parse(ORDERS)?;
    run.layout.links = true;
    run.features.link_proxies = false;
    run.features.internal_listener = true;
    run.features.names = true;
    run.run_and(context, |session| {
        for (round, id) in [1, 2, 3, 1].into_iter().enumerate() {
            session.act(&format!("the machine of node {id} vanishes"), |cluster| cluster.vanish(id))?;
            create_without(session, &format!("round-{round}"), id)?;
            progress(session, "orders", 100)?;

            session.step(&format!("do = 'start', node = {id}"))?;
            wait::pause(STALE_TIME);
            session.act("its name follows", |cluster| cluster.publish_names())?;
            has_recovered(session)?;
        }
        Ok(())
    })
}

fn change_voters(context: &TestContext) -> anyhow::Result<()> {
    let mut run = Run::parse(ORDERS)?;
    run.features.internal_listener = true;
    run.run_and(context, |session| {
        // Move each voter to a new address in turn. The other nodes are not restarted, so their configuration still
        // lists the old address.
        for id in 1..=3 {
            session.step(&format!("do = 'stop', node = {id}"))?;
            create_without(session, &format!("round-{id}"), id)?;
            session.act(&format!("change the address of node {id}"), |cluster| {
                cluster.change_addresses(&[id])
            })?;
            start(session, id)?;
            has_recovered(session)?;
        }
        session.until("node 1 reports that its configuration is outdated", |cluster| {
            let health = cluster.find(1)?.health()?;
            Ok(Probe::holds(health.contains("node 1 has controller 2 at"), || health))
        })?;

        session.step("do = 'kill', node = 'all'")?;
        session.act("change every address", |cluster| cluster.change_addresses(&[1, 2, 3]))?;
        start(session, "'all'")?;
        has_recovered(session)?;
        session.step("wait = 'healthy', node = 'all'")?;
        progress(session, "orders", 300)
    })
}

fn has_recovered(session: &mut Session<'_>) -> anyhow::Result<()> {
    session.step("wait = 'in-sync', topic = 'orders'")?;
    controller(session).map(drop)
}
