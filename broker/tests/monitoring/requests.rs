//! Helpers that send requests for single-partition topics.

use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreateTopicsRequest, FetchRequest, FindCoordinatorRequest, OffsetCommitRequest, ProduceRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;
use wire::batch::BatchBuilder;
use wire::client::Client;
use wire::ids::Offset;

use crate::wait::until;

pub(crate) fn name(topic: &str) -> TopicName {
    TopicName(topic.to_owned().into())
}

pub(crate) async fn create(client: &Client, topic: &str, replicas: &[i32], configs: &[(&str, &str)]) -> Uuid {
    let config = |(key, value): &(&str, &str)| {
        CreatableTopicConfig::default()
            .with_name(key.to_string().into())
            .with_value(Some(value.to_string().into()))
    };
    let replicas = replicas.iter().map(|id| (*id).into()).collect();
    let topic = CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![CreatableReplicaAssignment::default().with_broker_ids(replicas)])
        .with_configs(configs.iter().map(config).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let created = client.call(request).await.unwrap().topics.remove(0);
    assert_eq!(created.error_code, 0, "{created:?}");
    created.topic_id
}

/// A request that names its topic by id, with `records` records of 1,000 bytes.
pub(crate) fn produce_request(topic: Uuid, records: usize, acks: i16) -> ProduceRequest {
    let (mut batch, now) = (BatchBuilder::new(Offset(0)), std::time::UNIX_EPOCH.elapsed().unwrap());
    (0..records).for_each(|_| batch.append(now.as_millis() as i64, None, Some(&[b'x'; 1000])));
    let data = PartitionProduceData::default().with_records(Some(batch.build()));
    let data = TopicProduceData::default().with_topic_id(topic).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(acks).with_timeout_ms(30_000).with_topic_data(vec![data])
}

/// Sends a Produce request and returns the partition's error code.
pub(crate) async fn produce(client: &Client, topic: Uuid, records: usize, acks: i16) -> i16 {
    let response = client.call(produce_request(topic, records, acks)).await.unwrap();
    response.responses[0].partition_responses[0].error_code
}

pub(crate) async fn produce_until(client: &Client, topic: Uuid, records: usize, code: i16) {
    until(&format!("Produce returns {code}"), async || produce(client, topic, records, -1).await == code)
        .await;
}

/// Fetches from `offset`, and returns the error code and the size of the records in bytes.
pub(crate) async fn fetch(client: &Client, topic: Uuid, offset: i64) -> (i16, usize) {
    let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic_id(topic).with_partitions(vec![partition]);
    let mut response = client.call(FetchRequest::default().with_topics(vec![topic])).await.unwrap();
    let partition = response.responses.remove(0).partitions.remove(0);
    (partition.error_code, partition.records.unwrap_or_default().len())
}

/// Waits for the coordinator of a group (0), a transactional id (1) or a share partition (2), and returns its
/// address.
pub(crate) async fn coordinator(client: &Client, kind: i8, key: &str) -> String {
    let keys = vec![StrBytes::from_string(key.to_owned())];
    let request = FindCoordinatorRequest::default().with_key_type(kind).with_coordinator_keys(keys);
    crate::wait::until_some("there is a coordinator", async || {
        let found = client.call(request.clone()).await.unwrap().coordinators.remove(0);
        (found.error_code == 0).then(|| format!("{}:{}", found.host, found.port))
    })
    .await
}

pub(crate) async fn commit(client: &Client, group: &str, topic: &str, offset: i64) {
    let client = Client::connect(coordinator(client, 0, group).await, "test").await.unwrap();
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    let group = StrBytes::from_string(group.to_owned());
    let request = OffsetCommitRequest::default().with_group_id(group.into()).with_topics(vec![topic]);
    until("the offset is committed", async || {
        client.call(request.clone()).await.unwrap().topics[0].partitions[0].error_code == 0
    })
    .await;
}
