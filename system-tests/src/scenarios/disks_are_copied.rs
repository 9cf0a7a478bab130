//! Copies of running nodes are started from disk snapshots, alongside the originals.

use anyhow::ensure;

use super::shared::{ORDERS, controller, progress, start};
use crate::cluster::{Cluster, CopiedNode};
use crate::engine::{Run, Scenario, TestContext, Tier};
use crate::wait::Probe;

pub(super) const RUNNING_COPY: Scenario = Scenario {
    name: "running-copy",
    shows: "A process on a copy of a running node's disks is reported and stays out of the cluster, also while the \
            original restarts.",
    tier: Tier::Long,
    play: start_copy,
};

pub(super) const BACKUP_RESTORES: Scenario = Scenario {
    name: "backup-restores",
    shows: "Snapshots of all nodes start as a cluster of their own, with the records of their time, and the running \
            cluster is not affected.",
    tier: Tier::Long,
    play: restore_beside,
};

fn start_copy(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(ORDERS)?.run_and(context, |session| {
        let leader = controller(session)?;
        let copy = session
            .act(&format!("start a copy of node {leader}"), |cluster| cluster.find(leader)?.start_copy())?;
        session.until("the copy knows what it is", |_| {
            let health = copy.health()?;
            Ok(Probe::holds(health.contains("this broker stays out"), || health))
        })?;
        session.until("the cluster reports both conflicts", |cluster| {
            let health = cluster.find(leader % 3 + 1)?.health()?;
            let is_reported = |role| health.contains(&format!("two processes claim to be {role} {leader}"));
            Ok(Probe::holds(is_reported("broker") && is_reported("controller"), || health.clone()))
        })?;

        session.step(&format!("do = 'kill', node = {leader}"))?;
        progress(session, "orders", 1500)?;
        session.act("the copy has not taken its place", |cluster| {
            ensure_not_registered(cluster, &copy, leader)
        })?;
        start(session, leader)?;
        session.step("wait = 'in-sync', topic = 'orders'")?;
        session.step("wait = 'quorum-in-sync'")?;

        drop(copy);
        session.step("wait = 'healthy', node = 'all'")
    })
}

fn ensure_not_registered(cluster: &Cluster, copy: &CopiedNode, id: i32) -> anyhow::Result<()> {
    let host = cluster.operator().advertised_host(id)?;
    ensure!(host != Some(copy.ip.to_string()), "the copy is registered as broker {id}");
    Ok(())
}

fn restore_beside(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(ORDERS)?.run_and(context, |session| {
        session.step("wait = 'quorum-in-sync'")?;
        let original = session.cluster().operator();
        let before = original.partition_offsets("orders")?;

        let (copies, restored) =
            session.act("restore every node at a new address", |cluster| cluster.restore_beside())?;
        progress(session, "orders", 300)?;
        session.step("wait = 'quorum-in-sync'")?;
        // Read the quorum epoch only now, because pausing the nodes to snapshot their disks may have caused an
        // election.
        let epoch =
            context.until("the original has a leader", || Ok(Probe::Ready(original.quorum()?.epoch)))?;
        context.until("the restored cluster has the records of its time", || {
            for (id, copy) in (1..).zip(&copies) {
                if restored.advertised_host(id)? != Some(copy.ip.to_string()) {
                    return Ok(Probe::NotYet(format!("the copy of broker {id} is not registered")));
                }
            }
            let found = restored.partition_offsets("orders")?;
            let has_all = before.iter().all(|(partition, then)| {
                found.get(partition).is_some_and(|now| now.high_watermark >= then.high_watermark)
            });
            Ok(Probe::holds(has_all, || format!("{found:?} lacks some of {before:?}")))
        })?;
        context.step("delete the topic there", || Ok(restored.delete_topic("orders")?))?;

        progress(session, "orders", 300)?;
        session.act("the original cluster is unchanged", |cluster| {
            ensure!(original.quorum()?.epoch == epoch, "the quorum has had an election");
            (1..).zip(&copies).try_for_each(|(id, copy)| ensure_not_registered(cluster, copy, id))
        })?;
        session.step("wait = 'healthy', node = 'all'")
    })
}
