//! Evaluates conditions on the metadata of partitions.

use anyhow::bail;

use super::Session;
use crate::clients::operator::{Operator, PartitionView};
use crate::cluster::Cluster;
use crate::wait::Probe;

/// The maximum number of partitions listed in a failure message.
const PARTITIONS_NAMED: usize = 5;

impl Session<'_> {
    /// Whether the partition has a running leader. Metadata alone is not enough, because it lists a dead leader
    /// until that broker's session expires.
    pub(super) fn is_led(&self, partition: &PartitionView) -> bool {
        partition.is_led() && partition.leader.is_some_and(|id| self.is_available(id))
    }

    fn is_available(&self, id: i32) -> bool {
        let cluster = &self.injector.cluster;
        cluster.find(id).is_ok_and(|node| node.is_running() && !node.is_paused())
            && !cluster.isolated().contains(&id)
    }

    /// Checks the partitions on every available broker, since a broker that was down or isolated may report stale
    /// metadata.
    pub(super) fn partitions(
        &self,
        topic: Option<&str>,
        wanted: impl Fn(&PartitionView) -> bool,
    ) -> anyhow::Result<Probe<()>> {
        let mut brokers =
            self.injector.cluster.nodes().iter().filter(|node| self.is_available(node.id)).peekable();
        if brokers.peek().is_none() {
            bail!("no broker is available");
        }
        for broker in brokers {
            let mut partitions = Operator::new(vec![(broker.id, broker.address)]).all_partitions()?;
            partitions.retain(|(name, _)| topic.is_none_or(|topic| topic == name));
            if let Some(topic) = topic
                && partitions.is_empty()
            {
                return Ok(Probe::NotYet(format!("node {} knows no topic {topic}", broker.id)));
            }
            let unwanted =
                partitions.iter().filter(|(_, partition)| !wanted(partition)).take(PARTITIONS_NAMED);
            let unwanted: Vec<_> = unwanted
                .map(|(topic, partition)| {
                    format!("{topic}-{} with {}", partition.partition, partition.state())
                })
                .collect();
            if !unwanted.is_empty() {
                return Ok(Probe::NotYet(format!("node {} reports {}", broker.id, unwanted.join("; "))));
            }
        }
        Ok(Probe::Ready(()))
    }

    pub(super) fn is_in_sync(&self, partition: &PartitionView) -> bool {
        partition.is_whole() && partition.replicas.iter().all(|id| self.is_available(*id))
    }

    /// Whether the replica on node `id` is in a saturated log directory, or has no log and only such directories to
    /// create it in. A power loss takes a log that never had a record. False if the node does not respond.
    pub(super) fn is_saturated(&self, id: i32, topic: &str, partition: &PartitionView) -> bool {
        let holder = self.cluster().directory_of(id, &format!("{topic}-{}", partition.partition));
        let (Ok(holder), Ok(node)) = (holder, self.cluster().find(id)) else { return false };
        let states = Cluster::states_at(node.address.ip());
        let mut candidates = node
            .directories
            .iter()
            .enumerate()
            .filter(|(index, _)| holder.is_none_or(|holder| holder == *index));
        candidates
            .all(|(_, disk)| states.iter().any(|(path, state)| path == disk.path() && state == "saturated"))
    }
}
