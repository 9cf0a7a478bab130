//! Brings a leader's offsets to its withdrawn replicas, which do not fetch. They need its log start offset for
//! `DeleteRecords` to free their space, and its high watermark for compaction and offloading.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use tokio::time::timeout;
use uuid::Uuid;
use wire::client::Client;
use wire::ids::{BrokerId, LeaderEpoch, TopicPartition};

use super::ReplicaManager;
use crate::replica::leader_offsets::{EpochQuery, Listed, epoch_ends, list_offsets};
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
            let name = partition.name().clone();
            if partition.log().is_saturated()
                && partition.is_impaired()
                && let Some((leader, epoch)) =
                    self.leader_elsewhere(name.topic.as_str(), partition.id().topic_id.0, name.partition)
            {
                leaders.entry(leader).or_default().insert(name, (partition, epoch));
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
        self.adopt_high_watermarks(&client, replicas).await
    }

    async fn adopt_starts(&self, leader: &Client, replicas: &Withdrawn) -> anyhow::Result<()> {
        let all: Vec<_> = replicas.iter().map(|(name, (_, epoch))| (name, *epoch)).collect();
        for (name, start) in timeout(TIMEOUT, list_offsets(leader, Listed::Start, &all)).await?? {
            if let Some((partition, _)) = replicas.get(&name)
                && self.is_hosted(partition)
                && let Err(error) = partition.adopt_start(start).await
            {
                tracing::debug!(partition = %name, %error, "cannot move the log start offset");
            }
        }
        Ok(())
    }

    /// Commits the records that a replica shares with its leader, up to the leader's high watermark. A replica's own
    /// high watermark is far behind if the broker crashed before a checkpoint.
    async fn adopt_high_watermarks(&self, leader: &Client, replicas: &Withdrawn) -> anyhow::Result<()> {
        let mut queries = Vec::new();
        for (name, (partition, current_epoch)) in replicas {
            let log = partition.log();
            if log.high_watermark() < log.end_offset()
                && let Some(epoch) = log.latest_epoch()
            {
                queries.push(EpochQuery { partition: name, current_epoch: *current_epoch, epoch });
            }
        }
        if queries.is_empty() {
            return Ok(());
        }
        let uncommitted: Vec<_> =
            queries.iter().map(|query| (query.partition, query.current_epoch)).collect();
        let committed = timeout(TIMEOUT, list_offsets(leader, Listed::HighWatermark, &uncommitted)).await??;

        // Each round asks about earlier epochs, until it reaches one that both logs have.
        while !queries.is_empty() {
            let ends = timeout(TIMEOUT, epoch_ends(leader, &queries)).await??;
            for query in std::mem::take(&mut queries) {
                let name = query.partition;
                if let Some((partition, _)) = replicas.get(name)
                    && let (Some(committed), Some(end)) = (committed.get(name), ends.get(name))
                    && self.is_hosted(partition)
                    && let Some(epoch) = partition.adopt_high_watermark(*committed, *end).await
                    && epoch < query.epoch
                {
                    queries.push(EpochQuery { epoch, ..query });
                }
            }
        }
        Ok(())
    }

    /// The requests identify topics by name, so a topic may have been created again meanwhile.
    fn is_hosted(&self, partition: &Arc<Partition>) -> bool {
        let name = partition.name();
        self.find(name.topic.as_str(), Uuid::nil(), name.partition)
            .is_ok_and(|it| Arc::ptr_eq(&it, partition))
    }
}
