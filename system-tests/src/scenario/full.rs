//! Scenario steps for clusters whose log directories are saturated (out of space).

use anyhow::Context as _;

use super::TestContext;
use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::{Load, Producers};
use crate::cluster::{Cluster, Disk, Node};
use crate::wait::Probe;

/// A topic with one replica on each node, used to fill the remaining free space.
pub(crate) const PADDING: &str = "padding";

impl TestContext {
    /// Waits until no replica of `topic` accepts records from producers.
    pub(crate) fn is_full(&self, condition: &str, cluster: &Cluster, topic: &str) -> anyhow::Result<()> {
        // Also count a leaderless partition as full, because that is how a full disk shows on Apache Kafka, which
        // reports no directory states.
        self.partitions(condition, cluster, topic, |partition| {
            let is_saturated = |node: &i32| is_saturated(cluster, *node, topic, partition);
            !partition.is_led() || partition.replicas.iter().all(is_saturated)
        })
    }

    /// Waits until every replica of `topic` is in sync, in a directory with space.
    pub(crate) fn has_space(&self, condition: &str, cluster: &Cluster, topic: &str) -> anyhow::Result<()> {
        self.partitions(condition, cluster, topic, |partition| {
            let is_saturated = |node: &i32| is_saturated(cluster, *node, topic, partition);
            partition.is_whole() && !partition.replicas.iter().any(is_saturated)
        })
    }

    /// Runs the producer workload `load` until the log directory of every running node is full, then fills the
    /// controllers' metadata disks. Each node must have one log directory. Returns the producers, which keep
    /// retrying.
    pub(crate) fn fill_every_node(&self, cluster: &Cluster, load: &Load) -> anyhow::Result<Producers> {
        let nodes: Vec<_> = cluster.nodes().iter().filter(|node| node.is_running()).collect();
        self.create(cluster, &NewTopic::new(PADDING, nodes.iter().map(|node| vec![node.id]).collect()))?;
        let saturated = |condition: &str, wanted: usize| {
            self.until(condition, || {
                let states: Vec<_> =
                    nodes.iter().flat_map(|node| Cluster::states_at(node.address.ip())).collect();
                let count = states.iter().filter(|(_, state)| state == "saturated").count();
                Ok(cluster
                    .death()
                    .map_or_else(|| Probe::holds(count >= wanted, || format!("{states:?}")), Probe::Hopeless))
            })
        };
        let producers = self.load(cluster, load)?;
        // Expect all nodes but one to fill up, because with `min.insync.replicas=2` writes stop before the last is
        // full.
        saturated(&format!("{} fills the disks", load.topic), nodes.len().saturating_sub(1).max(1))?;
        let padding = Load::new(PADDING, i32::try_from(nodes.len())?);
        // Use a short delivery timeout. Otherwise records for the nodes that are already full would pile up in the
        // producer's buffer, and block the writes that must fill the last node.
        let padding = padding.client("enable.idempotence", "false").client("message.timeout.ms", "1000");
        let padding = self.load(cluster, &padding)?;
        saturated("every log directory is saturated", nodes.len())?;
        self.give_up(padding);
        self.step("the controllers' disks are full too", || {
            nodes.iter().try_for_each(|node| node.metadata.resize(node.metadata.usage()?.used_bytes))
        })?;
        Ok(producers)
    }

    /// Simulates a power loss: kills a node, discards its unsynced writes, and restarts it.
    pub(crate) fn power_cycle(&self, cluster: &mut Cluster, node: i32) -> anyhow::Result<()> {
        self.step(&format!("node {node} loses its power and starts again"), || {
            cluster.node(node)?.kill();
            cluster.node(node)?.disks().try_for_each(Disk::lose_power)?;
            cluster.revive()
        })
    }

    /// Kills every node, and starts them again.
    pub(crate) fn kill_all(&self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.step("kill every node and start it", || {
            cluster.nodes_mut().iter_mut().for_each(Node::kill);
            cluster.revive()
        })
    }

    /// Waits until every partition of `topic` has a leader and, if it is replicated, at least two in-sync replicas,
    /// so that it can survive a power loss on one node. Returns the leader of partition 0.
    pub(crate) fn replicated_leader(&self, cluster: &Cluster, topic: &str) -> anyhow::Result<i32> {
        self.partitions(&format!("{topic} has min.insync.replicas"), cluster, topic, |partition| {
            partition.is_led() && partition.in_sync.len() >= partition.replicas.len().min(2)
        })?;
        self.until(&format!("find the leader of {topic}-0"), || {
            let partitions = cluster.operator().partitions(topic)?.unwrap_or_default();
            Ok(Probe::Ready(partitions.first().and_then(|first| first.leader).context("it has none")?))
        })
    }
}

/// Whether the replica of `partition` on `node` is in a saturated (full) log directory, or has no log and only such
/// directories to create it in. A power loss takes a log that never had a record. False if the node does not respond.
fn is_saturated(cluster: &Cluster, node: i32, topic: &str, partition: &PartitionView) -> bool {
    let Ok(holder) = cluster.directory_of(node, &format!("{topic}-{}", partition.partition)) else {
        return false;
    };
    let Some(node) = cluster.nodes().iter().find(|found| found.id == node) else { return false };
    let states = Cluster::states_at(node.address.ip());
    let mut candidates =
        node.directories.iter().enumerate().filter(|(index, _)| holder.is_none_or(|holder| holder == *index));
    candidates.all(|(_, disk)| states.iter().any(|(path, state)| path == disk.path() && state == "saturated"))
}
