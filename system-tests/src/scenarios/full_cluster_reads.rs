//! Tests that consumers can read while every disk stays full.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const THREE_NODES: Scenario = Scenario {
    name: "full-cluster-reads",
    shows: "With every disk of three nodes full, consumers read every committed transaction and no aborted one, \
            also after a power loss of the leader, a kill of every node and a restart.",
    tier: Tier::Long,
    play: |context| run(context, 3),
};

pub(crate) const ONE_NODE: Scenario = Scenario {
    name: "full-node-reads",
    shows: "A single full node serves every committed transaction and no aborted one, also after a kill and a \
            restart.",
    tier: Tier::Long,
    play: |context| run(context, 1),
};

fn run(context: &TestContext, nodes: u8) -> anyhow::Result<()> {
    let layout = Layout { power_loss: true, ..Layout::new(nodes, 1) }
        .directory_bytes(32 * MIB)
        .property("transaction.state.log.min.isr", nodes.min(2))
        .property("transaction.abort.timed.out.transaction.cleanup.interval.ms", 1000);
    let mut cluster = context.cluster(&layout)?;
    let topic = NewTopic::spread("ledger", 3, nodes.into()).config("min.insync.replicas", nodes.min(2));
    context.create(&cluster, &topic)?;
    // Use short timeouts, because the transaction that hits the full disk stays open until it times out.
    let load = Load { transaction_records: Some(30), ..Load::new("ledger", 3) }
        .client("message.timeout.ms", "10000")
        .client("transaction.timeout.ms", "10000");
    let written = context.fill_every_node(&cluster, &load)?.abandon();
    context.verify_from_zero(&cluster, written.clone())?;

    if nodes > 1 {
        let leader = context.replicated_leader(&cluster, "ledger")?;
        context.power_cycle(&mut cluster, leader)?;
        context.verify_from_zero(&cluster, written.clone())?;
        context.replicated_leader(&cluster, "ledger")?;
    }
    context.kill_all(&mut cluster)?;
    context.verify_from_zero(&cluster, written.clone())?;
    for node in layout.node_ids().map(i32::from) {
        context.stop(&mut cluster, node)?;
        context.start(&mut cluster, node)?;
    }
    context.verify_from_zero(&cluster, written)?;
    context.is_full("the disks are still full", &cluster, "ledger")?;
    context.finish(&cluster)
}
