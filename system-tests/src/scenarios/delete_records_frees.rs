//! An operator deletes a full topic's records, and keeps the topic.

use crate::cluster::Layout;
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::wait::Probe;
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "delete-records-frees",
    shows: "DeleteRecords frees a full directory, and the topic's producers continue by themselves.",
    tier: Tier::Long,
    play,
};

/// The offset that stands for all that is committed.
const ALL: i64 = -1;

fn play(stage: &Stage) -> anyhow::Result<()> {
    let cluster = stage.cluster(&Layout::new(1, 1))?;
    stage.create(&cluster, &NewTopic::new("flood", vec![vec![1]; 2]))?;
    let flood = stage.load(&cluster, &Load::new("flood", 2))?;
    stage.partitions("flood fills the directory", &cluster, "flood", |partition| !partition.is_led())?;
    let operator = cluster.operator();
    stage.until("delete its records", || {
        (0..2).try_for_each(|partition| operator.delete_records("flood", partition, ALL))?;
        Ok(Probe::Ready(()))
    })?;
    stage.partitions("flood has a leader again", &cluster, "flood", PartitionView::is_whole)?;
    stage.progress("its producer continues", &flood, 500)?;
    stage.verify(&cluster, flood.stop(), Vec::new()).map(drop)
}
