//! Each node is paused for longer than its session timeout, and then resumes with stale state.

use rustix::process::Signal;

use crate::clients::operator::{NewTopic, Operator, PartitionView};
use crate::cluster::{Layout, MIB};
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "nodes-stand-still",
    shows: "Each node in turn is paused (SIGSTOP) until others take over, and resumes as a stale leader: \
            no record is lost or duplicated.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).directory_bytes(256 * MIB))?;
    // Shorten the client's socket timeout, or a request to a paused node would block for a minute.
    let load = Orders::load().client("socket.timeout.ms", "5000");
    let orders = Orders::start(context, &cluster, &NewTopic::on_three_nodes(ORDERS), &load)?;

    for id in 1..=3 {
        context.step(&format!("node {id} is paused"), || {
            cluster.node(id)?.signal(Signal::STOP);
            Ok(())
        })?;
        context.partitions("the others lead its partitions", &cluster, ORDERS, |partition| {
            partition.is_led() && partition.leader != Some(id) && !partition.in_sync.contains(&id)
        })?;
        orders.go_on(context, 300)?;
        context.step(&format!("node {id} resumes"), || {
            cluster.node(id)?.signal(Signal::CONT);
            Ok(())
        })?;
        // Query another node, because the resumed node still reports the full ISR from before its pause.
        let other = cluster.node(id % 3 + 1)?;
        let operator = Operator::new(vec![(other.id, other.address)]);
        context.until("every replica is in sync", || {
            let partitions = operator.partitions(ORDERS)?;
            let is_in_sync = partitions.as_ref().is_some_and(|all| all.iter().all(PartitionView::is_whole));
            Ok(Probe::holds(is_in_sync, || format!("{partitions:?}")))
        })?;
    }

    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}
