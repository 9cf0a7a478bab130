//! One of a broker's two directories fills up.

use super::shared::directories_apart;
use crate::clients::operator::NewTopic;
use crate::clients::workload::Load;
use crate::engine::{Run, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "one-directory-fills",
    shows: "When one directory is full, the broker and its other directory continue; deleting a topic \
            brings the full one back without a restart.",
    tier: Tier::Default,
    play: run,
};

const PLAN: &str = "
    cluster = { nodes = 1, directories = 2, directory_size = '64MiB' }
    topic = [{ name = 'flood' }, { name = 'calm' }, { name = 'meanwhile', partitions = 4, create = false }]
    producer = [
      { topic = 'calm', rate = 50 },
      { topic = 'flood', rate = 'unlimited', record_size = '16KiB', check = false, autostart = false },
    ]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        let full = directories_apart(session, "flood-0", "calm-0")?;
        session.steps(
            "do = 'start-producer', topic = 'flood'
             wait = 'full', topic = 'flood'
             wait = 'progress', topic = 'calm'
             do = 'create-topic', topic = 'meanwhile'",
        )?;
        for partition in 0..4 {
            // Check that the new partition is not in the full log directory, whose index was saved earlier in `full`.
            // That index cannot be looked up now from the partition that filled it, because Apache Kafka lists no
            // replicas for a failed directory.
            let name = format!("meanwhile-{partition}");
            session.until(&format!("{name} is in the other directory"), |cluster| {
                let directory = cluster.directory_of(1, &name)?;
                Ok(Probe::holds(directory.is_some_and(|index| index != full), || {
                    format!("it is in {directory:?}")
                }))
            })?;
        }

        session.steps(
            "do = 'stop-producer', topic = 'flood'
             do = 'delete-topic', topic = 'flood', timeout = '0s'
             wait = 'used-below', node = 1, size = '24MiB', label = 'the space is back'",
        )?;

        // Create topics until a partition lands in the formerly full directory. That proves it has recovered, because
        // new partitions go only to healthy directories.
        let mut topics = 0;
        let after = session.until("new topics go to the directory that was full", |cluster| {
            let name = format!("after-{topics}");
            let partitions = (0..8).map(|index| cluster.directory_of(1, &format!("{name}-{index}")));
            let places = partitions.collect::<anyhow::Result<Vec<_>>>()?;
            if places.contains(&Some(full)) {
                return Ok(Probe::Ready(name));
            }
            if topics == 0 || places.iter().all(Option::is_some) {
                cluster
                    .operator()
                    .create_topic(&NewTopic::new(format!("after-{}", topics + 1), vec![vec![1]; 8]))?;
                topics += 1;
            }
            Ok(Probe::NotYet(format!("{name} is in {places:?}")))
        })?;
        let after = context
            .load(session.cluster(), &Load { records_per_second: Some(200), ..Load::new(after, 8) })?;
        context.progress("they take records", &after, 200)?;

        context.verify(session.cluster(), after.stop(), Vec::new()).map(drop)
    })
}
