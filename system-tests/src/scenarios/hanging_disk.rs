//! A disk hangs.

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::Load;
use crate::cluster::Layout;
use crate::scenario::{Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "hanging-disk",
    shows: "A directory whose disk hangs blocks only its own partitions, which resume when the disk \
            responds.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(1, 2))?;
    for topic in ["stuck", "calm"] {
        context.create(&cluster, &NewTopic::new(topic, vec![vec![1]]))?;
    }
    let hanging = context.directories_apart(&cluster, "stuck-0", "calm-0")?;
    let load = |topic| Load { records_per_second: Some(200), record_bytes: 1 << 10, ..Load::new(topic, 1) };
    let stuck = context.load(&cluster, &load("stuck"))?;
    let calm = context.load(&cluster, &load("calm"))?;
    context.progress("both take records", &stuck, 200)?;

    let disk = cluster.disk(1, hanging)?;
    context.step("its disk hangs", || disk.hang())?;
    // Wait for many records, to show that requests for the hung disk do not gradually block all of the broker's
    // request threads.
    context.progress("the other directory continues", &calm, 1_000)?;
    context.step("the disk responds", || disk.repair())?;
    context.progress("the partition that was stuck continues", &stuck, 200)?;
    context.partitions("it is led", &cluster, "stuck", PartitionView::is_whole)?;
    context.verify(&cluster, calm.stop(), Vec::new())?;
    context.verify(&cluster, stuck.stop(), Vec::new())?;
    context.finish(&cluster)
}
