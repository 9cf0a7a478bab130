//! Tests that a consume-transform-produce pipeline copies each record exactly once while the coordinators run out of
//! disk space, are killed and fail over.

use std::time::Duration;

use super::shared::start;
use crate::clients::workload::{Fate, History, Load, Outcome, Pipeline, Read, Sent, Written, read_all};
use crate::engine::{Run, Scenario, Session, TestContext, Tier};
use crate::wait::Probe;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "exactly-once",
    shows: "Workers that read, write and commit in transactions copy every committed record once, whichever coordinators fill up, die or move.",
    tier: Tier::Long,
    play: run,
};

const PARTITIONS: i32 = 3;

const PLAN: &str = "
    cluster.directory_size = '512MiB'
    topic = [
      { name = 'orders', config.min.insync.replicas = 2 },
      { name = 'invoices', config.min.insync.replicas = 2 },
    ]
    producer = [{ topic = 'orders', count = 3, transaction_records = 10 }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        let pipeline = Pipeline::start(&session.cluster().bootstrap(), "orders", "invoices", 2)?;
        wait_for_copies(session, &pipeline)?;
        for node in 1..=3 {
            session.step(&format!("do = 'fill', node = {node}"))?;
            wait_for_copies(session, &pipeline)?;
            session.step(&format!("do = 'free', node = {node}"))?;
            session.step("wait = 'in-sync', topic = 'orders'")?;
            session.step(&format!("do = 'kill', node = {node}"))?;
            wait_for_copies(session, &pipeline)?;
            start(session, node)?;
            session.step("wait = 'in-sync', topic = 'orders'")?;
        }

        let expected = invoices(&session.verify("orders")?);
        let ends = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
        session.until("every order has its invoice", |cluster| {
            let timeout = Duration::from_secs(60);
            let found =
                read_all(&cluster.bootstrap(), "invoices", &ends, context.clock(), timeout)?.read.len();
            let wanted = expected.sent.len();
            Ok(Probe::holds(found >= wanted, || format!("there are {found} of {wanted} invoices")))
        })?;
        drop(pipeline);
        context.verify(session.cluster(), expected, Vec::new()).map(drop)
    })
}

fn wait_for_copies(session: &mut Session<'_>, pipeline: &Pipeline) -> anyhow::Result<()> {
    let goal = pipeline.copied() + 300;
    session.until("orders are copied", |_| {
        let copied = pipeline.copied();
        Ok(Probe::holds(copied >= goal, || format!("{copied} of {goal} orders are copied")))
    })
}

/// Builds the expected output of the exactly-once pipeline: one record for each record that was read from the input
/// topic.
fn invoices(orders: &History) -> Written {
    let copy = |read: &Read| {
        let outcome = Outcome::Acknowledged { offset: None };
        // The pipeline does not record when it sent each output record. Substitute the time at which the test read
        // the matching input record.
        let sent_at = read.read_at;
        let done_at = read.read_at;
        Some(Sent { stamp: read.stamp?, partition: read.partition, outcome, sent_at, done_at })
    };
    let sent: Vec<_> = orders.read.iter().filter_map(copy).collect();
    let committed = sent.iter().filter_map(|sent| {
        let producer = sent.stamp.id.producer;
        Some(((producer, sent.stamp.transaction?), Fate::Committed))
    });
    Written { load: Load::new("invoices", PARTITIONS), transactions: committed.collect(), sent }
}
