//! An empty broker joins a full cluster.

use anyhow::Context as _;

use super::shared::{PADDING, fill_every_node, replicated_leader, start, start_after};
use crate::cluster::Cluster;
use crate::engine::{Run, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "full-cluster-grows",
    shows: "Replicas are copied from full brokers to an empty one, through a power loss and a kill. It takes \
            over their leadership, and the broker that they left comes back online.",
    tier: Tier::Long,
    play: run,
};

const NEW: i32 = 4;

const PLAN: &str = "
    cluster = { nodes = 4, directory_size = '40MiB', separate_controller = true }
    topic = [{ name = 'orders', replicas = [[1, 2, 3], [2, 3, 1], [3, 1, 2]], create = false, config.min.insync.replicas = 2 }]
    producer = [{ topic = 'orders', rate = 600, record_size = '16KiB', autostart = false }]
    step = [{ do = 'stop', node = 4 }, { do = 'create-topic', topic = 'orders' }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut run = Run::parse(PLAN)?;
    run.layout.power_loss = true;
    run.run_and(context, |session| {
        fill_every_node(session, "orders")?;
        session.step("do = 'stop-producer', topic = 'orders', abandon = true")?;
        session.step("do = 'resize', node = 4, size = '256MiB'")?;
        start(session, NEW)?;

        let source = replicated_leader(session, "orders")?;
        session.until("move the replicas of node 1 to the new node", |cluster| {
            let operator = cluster.operator();
            (0..3).try_for_each(|partition| operator.reassign("orders", partition, &[2, 3, NEW]))?;
            Ok(Probe::Ready(operator.reassign(PADDING, 0, &[NEW])?))
        })?;
        start_after(session, "power-loss", source)?;
        start_after(session, "kill", NEW)?;

        session.step("wait = 'partitions', topic = 'orders', replicas = [2, 3, 4]")?;
        session.until("the new node leads in place of the full ones", |cluster| {
            // The power loss frees the source's disk if its segments were not synced yet, and then it may lead.
            let has_space = Cluster::states_at(cluster.find(source)?.address.ip())
                .iter()
                .any(|(_, state)| state == "online");
            let may_lead = |id| id == NEW || (id == source && has_space);
            let partitions = cluster.operator().partitions("orders")?.context("there is no such topic")?;
            let is_led =
                partitions.iter().all(|it| it.in_sync.contains(&NEW) && it.leader.is_some_and(may_lead));
            Ok(Probe::holds(is_led, || format!("{partitions:?}")))
        })?;
        session.until("the only replica of a partition has moved too", |cluster| {
            let partitions = cluster.operator().partitions(PADDING)?.context("there is no such topic")?;
            Ok(Probe::holds(partitions.iter().all(|it| !it.replicas.contains(&1)), || {
                format!("{partitions:?}")
            }))
        })?;
        session.step("wait = 'online', node = 1")?;
        session.step("do = 'read-back', topic = 'orders'")
    })
}
