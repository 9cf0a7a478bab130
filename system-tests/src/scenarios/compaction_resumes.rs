//! Compaction on a disk that is full for a while.

use crate::cluster::Layout;
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "compaction-resumes",
    shows: "Compaction pauses while the directory is full and resumes afterwards, keeping the last record \
            of every key.",
    tier: Tier::Long,
    play,
};

/// More than the directory holds.
const MORE_THAN_FITS: u64 = 5_000;

fn play(stage: &Stage) -> anyhow::Result<()> {
    let cluster = stage.cluster(&Layout::new(1, 1))?;
    let accounts = NewTopic::new("accounts", vec![vec![1]])
        .config("cleanup.policy", "compact")
        .config("min.cleanable.dirty.ratio", "0.01");
    stage.create(&cluster, &accounts)?;
    let load = Load { records_per_second: Some(1_000), compacted: true, ..Load::new("accounts", 1) };
    let accounts = stage.load(&cluster, &load)?;
    stage.progress("compaction makes room for more than fits", &accounts, MORE_THAN_FITS)?;
    let disk = cluster.disk(1, 0)?;
    stage.step("something else fills the disk", || disk.fill())?;
    stage.partitions("accounts has no leader", &cluster, "accounts", |partition| !partition.is_led())?;
    stage.step("give the space back", || disk.unfill())?;
    stage.partitions("accounts has a leader again", &cluster, "accounts", PartitionView::is_whole)?;
    stage.progress("compaction makes room again", &accounts, MORE_THAN_FITS)?;
    stage.verify(&cluster, accounts.stop(), Vec::new()).map(drop)
}
