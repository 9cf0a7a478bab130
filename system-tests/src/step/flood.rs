//! The topic that fills the disks, and what an operator does about it.

use std::time::Duration;

use anyhow::Context as _;

use crate::cluster::Cluster;
use crate::operator::{NewTopic, Operator, OperatorError};
use crate::wait::{self, Probe, TIMEOUT};
use crate::workload::Load;

const NAME: &str = "flood";
const PARTITIONS: i32 = 3;
/// The offset that stands for all that is committed.
const ALL: i64 = -1;

/// The topic for a cluster of so many nodes.
#[must_use]
pub fn flood(nodes: u8) -> NewTopic {
    let ids: Vec<_> = (1..=i32::from(nodes)).collect();
    NewTopic::new(NAME, vec![ids; 3]).config("min.insync.replicas", 1)
}

/// The load that fills it. It is not idempotent, because idempotent producers may fail when the topic is
/// recreated.
#[must_use]
pub fn flooding() -> Load {
    let load = Load { records_per_second: Some(300), ..Load::new(NAME, PARTITIONS) };
    load.client("enable.idempotence", "false")
}

/// The time for which to retry a request that the cluster may refuse, for example while the only in-sync
/// replica is down.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks until the cluster does it: brokers that are full or on their way back refuse for a while.
fn insist(
    cluster: &Cluster,
    patience: Duration,
    what: &'static str,
    ask: impl Fn(&Operator) -> Result<(), OperatorError>,
) -> anyhow::Result<()> {
    let operator = cluster.operator();
    wait::until(patience, || Ok(Probe::Ready(ask(&operator)?))).context(what)
}

pub(super) fn relieve(cluster: &Cluster) -> anyhow::Result<()> {
    let topic = flood(u8::try_from(cluster.nodes().len())?);
    insist(cluster, TIMEOUT, "deleting flood", |operator| {
        if operator.partitions(NAME)?.is_some() { operator.delete_topic(NAME) } else { Ok(()) }
    })?;
    // The name is free once the deletion has gone round.
    insist(cluster, TIMEOUT, "making flood again", |operator| operator.create_topic(&topic))
}

pub(super) fn delete_records(cluster: &Cluster) -> anyhow::Result<()> {
    insist(cluster, RETRY_TIMEOUT, "deleting the records of flood", |operator| {
        (0..PARTITIONS).try_for_each(|partition| operator.delete_records(NAME, partition, ALL))
    })
}

pub(super) fn retain(cluster: &Cluster, bytes: u64) -> anyhow::Result<()> {
    insist(cluster, RETRY_TIMEOUT, "shortening the retention of flood", |operator| {
        operator.configure_topic(NAME, &[("retention.bytes", &bytes.to_string())])
    })
}

pub(super) fn evacuate(cluster: &Cluster, node: i32) -> anyhow::Result<()> {
    let others: Vec<_> = cluster.nodes().iter().map(|node| node.id).filter(|id| *id != node).collect();
    insist(cluster, RETRY_TIMEOUT, "moving flood", |operator| {
        (0..PARTITIONS).try_for_each(|partition| operator.reassign(NAME, partition, &others))
    })
}
