//! Tests that a consume-transform-produce pipeline copies each record exactly once while the coordinators run out of
//! disk space, are killed and fail over.

use std::time::Duration;

use anyhow::Context as _;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::{Fate, History, Load, Outcome, Pipeline, Read, Sent, Written, read_all};
use crate::cluster::{Cluster, Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "exactly-once",
    shows: "Workers that read, write and commit in transactions copy every committed record once, whichever coordinators fill up, die or move.",
    tier: Tier::Long,
    play: run,
};

const PARTITIONS: i32 = 3;

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).directory_bytes(512 * MIB))?;
    for topic in ["orders", "invoices"] {
        context.create(&cluster, &NewTopic::on_three_nodes(topic))?;
    }
    let load = Load { producers: 3, record_bytes: 1 << 10, ..Load::new("orders", PARTITIONS) };
    let load = Load { records_per_second: Some(200), transaction_records: Some(10), ..load };
    let orders = context.load(&cluster, &load)?;
    let pipeline = Pipeline::start(&cluster.bootstrap(), "orders", "invoices", 2)?;
    wait_for_copies(context, &pipeline)?;

    for node in 1..=3 {
        let disk = |cluster: &Cluster, fill: bool| {
            let node = cluster.nodes().iter().find(|found| found.id == node).context("no such node")?;
            let disk = node.directories.first().context("no directory")?;
            if fill { disk.fill() } else { disk.unfill() }
        };
        context.step(&format!("fill node {node}'s directory"), || disk(&cluster, true))?;
        wait_for_copies(context, &pipeline)?;
        context.step("give the space back", || disk(&cluster, false))?;
        is_whole(context, &cluster)?;
        context.step(&format!("kill node {node}"), || {
            cluster.node(node)?.kill();
            Ok(())
        })?;
        wait_for_copies(context, &pipeline)?;
        context.step(&format!("start node {node}"), || {
            cluster.node(node)?.start()?;
            cluster.wait_until_ready()
        })?;
        is_whole(context, &cluster)?;
    }

    let history = context.verify(&cluster, orders.stop(), Vec::new())?;
    let expected = invoices(&history);
    let ends = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
    context.until("every order has its invoice", || {
        let timeout = Duration::from_secs(60);
        let found = read_all(&cluster.bootstrap(), "invoices", &ends, context.clock(), timeout)?.read.len();
        let wanted = expected.sent.len();
        Ok(Probe::holds(found >= wanted, || format!("there are {found} of {wanted} invoices")))
    })?;
    drop(pipeline);
    context.verify(&cluster, expected, Vec::new())?;
    context.finish(&cluster)
}

fn wait_for_copies(context: &TestContext, pipeline: &Pipeline) -> anyhow::Result<()> {
    let goal = pipeline.copied() + 300;
    context.until("orders are copied", || {
        let copied = pipeline.copied();
        Ok(Probe::holds(copied >= goal, || format!("{copied} of {goal} orders are copied")))
    })
}

fn is_whole(context: &TestContext, cluster: &Cluster) -> anyhow::Result<()> {
    context.partitions("all replicas are in sync again", cluster, "orders", PartitionView::is_whole)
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
