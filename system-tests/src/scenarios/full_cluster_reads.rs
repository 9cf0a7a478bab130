//! Tests that consumers can read while every disk stays full.

use super::shared::{fill_every_node, pad, replicated_leader, start_after};
use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const THREE_NODES: Scenario = Scenario {
    name: "full-cluster-reads",
    shows: "With every disk of three nodes full, consumers read every committed transaction and no aborted one, \
            also after a power loss of the leader, a kill of every node and a restart.",
    tier: Tier::Long,
    play: |context| run(context, 3),
};

pub(super) const ONE_NODE: Scenario = Scenario {
    name: "full-node-reads",
    shows: "A single full node serves every committed transaction and no aborted one, also after a kill and a \
            restart.",
    tier: Tier::Long,
    play: |context| run(context, 1),
};

const READ_BACK: &str = "do = 'read-back', topic = 'ledger'";

fn run(context: &TestContext, nodes: u8) -> anyhow::Result<()> {
    let min_isr = nodes.min(2);
    let mut run = Run::parse(&format!(
        "cluster = {{ nodes = {nodes}, directory_size = '32MiB' }}
         broker.transaction.state.log.min.isr = {min_isr}
         broker.transaction.abort.timed.out.transaction.cleanup.interval.ms = 1000
         topic = [{{ name = 'ledger', partitions = 3, config.min.insync.replicas = {min_isr} }}]

         [[producer]]
         topic = 'ledger'
         rate = 'unlimited'
         record_size = '16KiB'
         transaction_records = 30
         autostart = false
         # The transaction that meets the full disk stays open until it times out.
         config = {{ message.timeout.ms = 10000, transaction.timeout.ms = 10000 }}"
    ))?;
    run.layout.power_loss = true;
    run.run_and(context, |session| {
        fill_every_node(session, "ledger")?;
        session.step("do = 'stop-producer', topic = 'ledger', abandon = true")?;
        session.step(READ_BACK)?;

        if nodes > 1 {
            let leader = replicated_leader(session, "ledger")?;
            start_after(session, "power-loss", leader)?;
            session.step(READ_BACK)?;
            replicated_leader(session, "ledger")?;
            pad(session)?;
        }
        start_after(session, "kill", "'all'")?;
        session.step(READ_BACK)?;
        (1..=nodes).try_for_each(|node| start_after(session, "stop", node))?;
        session.verify("ledger")?;
        session.step("wait = 'full', topic = 'ledger'")
    })
}
