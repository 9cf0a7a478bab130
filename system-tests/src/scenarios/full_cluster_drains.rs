//! Recovers a full cluster without data loss: consume, commit offsets, then delete the consumed records.

use anyhow::ensure;

use crate::check;
use crate::clients::operator::NewTopic;
use crate::clients::workload::{Group, Load};
use crate::cluster::{Layout, MIB};
use crate::scenario::{Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "full-cluster-drains",
    shows: "With every disk of three nodes full, the cluster's first consumer group drains a topic and commits. \
            Deleting the consumed records lets the producers resume, with no restart and nothing lost.",
    tier: Tier::Default,
    play: run,
};

fn run(context: &TestContext) -> anyhow::Result<()> {
    let layout = Layout::new(3, 1).directory_bytes(48 * MIB).property("min.insync.replicas", 2);
    let cluster = context.cluster(&layout)?;
    let operator = cluster.operator();
    context.create(&cluster, &NewTopic::on_three_nodes("orders").config("segment.bytes", 1024 * MIB))?;
    let load = Load { records_per_second: Some(600), ..Load::new("orders", 3) };
    let orders = context.fill_every_node(&cluster, &load)?;

    let group = Group::start(&cluster.bootstrap(), "billing", "orders", 2, context.clock())?;
    let committed = context.until("the group has read and committed every acknowledged record", || {
        let committed = operator.committed_offsets("billing", "orders")?;
        let consumed = committed.values().sum::<i64>();
        let acknowledged = orders.acknowledged();
        Ok(if u64::try_from(consumed)? >= acknowledged {
            Probe::Ready(committed)
        } else {
            Probe::NotYet(format!("it has committed {committed:?} of {acknowledged} records"))
        })
    })?;
    context.is_full("the disks are still full", &cluster, "orders")?;

    context.until("delete the consumed records", || {
        committed
            .iter()
            .try_for_each(|(partition, offset)| operator.delete_records("orders", *partition, *offset))?;
        Ok(Probe::Ready(()))
    })?;
    context.progress("the producer resumes", &orders, 100)?;
    let written = orders.stop();
    context.has_space("every replica has space and is in sync", &cluster, "orders")?;

    context.until("the group has read the rest", || {
        let consumed: i64 = operator.committed_offsets("billing", "orders")?.values().sum();
        Ok(Probe::holds(u64::try_from(consumed)? >= written.acknowledged(), || format!("{consumed} records")))
    })?;
    let mut history = context.verify_with_groups(&cluster, written, vec![group])?;
    context.step("the group has read every record that was deleted", || {
        ensure!(history.starts == committed, "the partitions start at {:?}", history.starts);
        history.starts.clear();
        let anomalies = check::check(&history);
        ensure!(anomalies.is_empty(), "{:?}", anomalies.first());
        Ok(())
    })?;
    context.finish(&cluster)
}
