//! Recovers a full cluster without data loss: consume, commit offsets, then delete the consumed records.

use std::sync::atomic::Ordering;

use anyhow::{bail, ensure};

use super::shared::{check_all_read, fill_every_node, progress};
use crate::clients::operator::PartitionView;
use crate::engine::{Run, Scenario, Session, TestContext, Tier};
use crate::wait::{Probe, is_interrupted};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "full-cluster-drains",
    shows: "With every disk of three nodes full, the cluster's first consumer group drains a topic and commits. \
            Deleting the consumed records lets the producers resume, with no restart and nothing lost.",
    tier: Tier::Default,
    play: run,
};

const PLAN: &str = "
    cluster.directory_size = '48MiB'
    broker.min.insync.replicas = 2
    topic = [{ name = 'orders', config = { min.insync.replicas = 2, segment.bytes = 1_073_741_824 } }]
    producer = [{ topic = 'orders', rate = 600, record_size = '16KiB', autostart = false }]
    consumer = [{ group = 'billing', topic = 'orders', members = 2, autostart = false }]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        let operator = session.cluster().operator();
        fill_every_node(session, "orders")?;
        session.step("do = 'start-consumer', group = 'billing'")?;
        let counter = session.producers("orders")?.counter();
        let committed = session.until("the group has read and committed every acknowledged record", |_| {
            let committed = operator.committed_offsets("billing", "orders")?;
            let consumed = committed.values().sum::<i64>();
            let acknowledged = counter.load(Ordering::Relaxed);
            Ok(if u64::try_from(consumed)? >= acknowledged {
                Probe::Ready(committed)
            } else {
                Probe::NotYet(format!("it has committed {committed:?} of {acknowledged} records"))
            })
        });
        let committed = match committed {
            Err(error) if !is_interrupted() => bail!("{error:#}\n{}", describe_group(session)),
            result => result?,
        };
        session.step("wait = 'full', topic = 'orders'")?;

        session.until("delete the consumed records", |_| {
            committed
                .iter()
                .try_for_each(|(partition, offset)| operator.delete_records("orders", *partition, *offset))?;
            Ok(Probe::Ready(()))
        })?;
        progress(session, "orders", 100)?;
        let acknowledged = session.written("orders")?.acknowledged();
        session.step("wait = 'has-space', topic = 'orders'")?;

        session.until("the group has read the rest", |_| {
            let consumed: i64 = operator.committed_offsets("billing", "orders")?.values().sum();
            Ok(Probe::holds(u64::try_from(consumed)? >= acknowledged, || format!("{consumed} records")))
        })?;
        let history = session.verify("orders")?;
        context.step("the group has read every record that was deleted", || {
            ensure!(history.starts == committed, "the partitions start at {:?}", history.starts);
            check_all_read(history)
        })
    })
}

/// Shows whether the group is stuck in reading or in committing, and the partitions that it needs for each.
fn describe_group(session: &Session<'_>) -> String {
    let mut lines = vec![format!("it has read {} records", session.records_read("billing"))];
    for topic in ["orders", "__consumer_offsets"] {
        let state = |it: &PartitionView| format!("{} {:?}", it.leader.unwrap_or(-1), it.in_sync);
        lines.push(match session.cluster().operator().partitions(topic) {
            Ok(partitions) => {
                let states = Vec::from_iter(partitions.iter().flatten().map(state));
                format!("the leaders and ISRs of {topic}: {}", states.join(", "))
            }
            Err(error) => format!("{topic}: {error}"),
        });
    }
    lines.join("\n")
}
