//! A deleted topic's committed offsets never apply to a new topic of the same name.

use crate::one_node::{ask, create, format, locate, start, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DeleteTopicsRequest;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponsePartitions;
use wire::client::Client;
use wire::ids::{Offset, TopicId};
use wire::messages::*;

const TOPIC: &str = "t";
const GROUP: &str = "readers";

fn commit(topic_id: TopicId, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition {
        committed_offset: Offset(offset),
        ..OffsetCommitRequestPartition::default()
    };
    let topic = OffsetCommitRequestTopic { topic_id, partitions: vec![partition], ..Default::default() };
    OffsetCommitRequest { group_id: text(GROUP), topics: vec![topic], ..OffsetCommitRequest::default() }
}

async fn committed(client: &Client, topics: Option<Vec<TopicId>>) -> Vec<OffsetFetchResponsePartitions> {
    let topic = |topic_id| OffsetFetchRequestTopics {
        topic_id,
        partition_indexes: vec![0],
        ..OffsetFetchRequestTopics::default()
    };
    let topics = topics.map(|topics| topics.into_iter().map(topic).collect());
    let group = OffsetFetchRequestGroup { group_id: text(GROUP), topics, ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };
    let mut response = ask(client, request, |response| response.groups[0].error_code).await;
    response.groups.remove(0).topics.into_iter().flat_map(|topic| topic.partitions).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_topic_is_read_from_its_beginning() {
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let (node, client) = start(directory.path()).await;
    let old = create(&client, TOPIC).await;
    locate(&client, 0, GROUP).await;
    ask(&client, commit(old, 5), |response| response.topics[0].partitions[0].error_code).await;
    assert_eq!(committed(&client, Some(vec![old])).await[0].committed_offset, 5);
    assert_eq!(committed(&client, None).await[0].committed_offset, 5);

    let delete = DeleteTopicsRequest::default().with_topic_names(vec![text(TOPIC)]).with_timeout_ms(60_000);
    client.call_at(delete, 5).await.unwrap();
    let new = create(&client, TOPIC).await;
    assert_ne!(old, new);
    let found = committed(&client, Some(vec![old, new])).await;
    assert_eq!(found[0].error_code, ResponseError::UnknownTopicId.code());
    assert_eq!((found[1].error_code, found[1].committed_offset), (0, -1));
    let late = client.call(commit(old, 6)).await.unwrap();
    assert_eq!(late.topics[0].partitions[0].error_code, ResponseError::UnknownTopicId.code());
    assert_eq!(committed(&client, Some(vec![new])).await[0].committed_offset, -1);
    drop(client);
    node.stop().await;
}
