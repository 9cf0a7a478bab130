//! Share lag, dead-letter queues and the renewal of locks.

use std::time::UNIX_EPOCH;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest, ShareGroupHeartbeatRequest};
use wire::batch::{BatchBuilder, Batches, Record};
use wire::client::Client;
use wire::ids::{Offset, TopicId};
use wire::messages::{
    AcknowledgementBatch, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    ShareAcknowledgeRequest, ShareFetchRequest, ShareOffsetsRequestGroup, SharePartition, ShareTopic,
};

use super::{BROKER_CONFIG, GROUP, GROUP_CONFIG, configure};
use crate::commands::shell::Shell;
use crate::one_node::{ask, create, format, locate, start, text};

const ACCEPT: i8 = 1;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// Produces four records, and acquires them in a new share session.
async fn acquire_four(client: &Client) -> TopicId {
    let topic_id = create(client, "jobs").await;
    let mut batch = BatchBuilder::new(Offset(0));
    let now_ms = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    (0..4).for_each(|number| batch.append(now_ms, Some(b"key"), Some(&[number])));
    let partition = PartitionProduceData::default().with_records(Some(batch.build()));
    let topic = TopicProduceData::default().with_topic_id(topic_id.0).with_partition_data(vec![partition]);
    let produce =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(vec![topic]);
    ask(client, produce, |response| response.responses[0].partition_responses[0].error_code).await;

    locate(client, 0, GROUP).await;
    configure(client, (GROUP_CONFIG, GROUP), "share.auto.offset.reset", "earliest").await;
    configure(client, (GROUP_CONFIG, GROUP), "share.record.lock.duration.ms", "600000").await;
    let join = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP))
        .with_member_id(text("a"))
        .with_subscribed_topic_names(Some(vec![text("jobs")]));
    ask(client, join, |response| {
        i16::from(response.assignment.iter().all(|given| given.topic_partitions.is_empty()))
    })
    .await;
    let fetch = ShareFetchRequest {
        group_id: Some(text(GROUP)),
        member_id: Some(text("a")),
        max_wait_ms: 60_000,
        topics: vec![ShareTopic { topic_id, partitions: vec![SharePartition::default()] }],
        ..ShareFetchRequest::default()
    };
    let fetched = client.call(fetch).await.unwrap().0;
    assert_eq!(fetched.responses[0].partitions[0].acquired_records[0].last_offset, 3);
    topic_id
}

async fn acknowledge(client: &Client, topic_id: TopicId, epoch: i32, first_offset: i64, types: &[i8]) -> i16 {
    let batch = AcknowledgementBatch {
        first_offset,
        last_offset: first_offset + types.len() as i64 - 1,
        acknowledge_types: types.to_vec(),
    };
    let partition = SharePartition { partition_index: 0, acknowledgement_batches: vec![batch] };
    let request = ShareAcknowledgeRequest {
        group_id: Some(text(GROUP)),
        member_id: Some(text("a")),
        share_session_epoch: epoch,
        is_renew_ack: types.contains(&RENEW),
        topics: vec![ShareTopic { topic_id, partitions: vec![partition] }],
    };
    client.call(request).await.unwrap().responses[0].partitions[0].error_code
}

/// Waits until the group has this start offset and lag.
async fn await_progress(client: &Client, start: i64, lag: i64) {
    let groups = vec![ShareOffsetsRequestGroup { group_id: text(GROUP), topics: None }];
    let differs = |response: &DescribeShareGroupOffsetsResponse| {
        let mut partitions = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
        i16::from(!partitions.any(|partition| (partition.start_offset.0, partition.lag) == (start, lag)))
    };
    ask(client, DescribeShareGroupOffsetsRequest { groups }, differs).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lag_leaves_out_records_that_are_acknowledged_out_of_order() {
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let (node, client) = start(directory.path()).await;
    let topic_id = acquire_four(&client).await;
    await_progress(&client, 0, 4).await;
    assert_eq!(acknowledge(&client, topic_id, 1, 0, &[ACCEPT, RENEW, REJECT]).await, 0);
    configure(&client, (GROUP_CONFIG, GROUP), "share.renew.acknowledge.enable", "false").await;
    assert_eq!(
        acknowledge(&client, topic_id, 2, 1, &[RENEW]).await,
        ResponseError::InvalidRecordState.code()
    );
    node.stop().await;
    let (node, client) = start(directory.path()).await;
    await_progress(&client, 1, 2).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_records_reach_a_queue_that_agrees_to_take_them() {
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let (node, client) = start(directory.path()).await;
    let topic_id = acquire_four(&client).await;
    create(&client, "dlq.ordinary").await;
    configure(&client, (GROUP_CONFIG, GROUP), "errors.deadletterqueue.copy.record.enable", "true").await;
    configure(&client, (GROUP_CONFIG, GROUP), "errors.deadletterqueue.topic.name", "dlq.ordinary").await;
    assert_eq!(acknowledge(&client, topic_id, 1, 0, &[REJECT]).await, 0);
    await_progress(&client, 1, 3).await;
    assert_eq!(read(&client, "dlq.ordinary").await, []);

    configure(&client, (BROKER_CONFIG, "1"), "errors.deadletterqueue.auto.create.topics.enable", "true")
        .await;
    configure(&client, (GROUP_CONFIG, GROUP), "errors.deadletterqueue.topic.name", "dlq.jobs").await;
    assert_eq!(acknowledge(&client, topic_id, 2, 1, &[REJECT, ACCEPT, REJECT]).await, 0);
    await_progress(&client, 4, 0).await;
    let letters = read(&client, "dlq.jobs").await;
    assert_eq!(letters.iter().map(|record| record.value.as_deref().unwrap()).collect::<Vec<_>>(), [[1], [3]]);
    let headers: Vec<_> = letters[1].headers.iter().map(|header| header.value.unwrap()).collect();
    assert_eq!(headers, ["jobs", "0", "3", GROUP, "1", "Offset rejected by client."]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_joins_a_session_after_a_reset_starts_at_the_new_offset() {
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let (node, client) = start(directory.path()).await;
    let topic_id = acquire_four(&client).await;
    assert_eq!(acknowledge(&client, topic_id, 1, 0, &[ACCEPT; 4]).await, 0);
    let leave = ShareGroupHeartbeatRequest::default().with_group_id(text(GROUP)).with_member_id(text("a"));
    assert_eq!(client.call(leave.with_member_epoch(-1)).await.unwrap().error_code, 0);
    Shell::new(node.addresses()[0].1).ok(&format!("plimsoll group reset {GROUP} --to start --yes")).await;

    let open =
        ShareFetchRequest { group_id: Some(text(GROUP)), member_id: Some(text("b")), ..Default::default() };
    assert_eq!(client.call(open.clone()).await.unwrap().0.error_code, 0);
    let topics = vec![ShareTopic { topic_id, partitions: vec![SharePartition::default()] }];
    let add = ShareFetchRequest { share_session_epoch: 1, max_wait_ms: 60_000, topics, ..open };
    let acquired =
        client.call(add).await.unwrap().0.responses.remove(0).partitions.remove(0).acquired_records;
    assert_eq!((acquired[0].first_offset, acquired[0].last_offset), (0, 3));
    node.stop().await;
}

async fn read(client: &Client, topic: &'static str) -> Vec<Record> {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(text(topic)).with_partitions(vec![partition]);
    let mut response = client.call_at(FetchRequest::default().with_topics(vec![topic]), 12).await.unwrap();
    let partition = response.responses.remove(0).partitions.remove(0);
    assert_eq!(partition.error_code, 0);
    Batches::new(partition.records.unwrap_or_default())
        .flat_map(|batch| batch.unwrap().records(1 << 20).unwrap())
        .collect()
}
