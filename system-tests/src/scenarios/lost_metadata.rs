//! The only controller loses its metadata log.

use crate::clients::operator::NewTopic;
use crate::cluster::Layout;
use crate::scenario::{ORDERS, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "lost-metadata",
    shows: "A node that has lost its metadata log starts no empty cluster beside its partitions, and serves every record once the log is back.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(1, 1))?;
    context.create(&cluster, &NewTopic::new(ORDERS, vec![vec![1]]))?;
    let written = context.write(&cluster, ORDERS, 100)?;
    context.stop(&mut cluster, 1)?;
    context.step("move the metadata log away", || {
        cluster.node(1)?.metadata.shell("mv __cluster_metadata-0 saved")
    })?;
    context.start_is_refused(&mut cluster, 1, "rebuild-topics")?;
    context.step("put it back", || cluster.node(1)?.metadata.shell("mv -T saved __cluster_metadata-0"))?;
    context.start(&mut cluster, 1)?;
    context.verify_from_zero(&cluster, written)?;
    context.finish(&cluster)
}
