//! Tests how a node handles one corrupt byte in the middle of its metadata log.

use super::shared::{create_without, start};
use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "damaged-metadata",
    shows: "A controller with a damaged metadata log is repaired by the other voters; a sole controller refuses to start and deletes nothing.",
    tier: Tier::Long,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    with_damage(1)?.run_and(context, |session| {
        session.step("do = 'start-refused', node = 1, contains = '__cluster_metadata-0'")?;
        session.step(&replace("niddle", "middle"))?;
        start(session, 1)
    })?;
    with_damage(3)?.run_and(context, |session| {
        start(session, 1)?;
        session.steps("wait = 'quorum-in-sync'\ndo = 'stop', node = 2")?;
        // With node 2 down, the majority must include the repaired voter.
        create_without(session, "after", 3)?;
        session.step("do = 'read-back', topic = 'orders'")
    })
}

/// A plan that writes to a topic, stops node 1, and corrupts its metadata log before the record that created that
/// topic.
fn with_damage(nodes: u8) -> anyhow::Result<Run> {
    Run::parse(&format!(
        "cluster = {{ nodes = {nodes}, directory_size = '64MiB' }}
         topic = [{{ name = 'middle', replicas = [[1]] }}, {{ name = 'orders', replicas = [[1]] }}]
         producer = [{{ topic = 'orders', rate = 500, record_size = '4KiB' }}]
         step = [
           {{ wait = 'progress', topic = 'orders' }},
           {{ do = 'stop-producer', topic = 'orders' }},
           {{ wait = 'quorum-in-sync' }},
           {{ do = 'stop', node = 1 }},
           {{ {} }},
         ]",
        replace("middle", "niddle")
    ))
}

fn replace(from: &str, to: &str) -> String {
    let script = format!("LC_ALL=C sed -i s/{from}/{to}/ $(grep -rl {from} __cluster_metadata-0)");
    format!("do = 'run-on-disk', node = 1, directory = 'metadata', command = '{script}'")
}
