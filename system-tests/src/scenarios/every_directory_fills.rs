//! Every directory of the only broker fills up.

use anyhow::ensure;

use crate::cluster::MIB;
use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "every-directory-fills",
    shows: "A broker whose directories are all full stays up, still describes them, and recovers when a \
            topic is deleted.",
    tier: Tier::Default,
    play: run,
};

const PLAN: &str = "
    cluster = { nodes = 1, directories = 2, directory_size = '48MiB' }
    topic = [{ name = 'flood', partitions = 4 }, { name = 'after', partitions = 2, create = false }]
    producer = [
      { topic = 'flood', rate = 'unlimited', record_size = '16KiB', check = false },
      { topic = 'after', record_size = '16KiB', autostart = false },
    ]
    step = [{ wait = 'full', topic = 'flood' }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        session.act("the broker reports the size of every replica", |cluster| {
            let directories = cluster.operator().log_dirs(1)?;
            let replicas =
                directories.iter().flat_map(|dir| &dir.replicas).filter(|(_, bytes)| **bytes > MIB).count();
            ensure!(replicas == 4, "it reports {replicas}: {directories:?}");
            Ok(())
        })?;

        session.steps(
            "do = 'stop-producer', topic = 'flood'
             do = 'delete-topic', topic = 'flood', timeout = '0s'
             wait = 'used-below', node = 1, size = '16MiB', label = 'the space is back'
             do = 'create-topic', topic = 'after'
             do = 'start-producer', topic = 'after'
             wait = 'progress', topic = 'after', records = 200",
        )
    })
}
