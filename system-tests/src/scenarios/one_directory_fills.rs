//! One of a broker's two directories fills up.

use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "one-directory-fills",
    shows: "When one directory is full, the broker and its other directory continue; deleting a topic \
            brings the full one back without a restart.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(1, 2))?;
    context.create(&cluster, &NewTopic::new("flood", vec![vec![1]]))?;
    context.create(&cluster, &NewTopic::new("calm", vec![vec![1]]))?;
    let full = context.directories_apart(&cluster, "flood-0", "calm-0")?;

    let calm = context.load(
        &cluster,
        &Load { records_per_second: Some(50), record_bytes: 1 << 10, ..Load::new("calm", 1) },
    )?;
    let flood = context.load(&cluster, &Load::new("flood", 1))?;
    context.is_full("flood fills its directory", &cluster, "flood")?;
    context.progress("calm continues", &calm, 100)?;

    context.create(&cluster, &NewTopic::new("meanwhile", vec![vec![1]; 4]))?;
    for partition in 0..4 {
        // Check that the new partition is not in the full log directory, whose index was saved earlier in `full`.
        // That index cannot be looked up now from the partition that filled it, because Apache Kafka lists no
        // replicas for a failed directory.
        let name = format!("meanwhile-{partition}");
        context.until(&format!("{name} is in the other directory"), || {
            let directory = cluster.directory_of(1, &name)?;
            Ok(Probe::holds(directory.is_some_and(|index| index != full), || {
                format!("it is in {directory:?}")
            }))
        })?;
    }

    context.give_up(flood);
    context.step("delete flood", || Ok(cluster.operator().delete_topic("flood")?))?;
    context.space_is_back(&cluster, 24 * MIB)?;

    // Create topics until a partition lands in the formerly full directory. That proves it has recovered, because
    // new partitions go only to healthy directories.
    let operator = cluster.operator();
    let mut topics = 0;
    let after = context.until("new topics go to the directory that was full", || {
        let name = format!("after-{topics}");
        let partitions = (0..8).map(|index| cluster.directory_of(1, &format!("{name}-{index}")));
        let places = partitions.collect::<anyhow::Result<Vec<_>>>()?;
        if places.contains(&Some(full)) {
            return Ok(Probe::Ready(name));
        }
        if topics == 0 || places.iter().all(Option::is_some) {
            operator.create_topic(&NewTopic::new(format!("after-{}", topics + 1), vec![vec![1]; 8]))?;
            topics += 1;
        }
        Ok(Probe::NotYet(format!("{name} is in {places:?}")))
    })?;
    let after = context.load(&cluster, &Load { records_per_second: Some(200), ..Load::new(after, 8) })?;
    context.progress("they take records", &after, 200)?;

    context.verify(&cluster, after.stop(), Vec::new())?;
    context.verify(&cluster, calm.stop(), Vec::new())?;
    context.finish(&cluster)
}
