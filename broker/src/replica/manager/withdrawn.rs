//! Brings a leader's offsets to its withdrawn replicas, which do not fetch. They need its log start offset for
//! `DeleteRecords` to free their space, its epochs to truncate diverged records, and its high watermark for compaction
//! and offloading.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use tokio::time::timeout;
use wire::client::Client;
use wire::ids::{BrokerId, LeaderEpoch, TopicPartition};

use super::ReplicaManager;
use crate::replica::leader_offsets::{Comparison, EpochQuery, Listed, epoch_ends, list_offsets};
use crate::replica::partition::Partition;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The withdrawn replicas of one leader, each with its current leader epoch.
type Withdrawn = BTreeMap<TopicPartition, (Arc<Partition>, LeaderEpoch)>;

impl ReplicaManager {
    pub(super) async fn update_withdrawn_replicas(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if !self.has_saturated_directory() {
                continue;
            }
            let leaders = self.withdrawn_by_leader();
            let updates = leaders.iter().map(async |(leader, replicas)| {
                if let Err(error) = self.update_from(*leader, replicas).await {
                    tracing::debug!(%leader, %error, "cannot get the leader's offsets for withdrawn replicas");
                }
            });
            join_all(updates).await;
        }
    }

    fn withdrawn_by_leader(&self) -> BTreeMap<BrokerId, Withdrawn> {
        let mut leaders = BTreeMap::<BrokerId, Withdrawn>::new();
        for partition in self.partitions() {
            if partition.log().is_saturated()
                && partition.is_impaired()
                && let Some((leader, epoch)) = self.leader_of(&partition)
            {
                leaders.entry(leader).or_default().insert(partition.name().clone(), (partition, epoch));
            }
        }
        leaders
    }

    async fn update_from(&self, leader: BrokerId, replicas: &Withdrawn) -> anyhow::Result<()> {
        let address =
            self.endpoint(leader, &self.config.fetcher.listener).context("it has no such listener")?;
        let client =
            timeout(TIMEOUT, self.connector().connect_to(leader, address, "replica-log-start")).await??;
        self.adopt_starts(&client, replicas).await?;
        self.compare_logs(leader, &client, replicas).await
    }

    async fn adopt_starts(&self, leader: &Client, replicas: &Withdrawn) -> anyhow::Result<()> {
        let all: Vec<_> = replicas.iter().map(|(name, (_, epoch))| (name, *epoch)).collect();
        for (name, start) in timeout(TIMEOUT, list_offsets(leader, Listed::Start, &all)).await?? {
            // ListOffsets identifies topics by name, so check that the topic has not been recreated meanwhile.
            if let Some((partition, _)) = replicas.get(&name)
                && self.leader_of(partition).is_some()
                && let Err(error) = partition.adopt_start(start).await
            {
                tracing::debug!(partition = %name, %error, "cannot move the log start offset");
            }
        }
        Ok(())
    }

    /// A former leader may hold many records that its successor lacks, and a replica's high watermark is far behind
    /// if the broker crashed before a checkpoint. After a truncation, the next round compares an earlier epoch.
    async fn compare_logs(
        &self,
        leader: BrokerId,
        client: &Client,
        replicas: &Withdrawn,
    ) -> anyhow::Result<()> {
        let mut queries = Vec::new();
        let mut positions = Vec::new();
        let mut uncommitted = Vec::new();
        for (name, (partition, current_epoch)) in replicas {
            let Some(position) = partition.position() else { continue };
            queries.push(EpochQuery {
                partition: name,
                current_epoch: *current_epoch,
                epoch: position.epoch,
            });
            positions.push((partition, *current_epoch, position));
            if partition.log().high_watermark() < position.offset {
                uncommitted.push((name, *current_epoch));
            }
        }
        let ends = timeout(TIMEOUT, epoch_ends(client, &queries)).await??;
        let committed = timeout(TIMEOUT, list_offsets(client, Listed::HighWatermark, &uncommitted)).await??;

        for (partition, current_epoch, position) in positions {
            let name = partition.name();
            let Some(&leader_end) = ends.get(name) else { continue };
            // A leader has no end for an epoch beyond its own, as after a restore of the metadata.
            if leader_end.epoch == LeaderEpoch::NONE {
                continue;
            }
            let comparison =
                Comparison { leader, position, leader_end, committed: committed.get(name).copied() };
            let is_leader_current = || self.leader_of(partition) == Some((leader, current_epoch));
            if let Err(error) = partition.adopt_comparison(comparison, is_leader_current).await {
                tracing::debug!(partition = %name, %error, "cannot truncate a withdrawn replica");
            }
        }
        Ok(())
    }

    /// The other broker that leads the partition, and its epoch. `None` also if the topic was deleted.
    fn leader_of(&self, partition: &Partition) -> Option<(BrokerId, LeaderEpoch)> {
        let name = partition.name();
        self.leader_elsewhere(name.topic.as_str(), partition.id().topic_id.0, name.partition)
    }
}
