//! A client for partition leaders. Share groups use it to compute their lag and to write to dead-letter queues.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode as _;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::protocol::{Request, StrBytes};
use tokio::sync::watch;
use wire::ids::{BrokerId, Offset, TopicId, TopicName};
use wire::messages::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};

use super::peers::Peers;
use crate::lifecycle::{Lifecycle, Metadata};

/// ListOffsets' timestamp for the end of a partition.
const LATEST: i64 = -1;

const PRODUCE_TIMEOUT_MS: i32 = 20_000;

/// A client for partition leaders. It does not share the coordinators' connections, because a Produce request that
/// waits for replication delays all later responses on its connection.
#[derive(Debug)]
pub(crate) struct Leaders {
    peers: Peers,
    metadata: watch::Receiver<Metadata>,
}

impl Leaders {
    pub(super) fn new(me: BrokerId, listener: String, lifecycle: &Lifecycle) -> Self {
        Self { peers: Peers::new(me, listener, lifecycle), metadata: lifecycle.metadata() }
    }

    pub(crate) async fn high_watermark(
        &self,
        topic_id: TopicId,
        partition: i32,
    ) -> Result<Offset, ResponseError> {
        let response = self.call(topic_id, partition, |name| {
            let requested =
                ListOffsetsPartition { partition_index: partition, timestamp: LATEST, ..Default::default() };
            ListOffsetsRequest {
                topics: vec![ListOffsetsTopic { name, partitions: vec![requested] }],
                ..Default::default()
            }
        });
        let mut results = response.await?.topics.into_iter().flat_map(|topic| topic.partitions);
        let result = results.next().ok_or(ResponseError::UnknownServerError)?;
        result.error_code.err().map_or(Ok(result.offset), Err)
    }

    /// Appends a batch with `acks=all`.
    pub(crate) async fn produce(
        &self,
        topic_id: TopicId,
        partition: i32,
        batch: Bytes,
    ) -> Result<(), ResponseError> {
        let response = self.call(topic_id, partition, |name| {
            let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
            let topic = TopicProduceData::default()
                .with_name(StrBytes::from_string(name.to_string()).into())
                .with_topic_id(topic_id.0)
                .with_partition_data(vec![data]);
            ProduceRequest::default()
                .with_acks(-1)
                .with_timeout_ms(PRODUCE_TIMEOUT_MS)
                .with_topic_data(vec![topic])
        });
        let mut results = response.await?.responses.into_iter().flat_map(|topic| topic.partition_responses);
        results.next().ok_or(ResponseError::UnknownServerError)?.error_code.err().map_or(Ok(()), Err)
    }

    async fn call<R: Request>(
        &self,
        topic_id: TopicId,
        partition: i32,
        request: impl FnOnce(TopicName) -> R,
    ) -> Result<R::Response, ResponseError> {
        let (leader, name) = {
            let image = &self.metadata.borrow().image;
            let topic = image.topic_by_id(topic_id).ok_or(ResponseError::UnknownTopicOrPartition)?;
            let partition = topic.partitions.get(&partition).ok_or(ResponseError::UnknownTopicOrPartition)?;
            (partition.leader.ok_or(ResponseError::LeaderNotAvailable)?, topic.name.clone())
        };
        self.peers.call(leader, request(name)).await.map_err(|error| {
            tracing::debug!(%leader, %error, "no response from a partition's leader");
            ResponseError::NetworkException
        })
    }
}
