//! A broker is killed at each stage of filling its disk and recovering.

use super::shared::{progress, start_after};
use crate::engine::{Run, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "killed-at-every-stage",
    shows: "A broker loses nothing when it is killed while its disk fills, while it is full, during \
            start-up, while space is reclaimed, or as it comes back online.",
    tier: Tier::Long,
    play: run,
};

const PLAN: &str = "
    cluster = { nodes = 1, directory_size = '64MiB' }
    topic = [{ name = 'orders', partitions = 2 }, { name = 'flood', partitions = 2 }]
    producer = [
      { topic = 'orders', rate = 100, record_size = '16KiB' },
      { topic = 'flood', rate = 1000, record_size = '16KiB', check = false },
    ]
    step = [{ wait = 'progress', topic = 'flood', records = 500 }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        start_after(session, "kill", 1)?;
        session.step("wait = 'full', topic = 'flood'")?;
        start_after(session, "kill", 1)?;

        session.step("do = 'kill', node = 1")?;
        let logged = session.cluster().find(1)?.log().len();
        session.step("do = 'start', node = 1")?;
        session.until("it logs its first line", |cluster| {
            Ok(Probe::holds(cluster.find(1)?.log().len() > logged, || "it has logged nothing".into()))
        })?;
        start_after(session, "kill", 1)?;

        session.step("do = 'stop-producer', topic = 'flood'")?;
        session.step("do = 'delete-topic', topic = 'flood', timeout = '0s'")?;
        start_after(session, "kill", 1)?;
        session.step("wait = 'used-below', node = 1, size = '48MiB', label = 'the space is back'")?;
        session.step("wait = 'has-space', topic = 'orders'")?;

        start_after(session, "kill", 1)?;
        session.step("wait = 'has-space', topic = 'orders'")?;
        progress(session, "orders", 100)
    })
}
