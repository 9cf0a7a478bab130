//! Fetches get smaller when the memory for responses is short, and every partition is still read.

use std::collections::BTreeSet;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{CreateTopicsRequest, FetchRequest};
use uuid::Uuid;
use wire::client::Client;

use crate::monitoring::requests::{name, produce_request};
use crate::one_node::{self, ask};

/// Creates a topic with 48 records of 1,000 bytes in each partition. So few are copied, not sent from their file.
pub(crate) async fn create_small_partitions(client: &Client, topic: &str, count: i32) -> Uuid {
    let topic = CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(count)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
    let id = ask(client, request, |response| response.topics[0].error_code).await.topics[0].topic_id;
    let mut request = produce_request(id, 48, 1);
    for index in 0..count {
        request.topic_data[0].partition_data[0].index = index;
        ask(client, request.clone(), |response| response.responses[0].partition_responses[0].error_code)
            .await;
    }
    id
}

/// Reads the start of each partition with a consumer's default sizes, and returns the size of the largest response.
pub(crate) async fn read_partitions(client: &Client, topic: Uuid, count: i32) -> usize {
    let mut unread = BTreeSet::from_iter(0..count);
    let mut largest_bytes = 0;
    while !unread.is_empty() {
        let wanted =
            |index: &i32| FetchPartition::default().with_partition(*index).with_partition_max_bytes(1 << 20);
        let topic =
            FetchTopic::default().with_topic_id(topic).with_partitions(unread.iter().map(wanted).collect());
        let request = FetchRequest::default().with_max_bytes(50 << 20).with_topics(vec![topic]);
        let mut bytes = 0;
        for partition in client.call(request).await.unwrap().responses.remove(0).partitions {
            assert_eq!(partition.error_code, 0);
            if let Some(records) = partition.records.filter(|records| !records.is_empty()) {
                bytes += records.len();
                unread.remove(&partition.partition_index);
            }
        }
        assert!(bytes > 0, "a fetch makes no progress");
        largest_bytes = largest_bytes.max(bytes);
    }
    largest_bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn many_small_partitions_take_several_responses() {
    const PARTITIONS: i32 = 400;
    const RESPONSE_BYTES_MAX: usize = 16 << 20;
    let directory = tempfile::tempdir().unwrap();
    one_node::format(directory.path());
    let (node, client) =
        one_node::start_with(directory.path(), &[("queued.max.request.bytes", "33554432")]).await;
    let topic = create_small_partitions(&client, "t", PARTITIONS).await;

    let alone_bytes = read_partitions(&client, topic, PARTITIONS).await;
    assert!((RESPONSE_BYTES_MAX / 2..RESPONSE_BYTES_MAX).contains(&alone_bytes), "{alone_bytes}");
    let consumers = (0..4).map(async |_| {
        let client = Client::connect(node.addresses()[0].1, "test").await.unwrap();
        read_partitions(&client, topic, PARTITIONS).await
    });
    assert!(futures::future::join_all(consumers).await.iter().all(|bytes| *bytes < RESPONSE_BYTES_MAX));
    node.stop().await;
}
