//! The only controller loses its metadata log.

use crate::cluster::Layout;
use crate::operator::NewTopic;
use crate::scenario::{ORDERS, Scenario, Stage, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "lost-metadata",
    shows: "A node that has lost its metadata log starts no empty cluster beside its partitions, and serves every record once the log is back.",
    tier: Tier::Default,
    play,
};

fn play(stage: &Stage) -> anyhow::Result<()> {
    let mut cluster = stage.cluster(&Layout::new(1, 1))?;
    stage.create(&cluster, &NewTopic::new(ORDERS, vec![vec![1]]))?;
    let written = stage.write(&cluster, ORDERS, 100)?;
    stage.stop(&mut cluster, 1)?;
    stage.step("move the metadata log away", || {
        cluster.node(1)?.metadata.shell("mv __cluster_metadata-0 saved")
    })?;
    stage.start_is_refused(&mut cluster, 1, "rebuild-topics")?;
    stage.step("put it back", || cluster.node(1)?.metadata.shell("mv -T saved __cluster_metadata-0"))?;
    stage.start(&mut cluster, 1)?;
    stage.verify_from_zero(&cluster, written)
}
