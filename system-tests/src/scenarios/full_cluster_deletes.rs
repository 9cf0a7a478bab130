//! Tests that `DeleteRecords` frees space when it deletes only part of a single segment that fills the whole disk.

use anyhow::ensure;

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "full-cluster-deletes",
    shows: "With every disk of three nodes full, deleting the first half of a partition's only segment frees \
            that space on every replica, through a power loss and a kill, and keeps the second half.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let layout = Layout { power_loss: true, ..Layout::new(3, 1) }.directory_bytes(48 * MIB);
    let mut cluster = context.cluster(&layout)?;
    let topic = NewTopic::spread("orders", 1, 3).config("min.insync.replicas", 2);
    context.create(&cluster, &topic.config("segment.bytes", 1024 * MIB))?;
    let load = Load { records_per_second: Some(600), ..Load::new("orders", 1) };
    let written = context.fill_every_node(&cluster, &load)?.abandon();

    let half = i64::try_from(written.acknowledged() / 2)?;
    let delete = |cluster: &crate::cluster::Cluster| {
        context.until("delete the first half", || {
            Ok(Probe::Ready(cluster.operator().delete_records("orders", 0, half)?))
        })
    };

    let leader = context.replicated_leader(&cluster, "orders")?;
    delete(&cluster)?;
    context.kill_all(&mut cluster)?;
    // Repeat the DeleteRecords request: as in Kafka, the new log start offset is lost if it was not checkpointed
    // before the kill.
    delete(&cluster)?;
    context.on_disk(
        "the leader is splitting its segment",
        &cluster,
        leader,
        "test $(ls orders-0/*.log | wc -l) -gt 2",
    )?;
    context.power_cycle(&mut cluster, leader)?;

    context.space_is_back(&cluster, 36 * MIB)?;
    context.has_space("every replica has space and is in sync", &cluster, "orders")?;
    let history = context.verify(&cluster, written, Vec::new())?;
    ensure!(history.starts.values().eq([&half]), "it starts at {:?} instead of {half}", history.starts);
    context.finish(&cluster)
}
