//! A disk does not answer any more.

use crate::cluster::Layout;
use crate::operator::{NewTopic, PartitionView};
use crate::scenario::{Scenario, Stage, Tier};
use crate::workload::Load;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "hanging-disk",
    shows: "A directory whose disk hangs blocks only its own partitions, which resume when the disk \
            responds.",
    tier: Tier::Long,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let cluster = stage.cluster(&Layout::new(1, 2))?;
    for topic in ["stuck", "calm"] {
        stage.create(&cluster, &NewTopic::new(topic, vec![vec![1]]))?;
    }
    let hanging = stage.directories_apart(&cluster, "stuck-0", "calm-0")?;
    let load = |topic| Load { records_per_second: Some(200), record_bytes: 1 << 10, ..Load::new(topic, 1) };
    let stuck = stage.load(&cluster, &load("stuck"))?;
    let calm = stage.load(&cluster, &load("calm"))?;
    stage.progress("both take records", &stuck, 200)?;

    let disk = cluster.disk(1, hanging)?;
    stage.step("its disk hangs", || disk.hang())?;
    // More than all threads that a broker has for requests.
    stage.progress("the other directory continues", &calm, 1_000)?;
    stage.step("the disk answers", || disk.mend())?;
    stage.progress("the partition that was stuck continues", &stuck, 200)?;
    stage.partitions("it is led", &cluster, "stuck", PartitionView::is_whole)?;
    stage.verify(&cluster, calm.stop(), Vec::new())?;
    stage.verify(&cluster, stuck.stop(), Vec::new()).map(drop)
}
