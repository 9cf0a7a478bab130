//! Creating, describing and deleting topics and their records.

use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::*;

use super::{Server, TOPIC, errors, one_node, set, string, until};

fn topic(name: &str, partitions: i32) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(string(name))
        .with_num_partitions(partitions)
        .with_replication_factor(1)
}

async fn create(server: &Server, topics: Vec<CreatableTopic>) -> CreateTopicsResponse {
    server.client.call(CreateTopicsRequest::default().with_topics(topics)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_for_too_many_partitions_is_refused_as_a_whole() {
    let server = Server::start(&[]).await;
    for counts in [[i32::MAX, i32::MAX], [5_001, 5_000], [i32::MIN, 10_001]] {
        let response = create(&server, vec![topic("a", counts[0]), topic("b", counts[1])]).await;
        assert_eq!(errors(response.topics.iter().map(|topic| topic.error_code)), [Some(PolicyViolation); 2]);
    }
    one_node::create(&server.client, "t").await;
    let more =
        CreatePartitionsTopic::default().with_name(string("t")).with_count(i32::MAX).with_assignments(None);
    let response =
        server.client.call(CreatePartitionsRequest::default().with_topics(vec![more])).await.unwrap();
    assert_eq!(response.results[0].error_code, PolicyViolation.code());
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reserved_repeated_and_colliding_names_are_refused_and_all_configs_are_returned() {
    let server = Server::start(&[("log.retention.hours", "1")]).await;
    let policy = CreatableTopicConfig::default()
        .with_name(string("cleanup.policy"))
        .with_value(Some(string("compact, delete")));
    let names = ["twice", "twice", "__cluster_metadata", "a_b"].map(|name| topic(name, 1));
    let response =
        create(&server, [topic("a.b", 1).with_configs(vec![policy])].into_iter().chain(names).collect())
            .await;
    assert_eq!(
        errors(response.topics.iter().map(|topic| topic.error_code)),
        [None, Some(InvalidRequest), Some(InvalidRequest), Some(InvalidTopicException)]
    );
    let config = |key: &str| {
        let config = response.topics[0].configs.iter().flatten().find(|config| *config.name == *key).unwrap();
        (config.value.as_deref().unwrap(), config.config_source)
    };
    assert_eq!(
        ["cleanup.policy", "retention.ms", "segment.ms"].map(config),
        [("compact,delete", 1), ("3600000", 4), ("604800000", 5)]
    );
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ambiguous_deletion_deletes_nothing() {
    let server = Server::start(&[]).await;
    let id = one_node::create(&server.client, "t").await.0;
    let by_name = DeleteTopicState::default().with_name(Some(string("t")));
    let by_id = DeleteTopicState::default().with_topic_id(id);
    let delete = async |topics| {
        let response = server.client.call(DeleteTopicsRequest::default().with_topics(topics)).await.unwrap();
        errors(response.responses.iter().map(|topic| topic.error_code))
    };
    for topics in [
        vec![by_name.clone().with_topic_id(uuid::Uuid::new_v4())],
        vec![by_name.clone(), by_name.clone()],
        vec![by_name.clone(), by_id.clone()],
        vec![DeleteTopicState::default()],
    ] {
        assert_eq!(delete(topics).await, [Some(InvalidRequest)]);
    }
    assert_eq!(delete(vec![by_id]).await, [None]);
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_internal_and_compacted_topics_cannot_be_deleted() {
    let server = Server::start(&[]).await;
    one_node::create(&server.client, "t").await;
    one_node::locate(&server.client, 0, "group").await;
    let delete = async |name: &str| {
        let all = DeleteRecordsPartition::default().with_offset(-1);
        let topic = DeleteRecordsTopic::default().with_name(string(name)).with_partitions(vec![all]);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
        server.client.call(request).await.unwrap().topics[0].partitions[0].error_code
    };
    until(async || delete("__consumer_offsets").await == InvalidTopicException.code()).await;
    for (policy, expected) in [("compact", PolicyViolation.code()), ("compact,delete", 0), ("", 0)] {
        assert_eq!(set(&server.client, (TOPIC, "t"), "cleanup.policy", policy).await, None);
        until(async || delete("t").await == expected).await;
    }
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_describes_a_repeated_topic_once() {
    let server = Server::start(&[("num.partitions", "3")]).await;
    let topics = vec![MetadataRequestTopic::default().with_name(Some(string("auto"))); 1_000];
    let request = MetadataRequest::default().with_topics(Some(topics));
    let response = one_node::ask(&server.client, request, |response| response.topics[0].error_code).await;
    assert_eq!(response.topics.iter().map(|topic| topic.partitions.len()).collect::<Vec<_>>(), [3]);
    server.node.stop().await;
}
