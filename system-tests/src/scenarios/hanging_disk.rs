//! A disk hangs.

use super::shared::directories_apart;
use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "hanging-disk",
    shows: "A directory whose disk hangs blocks only its own partitions, which resume when the disk \
            responds.",
    tier: Tier::Long,
    play: run,
};

const PLAN: &str = "
    cluster = { nodes = 1, directories = 2, directory_size = '64MiB' }
    topic = [{ name = 'stuck' }, { name = 'calm' }]
    producer = [{ topic = 'stuck' }, { topic = 'calm' }]
    step = [{ wait = 'progress', topic = 'stuck', records = 200 }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        let hanging = directories_apart(session, "stuck-0", "calm-0")?;
        // Wait for many records, to show that requests for the hung disk do not gradually block all of the broker's
        // request threads.
        session.steps(&format!(
            "do = 'hang', node = 1, directory = {hanging}
             wait = 'progress', topic = 'calm', records = 1000
             do = 'repair', node = 1
             wait = 'progress', topic = 'stuck', records = 200
             wait = 'in-sync', topic = 'stuck'
             expect = 'running', node = 1"
        ))
    })
}
