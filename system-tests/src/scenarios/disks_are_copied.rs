//! Copies of running nodes are started from disk snapshots, alongside the originals.

use anyhow::ensure;

use crate::clients::operator::{NewTopic, PartitionView};
use crate::cluster::{Cluster, CopiedNode, Layout, MIB};
use crate::scenario::{ORDERS, Orders, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(crate) const RUNNING_COPY: Scenario = Scenario {
    name: "running-copy",
    shows: "A process on a copy of a running node's disks is reported and stays out of the cluster, also while the \
            original restarts.",
    tier: Tier::Long,
    play: start_copy,
};

pub(crate) const BACKUP_RESTORES: Scenario = Scenario {
    name: "backup-restores",
    shows: "Snapshots of all nodes start as a cluster of their own, with the records of their time, and the running \
            cluster is not affected.",
    tier: Tier::Long,
    play: restore_beside,
};

fn start_copy(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(3, 1).directory_bytes(256 * MIB))?;
    let orders = Orders::start(context, &cluster, &NewTopic::on_three_nodes(ORDERS), &Orders::light_load())?;
    let leader = context.quorum_in_sync(&cluster)?;

    let copy =
        context.step(&format!("start a copy of node {leader}"), || cluster.find(leader)?.start_copy())?;
    context.until("the copy knows what it is", || {
        let health = copy.health()?;
        Ok(Probe::holds(health.contains("this broker stays out"), || health))
    })?;
    context.until("the cluster reports both conflicts", || {
        let health = cluster.find(leader % 3 + 1)?.health()?;
        let is_reported = |role| health.contains(&format!("two processes claim to be {role} {leader}"));
        Ok(Probe::holds(is_reported("broker") && is_reported("controller"), || health.clone()))
    })?;

    context.kill(&mut cluster, leader)?;
    orders.go_on(context, 1500)?;
    context.step("the copy has not taken its place", || ensure_not_registered(&cluster, &copy, leader))?;
    context.start(&mut cluster, leader)?;
    context.partitions("every replica is in sync", &cluster, ORDERS, PartitionView::is_whole)?;
    context.quorum_in_sync(&cluster)?;

    drop(copy);
    context.until_healthy(&cluster)?;
    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}

fn ensure_not_registered(cluster: &Cluster, copy: &CopiedNode, id: i32) -> anyhow::Result<()> {
    let host = cluster.operator().advertised_host(id)?;
    ensure!(host != Some(copy.ip.to_string()), "the copy is registered as broker {id}");
    Ok(())
}

fn restore_beside(context: &TestContext) -> anyhow::Result<()> {
    let cluster = context.cluster(&Layout::new(3, 1).directory_bytes(256 * MIB))?;
    let orders = Orders::start(context, &cluster, &NewTopic::on_three_nodes(ORDERS), &Orders::light_load())?;
    context.quorum_in_sync(&cluster)?;
    let original = cluster.operator();
    let before = original.partition_offsets(ORDERS)?;

    let (copies, restored) =
        context.step("restore every node at a new address", || cluster.restore_beside())?;
    orders.go_on(context, 300)?;
    context.quorum_in_sync(&cluster)?;
    // Read the quorum epoch only now, because pausing the nodes to snapshot their disks may have caused an
    // election.
    let epoch = context.until("the original has a leader", || Ok(Probe::Ready(original.quorum()?.epoch)))?;
    context.until("the restored cluster has the records of its time", || {
        for (id, copy) in (1..).zip(&copies) {
            if restored.advertised_host(id)? != Some(copy.ip.to_string()) {
                return Ok(Probe::NotYet(format!("the copy of broker {id} is not registered")));
            }
        }
        let found = restored.partition_offsets(ORDERS)?;
        let has_all = before.iter().all(|(partition, then)| {
            found.get(partition).is_some_and(|now| now.high_watermark >= then.high_watermark)
        });
        Ok(Probe::holds(has_all, || format!("{found:?} lacks some of {before:?}")))
    })?;
    context.step("delete the topic there", || Ok(restored.delete_topic(ORDERS)?))?;

    orders.go_on(context, 300)?;
    context.step("the original cluster is unchanged", || {
        ensure!(original.quorum()?.epoch == epoch, "the quorum has had an election");
        (1..).zip(&copies).try_for_each(|(id, copy)| ensure_not_registered(&cluster, copy, id))
    })?;
    context.until_healthy(&cluster)?;
    orders.verify(context, &cluster)?;
    context.finish(&cluster)
}
