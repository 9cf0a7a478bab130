//! Producing to and fetching from partition 0 of a topic.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest};
use wire::batch::{BatchBuilder, Batches};
use wire::client::Client;
use wire::ids::Offset;

use super::server::until;
use crate::one_node::text;

/// Builds a batch with one record. The topic must use `LogAppendTime` or unlimited retention, so that an old
/// `timestamp_ms` does not make the record expire.
pub(crate) fn batch(timestamp_ms: i64, value: &str) -> BatchBuilder {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(timestamp_ms, Some(b"key"), Some(value.as_bytes()));
    batch
}

/// Produces `batch` and returns its offset. Like a producer, it retries while the leader or the coordinator is not
/// ready.
pub(crate) async fn produce(
    client: &Client,
    topic: &'static str,
    transactional_id: Option<&'static str>,
    batch: BatchBuilder,
) -> i64 {
    let partition = PartitionProduceData::default().with_records(Some(batch.build()));
    let topic = TopicProduceData::default().with_name(text(topic)).with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_transactional_id(transactional_id.map(text))
        .with_acks(-1)
        .with_timeout_ms(60_000)
        .with_topic_data(vec![topic]);
    until("the batch is accepted", async || {
        let response = client.call_at(request.clone(), 12).await.unwrap();
        let partition = &response.responses[0].partition_responses[0];
        (partition.error_code == 0).then_some(partition.base_offset)
    })
    .await
}

/// Fetches with `read_committed`.
pub(crate) async fn fetch(client: &Client, topic: &'static str, from: i64) -> PartitionData {
    let partition = FetchPartition::default().with_fetch_offset(from).with_partition_max_bytes(1 << 22);
    let topic = FetchTopic::default().with_topic(text(topic)).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_isolation_level(1).with_topics(vec![topic]);
    until("the partition is served", async || {
        let mut response = client.call_at(request.clone(), 12).await.unwrap();
        Some(response.responses[0].partitions.remove(0)).filter(|partition| partition.error_code == 0)
    })
    .await
}

/// The values of the fetched records, aborted ones included.
pub(crate) fn values(fetched: &PartitionData) -> Vec<String> {
    let batches = Batches::new(fetched.records.clone().unwrap()).map(Result::unwrap);
    let data = batches
        .inspect(|batch| batch.verify_crc().unwrap())
        .filter(|batch| !batch.header.attributes.is_control());
    let records = data.flat_map(|batch| batch.records(usize::MAX).unwrap());
    records.map(|record| String::from_utf8(record.value.unwrap().to_vec()).unwrap()).collect()
}
