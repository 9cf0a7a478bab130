//! A node with the topic `t`, and builders of requests.

use broker::node::Node;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use tempfile::TempDir;
use wire::batch::BatchBuilder;
use wire::client::Client;
use wire::ids::{Offset, ProducerEpoch, ProducerId};

use crate::one_node::{self, ask, text};

pub(crate) struct Setup {
    pub(crate) node: Node,
    pub(crate) client: Client,
    _directory: TempDir,
}

/// A producer id and its epoch.
pub(crate) type Producer = (i64, i16);

impl Setup {
    /// Starts a node, produces one record to the new topic `t`, and waits until the transaction coordinator can be
    /// found.
    pub(crate) async fn start() -> Self {
        Self::start_with(&[]).await
    }

    pub(crate) async fn start_with(properties: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        one_node::format(directory.path());
        let (node, client) = one_node::start_with(directory.path(), properties).await;
        let topic_id = one_node::create(&client, "t").await;
        let mut first = request(None, "", [batch().build()]);
        first.topic_data[0].topic_id = topic_id.0;
        ask(&client, first, |response| response.responses[0].partition_responses[0].error_code).await;
        one_node::locate(&client, 1, "id").await;
        Self { node, client, _directory: directory }
    }

    pub(crate) async fn produce(
        &self,
        request: ProduceRequest,
        version: i16,
    ) -> Vec<PartitionProduceResponse> {
        self.client.call_at(request, version).await.unwrap().responses.remove(0).partition_responses
    }

    pub(crate) async fn produce_errors(
        &self,
        request: ProduceRequest,
        version: i16,
    ) -> Vec<Option<ResponseError>> {
        self.produce(request, version).await.iter().map(|response| error(response.error_code)).collect()
    }

    /// Starts a new instance of a transactional producer.
    pub(crate) async fn init(&self, id: &'static str) -> Producer {
        let response = ask(&self.client, init(id, (-1, -1)), |response| response.error_code).await;
        (response.producer_id.0, response.producer_epoch)
    }
}

pub(crate) fn error(code: i16) -> Option<ResponseError> {
    ResponseError::try_from_code(code)
}

pub(crate) fn init(id: &'static str, (producer_id, epoch): Producer) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(text(id)))
        .with_transaction_timeout_ms(600_000)
        .with_producer_id(producer_id.into())
        .with_producer_epoch(epoch)
}

/// A batch of one record.
pub(crate) fn batch() -> BatchBuilder {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(1_000, Some(b"key"), Some(b"value"));
    batch
}

pub(crate) fn transactional((id, epoch): Producer, sequence: i32) -> Bytes {
    batch().producer(ProducerId(id), ProducerEpoch(epoch), sequence).transactional().build()
}

/// Builds a Produce request that lists partition 0 once for each item of `records`.
pub(crate) fn request(
    transactional_id: Option<&'static str>,
    topic: &'static str,
    records: impl IntoIterator<Item = Bytes>,
) -> ProduceRequest {
    let data = records.into_iter().map(|records| PartitionProduceData::default().with_records(Some(records)));
    let topic = TopicProduceData::default().with_name(text(topic)).with_partition_data(data.collect());
    ProduceRequest::default()
        .with_transactional_id(transactional_id.map(text))
        .with_acks(-1)
        .with_timeout_ms(60_000)
        .with_topic_data(vec![topic])
}
