//! Someone runs `rm -rf` in the log directory of a running broker.

use anyhow::Context as _;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "deleted-files",
    shows: "When all files of a log directory are deleted under load, leadership moves and the running \
            broker restores the files. No record is lost, even without another replica.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    // Use large disks: the producers keep writing while the files are restored, which is slow on a busy machine.
    let mut cluster = context.cluster(&Layout::new(3, 1).directory_bytes(1024 * MIB))?;
    context.create(&cluster, &NewTopic::on_three_nodes("orders"))?;
    context.create(&cluster, &NewTopic::new("notes", vec![vec![1]; 2]))?;
    let orders = context.load(&cluster, &Load { records_per_second: Some(300), ..Load::new("orders", 3) })?;
    let notes = context.load(&cluster, &Load { records_per_second: Some(300), ..Load::new("notes", 2) })?;
    context.progress("there are several segments", &notes, 300)?;

    context.step("delete all files of node 1", || {
        cluster.node(1)?.directories.first().context("node 1 has no directory")?.clear()
    })?;
    context.partitions("node 1 leads nothing and is out of sync", &cluster, "orders", |partition| {
        partition.is_led() && partition.leader != Some(1) && !partition.in_sync.contains(&1)
    })?;
    context.progress("the producers of the replicated topic continue", &orders, 300)?;

    context.step("restore them on the running broker", || cluster.node(1)?.restore_files())?;
    context.partitions("node 1 is in sync again", &cluster, "orders", PartitionView::is_whole)?;
    context.partitions("the other topic has a leader again", &cluster, "notes", PartitionView::is_whole)?;
    context.progress("its producer continues", &notes, 100)?;
    let orders = orders.stop();
    let notes = notes.stop();
    context.verify(&cluster, orders, Vec::new())?;
    context.verify(&cluster, notes, Vec::new())?;
    context.finish(&cluster)
}
