//! An operator deletes a full topic's records, and keeps the topic.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::Layout;
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "delete-records-frees",
    shows: "DeleteRecords frees a full directory, and the topic's producers continue by themselves.",
    tier: Tier::Long,
    play: run,
};

/// The `DeleteRecords` offset that deletes all records up to the high watermark.
const ALL: i64 = -1;

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(1, 1))?;
    context.create(&cluster, &NewTopic::new("flood", vec![vec![1]; 2]))?;
    let flood = context.load(&cluster, &Load::new("flood", 2))?;
    context.is_full("flood fills the directory", &cluster, "flood")?;
    let operator = cluster.operator();
    context.until("delete its records", || {
        (0..2).try_for_each(|partition| operator.delete_records("flood", partition, ALL))?;
        Ok(Probe::Ready(()))
    })?;
    context.has_space("flood has space again", &cluster, "flood")?;
    context.progress("its producer continues", &flood, 500)?;
    context.verify(&cluster, flood.stop(), Vec::new())?;
    context.finish(&cluster)
}
