//! Ten thousand files are deleted under a running broker.

use anyhow::Context as _;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};

/// Enough partitions for 10,000 files, at four files per partition.
const PARTITIONS: i32 = 2500;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "many-deleted",
    shows: "A running broker restores all of 10,000 deleted files.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(1, 1).directory_bytes(1024 * MIB))?;
    let partitions = usize::try_from(PARTITIONS)?;
    context.create(&cluster, &NewTopic::new("many", vec![vec![1]; partitions]))?;
    context.partitions("all partitions have leaders", &cluster, "many", PartitionView::is_whole)?;
    let load = Load { record_bytes: 1000, records_per_second: Some(2000), ..Load::new("many", PARTITIONS) };
    // Pipeline the requests: librdkafka sends one Produce request per partition, so sending them serially would
    // take minutes.
    let load = load.client("max.in.flight.requests.per.connection", "5").client("linger.ms", "0");
    let many = context.load(&cluster, &load)?;
    context.progress("each partition has records", &many, 5000)?;
    context.step("delete all files", || {
        cluster.node(1)?.directories.first().context("node 1 has no directory")?.clear()
    })?;
    context.partitions("nothing is written any more", &cluster, "many", |partition| !partition.is_led())?;
    context.step("restore them on the running broker", || cluster.node(1)?.restore_files())?;
    context.partitions("all partitions have leaders", &cluster, "many", PartitionView::is_whole)?;
    context.progress("the producer continues", &many, 2500)?;
    context.verify(&cluster, many.stop(), Vec::new())?;
    context.finish(&cluster)
}
