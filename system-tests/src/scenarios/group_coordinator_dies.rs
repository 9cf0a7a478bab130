//! Tests a transactional consume-and-produce pipeline whose group coordinator goes down between two transactions.
//! This situation can block librdkafka indefinitely.

use std::time::Duration;

use super::shared::create_without;
use crate::clients::workload::{Load, Pipeline};
use crate::engine::{Run, Scenario, Session, TestContext, Tier};
use crate::wait::{self, Probe};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "group-coordinator-dies",
    shows: "An exactly-once worker resumes after its group coordinator has left the cluster, even where the client library blocks.",
    tier: Tier::Long,
    play: run,
};

/// How long to sleep so that the idle client refreshes its metadata and reconnects. A fixed delay is used because the
/// test cannot observe the refresh.
const CLIENT_REFRESH: Duration = Duration::from_secs(3);

const PLAN: &str = "
    cluster.directory_size = '64MiB'
    step = [{ wait = 'running', node = 'all' }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        let dying = session.until("the group has a coordinator", |cluster| {
            Ok(Probe::Ready(cluster.operator().group_coordinator("copiers-of-orders")?))
        })?;
        create_without(session, "orders", dying)?;
        create_without(session, "invoices", dying)?;
        let pipeline = Pipeline::start(&session.cluster().bootstrap(), "orders", "invoices", 1)?;

        let (mut acknowledged, mut sent) = (0, 0);
        let mut copy_more = |session: &mut Session<'_>| {
            let load =
                Load { record_bytes: 4 << 10, records_per_second: Some(500), ..Load::new("orders", 1) };
            let producers = context.load(session.cluster(), &load)?;
            context.progress("write to orders", &producers, 20)?;
            let written = producers.stop();
            acknowledged += written.acknowledged();
            sent += written.sent.len() as u64;
            session.until("the orders are copied", |_| {
                Ok(Probe::holds((acknowledged..=sent).contains(&pipeline.copied()), || {
                    format!("{} of {acknowledged} are copied", pipeline.copied())
                }))
            })
        };
        copy_more(session)?;

        // Stop the group coordinator gracefully, so that it disappears from Metadata responses before its connections
        // close. librdkafka then discards the broker while still caching it as the coordinator, which is the state in
        // which `send_offsets_to_transaction` can hang.
        session.step(&format!("do = 'stop', node = {dying}"))?;
        wait::pause(CLIENT_REFRESH);
        copy_more(session)
    })
}
