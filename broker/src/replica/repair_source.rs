//! Reads from another replica, leader or not, with the Fetch request that Kafka provides for verifying
//! replicas.

use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::client::Client;
use wire::ids::{BrokerId, Offset, TopicIdPartition};

use crate::network::Connector;

/// Kafka's replica id for a fetch that any replica serves, up to its log end.
pub(crate) const DEBUGGING_REPLICA: i32 = -2;
/// The first version that names topics by id.
const VERSION: i16 = 13;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Batches of another replica, and its high watermark.
pub(super) struct Fetched {
    pub(super) batches: Bytes,
    pub(super) committed: Offset,
}

/// Another replica, for the duration of one attempt at a repair.
pub(super) struct RepairSource {
    broker: BrokerId,
    partition: TopicIdPartition,
    /// `None` once a request has failed.
    address: Option<(String, u16)>,
    connector: Connector,
    client: Option<Client>,
}

impl RepairSource {
    pub(super) const fn new(
        broker: BrokerId,
        partition: TopicIdPartition,
        address: Option<(String, u16)>,
        connector: Connector,
    ) -> Self {
        Self { broker, partition, address, connector, client: None }
    }

    /// The broker, if it could not say which records it has.
    pub(super) fn unreachable(&self) -> Option<BrokerId> {
        self.address.is_none().then_some(self.broker)
    }

    /// `None` if the replica lacks the offset or is [unreachable](Self::unreachable).
    pub(super) async fn fetch(&mut self, from: Offset, max_bytes: i32) -> Option<Fetched> {
        let address = self.address.clone()?;
        let result = tokio::time::timeout(TIMEOUT, self.try_fetch(address, from, max_bytes)).await;
        result.unwrap_or_else(|elapsed| Err(elapsed.into())).unwrap_or_else(|error| {
            let (partition, broker) = (&self.partition.topic_partition, self.broker);
            tracing::debug!(%partition, %broker, %error, "cannot fetch records for a repair");
            self.address = None;
            None
        })
    }

    async fn try_fetch(
        &mut self,
        address: (String, u16),
        from: Offset,
        max_bytes: i32,
    ) -> anyhow::Result<Option<Fetched>> {
        let client = match &self.client {
            Some(client) => client,
            None => self.client.insert(self.connector.connect_to(address, "replica-repair").await?),
        };
        let partition = FetchPartition::default()
            .with_partition(self.partition.topic_partition.partition)
            .with_fetch_offset(from.0)
            .with_partition_max_bytes(max_bytes);
        let topic =
            FetchTopic::default().with_topic_id(self.partition.topic_id.0).with_partitions(vec![partition]);
        let request =
            FetchRequest::default().with_replica_id(DEBUGGING_REPLICA.into()).with_topics(vec![topic]);
        let mut response = client.call_at(request, VERSION).await?;
        let data = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
        let data = data.context("the response has no partition")?;
        match ResponseError::try_from_code(data.error_code) {
            None => {
                Ok(data.records.map(|batches| Fetched { batches, committed: Offset(data.high_watermark) }))
            }
            Some(ResponseError::CorruptMessage | ResponseError::OffsetOutOfRange) => Ok(None),
            Some(error) => Err(error.into()),
        }
    }
}
