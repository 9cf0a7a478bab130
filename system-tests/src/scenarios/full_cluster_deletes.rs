//! Tests that `DeleteRecords` frees space when it deletes only part of a single segment that fills the whole disk.

use anyhow::ensure;

use super::shared::{fill_every_node, replicated_leader, start_after};
use crate::cluster::Cluster;
use crate::engine::{Run, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "full-cluster-deletes",
    shows: "With every disk of three nodes full, deleting the first half of a partition's only segment frees \
            that space on every replica, through a power loss and a kill, and keeps the second half.",
    tier: Tier::Long,
    play: run,
};

const PLAN: &str = "
    cluster.directory_size = '48MiB'
    topic = [{ name = 'orders', partitions = 1, config = { min.insync.replicas = 2, segment.bytes = 1_073_741_824 } }]
    producer = [{ topic = 'orders', rate = 600, record_size = '16KiB', autostart = false }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut run = Run::parse(PLAN)?;
    run.layout.power_loss = true;
    run.run_and(context, |session| {
        fill_every_node(session, "orders")?;
        session.step("do = 'stop-producer', topic = 'orders', abandon = true")?;
        let half = i64::try_from(session.written("orders")?.acknowledged() / 2)?;
        let delete =
            |cluster: &Cluster| Ok(Probe::Ready(cluster.operator().delete_records("orders", 0, half)?));

        let leader = replicated_leader(session, "orders")?;
        session.until("delete the first half", delete)?;
        start_after(session, "kill", "'all'")?;
        // Repeat the DeleteRecords request: as in Kafka, the new log start offset is lost if it was not checkpointed
        // before the kill.
        session.until("delete the first half", delete)?;
        let is_splitting = "test $(ls orders-0/*.log | wc -l) -gt 2";
        session.step(&format!("wait = 'on-disk', node = {leader}, command = '{is_splitting}'"))?;
        start_after(session, "power-loss", leader)?;

        session.step("wait = 'used-below', node = 'all', size = '36MiB', label = 'the space is back'")?;
        session.step("wait = 'has-space', topic = 'orders'")?;
        let starts = session.verify("orders")?.starts;
        ensure!(starts.values().eq([&half]), "it starts at {starts:?} instead of {half}");
        Ok(())
    })
}
