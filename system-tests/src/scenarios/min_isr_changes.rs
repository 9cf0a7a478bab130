//! `min.insync.replicas` changes while replicas are down.

use anyhow::ensure;
use kafka_protocol::error::ResponseError;

use super::shared::start;
use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "min-isr-changes",
    shows: "Changing min.insync.replicas neither makes a stale replica electable nor leaves a partition without a leader.",
    tier: Tier::Long,
    play: run,
};

const PLAN: &str = "
    cluster = { directory_size = '64MiB', separate_controller = true }
    broker = { min.insync.replicas = 2, controlled.shutdown.wait.ms = 0 }
    topic = [{ name = 'orders', replicas = [[2, 3]] }]
    producer = [{ topic = 'orders', rate = 500, record_size = '4KiB', autostart = false }]
    step = [{ do = 'stop', node = 3 }, { wait = 'partitions', topic = 'orders', isr = [2] }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        session.act("a value for one broker is refused", |cluster| {
            let result = cluster.operator().configure_brokers(Some(2), &[("min.insync.replicas", "1")]);
            let code = result.err().and_then(|error| error.code());
            ensure!(code == Some(ResponseError::InvalidConfig), "the error code is {code:?}");
            Ok(())
        })?;

        session.steps(
            "do = 'configure-brokers', config.min.insync.replicas = 1
             do = 'start-producer', topic = 'orders'
             wait = 'progress', topic = 'orders'
             do = 'stop-producer', topic = 'orders'
             do = 'stop', node = 2
             wait = 'no-leader', topic = 'orders'
             do = 'configure-brokers', config.min.insync.replicas = 2",
        )?;

        // Restart the out-of-date replica, node 3, first. If it were wrongly elected leader, the final check would find
        // records missing.
        start(session, 3)?;
        start(session, 2)?;
        session.step("wait = 'in-sync', topic = 'orders'")
    })
}
