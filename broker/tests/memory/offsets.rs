//! An OffsetFetch for many large groups is answered in parts.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use wire::ids::TopicId;
use wire::messages::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetFetchRequest,
    OffsetFetchRequestGroup,
};

use crate::one_node::{ask, format, locate, start_with, text};

const GROUPS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const PARTITIONS: i32 = 100;

#[tokio::test(flavor = "multi_thread")]
async fn groups_beyond_the_memory_for_responses_are_fetched_by_a_retry() {
    let directory = tempfile::tempdir().unwrap();
    format(directory.path());
    let properties = [("queued.max.request.bytes", "33554432"), ("offset.metadata.max.bytes", "30000")];
    let (node, client) = start_with(directory.path(), &properties).await;
    let topic = CreatableTopic::default()
        .with_name(text("t"))
        .with_num_partitions(PARTITIONS)
        .with_replication_factor(1);
    let create = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
    let topic_id =
        TopicId(ask(&client, create, |response| response.topics[0].error_code).await.topics[0].topic_id);
    for group in GROUPS {
        locate(&client, 0, group).await;
        for first in (0..PARTITIONS).step_by(25) {
            let partitions = (first..first + 25).map(|partition_index| OffsetCommitRequestPartition {
                partition_index,
                committed_metadata: Some("m".repeat(30_000).into()),
                ..Default::default()
            });
            let topics = vec![OffsetCommitRequestTopic {
                topic_id,
                partitions: partitions.collect(),
                ..Default::default()
            }];
            let commit = OffsetCommitRequest { group_id: text(group), topics, ..Default::default() };
            ask(&client, commit, |response| response.topics[0].partitions[0].error_code).await;
        }
    }

    let mut left = Vec::from(GROUPS);
    while !left.is_empty() {
        let groups = left.iter().map(|group| OffsetFetchRequestGroup {
            group_id: text(group),
            topics: None,
            ..Default::default()
        });
        let request = OffsetFetchRequest { groups: groups.collect(), ..Default::default() };
        let groups = ask(&client, request, |response| response.groups[0].error_code).await.groups;
        let (answered, later) = groups.split_at(groups.partition_point(|group| group.error_code == 0));
        assert!(answered.len() <= 4, "{} groups of 3 MB do not fit into 12 MiB", answered.len());
        assert!(answered.iter().all(|group| group.topics[0].partitions.len() == PARTITIONS as usize));
        assert!(
            later.iter().all(|group| group.error_code == ResponseError::CoordinatorLoadInProgress.code())
        );
        left.drain(..answered.len());
    }
    node.stop().await;
}
