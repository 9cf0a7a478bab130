//! The sources from which a repair reads: the partition's other replicas, and remote storage.
//!
//! Other replicas are read with a Fetch that carries Kafka's debugging replica id, because followers serve such a
//! fetch as well as leaders.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use storage::{ProducerSnapshot, Sources, Supply};
use tiered::RemoteLog;
use wire::client::Client;
use wire::ids::{BrokerId, Offset, TopicIdPartition};

use crate::network::Connector;

/// Kafka's debugging replica id. Both leaders and followers serve a fetch with this id, up to their log end offset.
pub(crate) const DEBUGGING_REPLICA: i32 = -2;
/// The first Fetch version that identifies topics by id.
const VERSION: i16 = 13;
const TIMEOUT: Duration = Duration::from_secs(10);

/// The sources of intact records for one repair attempt: first the other replicas, then remote storage.
pub(super) struct Copies {
    pub(super) partition: TopicIdPartition,
    pub(super) connector: Connector,
    pub(super) replicas: Vec<OtherReplica>,
    pub(super) remote: Option<Arc<RemoteLog>>,
    pub(super) is_remote_listed: bool,
}

pub(super) struct OtherReplica {
    broker: BrokerId,
    /// The broker's host and port, or `None` if it is not registered.
    address: Option<(String, u16)>,
    client: Option<Client>,
}

impl Sources for Copies {
    fn count(&self) -> usize {
        self.replicas.len() + usize::from(self.remote.is_some())
    }

    async fn fetch(&mut self, source: usize, from: Offset, max_bytes: usize) -> Supply {
        let Some(replica) = self.replicas.get_mut(source) else {
            return match self.listed_remote().await {
                Some(remote) => remote.supply(from, max_bytes).await,
                None => Supply::Unreachable,
            };
        };
        let fetch = replica.fetch(&self.connector, &self.partition, from, max_bytes);
        let result = tokio::time::timeout(TIMEOUT, fetch).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        result.unwrap_or_else(|error| {
            let partition = &self.partition.topic_partition;
            tracing::debug!(%partition, broker = %replica.broker, %error, "cannot fetch records for a repair");
            Supply::Unreachable
        })
    }

    async fn producers_at(&mut self, offset: Offset) -> Option<ProducerSnapshot> {
        self.listed_remote().await?.producers_at(offset).await
    }
}

impl Copies {
    async fn listed_remote(&mut self) -> Option<&RemoteLog> {
        let remote = self.remote.as_deref()?;
        // List the remote segments, unless this repair attempt has already done so. The error is not logged here,
        // because the remote store reports its own failures.
        self.is_remote_listed = self.is_remote_listed || remote.refresh().await.is_ok();
        self.is_remote_listed.then_some(remote)
    }
}

impl OtherReplica {
    pub(super) const fn new(broker: BrokerId, address: Option<(String, u16)>) -> Self {
        Self { broker, address, client: None }
    }

    async fn fetch(
        &mut self,
        connector: &Connector,
        id: &TopicIdPartition,
        from: Offset,
        max_bytes: usize,
    ) -> anyhow::Result<Supply> {
        let address = self.address.clone().context("the broker is not registered")?;
        let client = match &self.client {
            Some(client) => client,
            None => self.client.insert(connector.connect_to(self.broker, address, "replica-repair").await?),
        };
        let partition = FetchPartition::default()
            .with_partition(id.topic_partition.partition)
            .with_fetch_offset(from.0)
            .with_partition_max_bytes(max_bytes.try_into()?);
        let topic = FetchTopic::default().with_topic_id(id.topic_id.0).with_partitions(vec![partition]);
        let request =
            FetchRequest::default().with_replica_id(DEBUGGING_REPLICA.into()).with_topics(vec![topic]);
        let mut response = client.call_at(request, VERSION).await?;
        let data = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
        let data = data.context("the response has no partition")?;
        match ResponseError::try_from_code(data.error_code) {
            None => Ok(Supply::Batches(data.records.unwrap_or_default(), Offset(data.high_watermark))),
            Some(ResponseError::CorruptMessage | ResponseError::OffsetOutOfRange) => Ok(Supply::Lacking),
            Some(error) => Err(error.into()),
        }
    }
}
