//! Brings a leader's log start offset to the replicas that fetch no records.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;
use wire::ids::{BrokerId, LeaderEpoch, Offset};

use super::ReplicaManager;
use crate::replica::partition::Partition;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);
/// The `ListOffsets` timestamp that requests the log start offset.
const EARLIEST: i64 = -2;

/// The local replicas that share one leader, indexed by topic and partition. Each comes with its leader epoch.
type Followed = BTreeMap<String, BTreeMap<i32, (Arc<Partition>, LeaderEpoch)>>;

impl ReplicaManager {
    /// Retention and tiering move a log's start without its replica, and a fetch session reads no idle partition.
    pub(super) async fn announce_log_starts(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            for partition in self.partitions() {
                partition.announce_start();
            }
        }
    }

    /// Replicas in a saturated (full) directory may have stopped fetching, so without this `DeleteRecords` would free
    /// no space on them.
    pub(super) async fn follow_log_starts(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if self.has_saturated_directory() {
                let leaders = self.withdrawn_by_leader();
                join_all(leaders.iter().map(|(leader, followed)| self.follow_starts_of(*leader, followed)))
                    .await;
            }
        }
    }

    fn withdrawn_by_leader(&self) -> HashMap<BrokerId, Followed> {
        let mut leaders = HashMap::<_, Followed>::new();
        for partition in
            self.partitions().into_iter().filter(|it| it.log().is_saturated() && it.is_impaired())
        {
            let topic = partition.name().topic.to_string();
            let index = partition.name().partition;
            if let Some((leader, epoch)) = self.leader_elsewhere(&topic, partition.id().topic_id.0, index) {
                leaders
                    .entry(leader)
                    .or_default()
                    .entry(topic)
                    .or_default()
                    .insert(index, (partition, epoch));
            }
        }
        leaders
    }

    async fn follow_starts_of(&self, leader: BrokerId, followed: &Followed) {
        let response = tokio::time::timeout(TIMEOUT, self.list_starts(leader, followed)).await;
        let response = match response.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(response) => response,
            Err(error) => {
                return tracing::debug!(%leader, %error, "cannot list the leader's log start offsets");
            }
        };
        for topic in response.topics {
            for listed in topic.partitions.iter().filter(|listed| listed.error_code == 0) {
                let requested =
                    followed.get(topic.name.as_str()).and_then(|it| it.get(&listed.partition_index));
                // ListOffsets identifies topics by name, so check that the topic has not been recreated meanwhile.
                let current = self.find(&topic.name, Uuid::nil(), listed.partition_index).ok();
                if let Some((partition, _)) = requested
                    && current.is_some_and(|current| Arc::ptr_eq(&current, partition))
                    && let Err(error) = partition.adopt_start(Offset(listed.offset)).await
                {
                    tracing::debug!(partition = %partition.name(), %error, "cannot move the log start offset");
                }
            }
        }
    }

    async fn list_starts(
        &self,
        leader: BrokerId,
        followed: &Followed,
    ) -> anyhow::Result<ListOffsetsResponse> {
        let address =
            self.endpoint(leader, &self.config.fetcher.listener).context("it has no such listener")?;
        let topics = followed.iter().map(|(name, partitions)| {
            let partitions = partitions.iter().map(|(index, (_, epoch))| {
                ListOffsetsPartition::default()
                    .with_partition_index(*index)
                    .with_current_leader_epoch(epoch.0)
                    .with_timestamp(EARLIEST)
            });
            ListOffsetsTopic::default()
                .with_name(TopicName(StrBytes::from_string(name.clone())))
                .with_partitions(partitions.collect())
        });
        let request = ListOffsetsRequest::default()
            .with_replica_id(self.node_id().0.into())
            .with_topics(topics.collect());
        Ok(self.connector().connect_to(leader, address, "replica-log-start").await?.call(request).await?)
    }
}
