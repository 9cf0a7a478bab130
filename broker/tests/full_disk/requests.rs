//! Requests to a single broker that are sent once, so that a test sees every error.

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreateTopicsRequest, FindCoordinatorRequest, OffsetCommitRequest, ProduceRequest, TopicName,
};
use wire::batch::BatchBuilder;
use wire::ids::Offset;

use crate::monitoring::process::Process;
use crate::wait::{until, until_some};

fn name(topic: &str) -> TopicName {
    TopicName(topic.to_owned().into())
}

/// Returns the error message if the topic is refused.
pub(super) async fn create(
    node: &Process,
    topic: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> Result<(), String> {
    let configs = configs.iter().map(|(key, value)| {
        CreatableTopicConfig::default()
            .with_name((*key).to_owned().into())
            .with_value(Some((*value).to_owned().into()))
    });
    let topic = CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(partitions)
        .with_replication_factor(1)
        .with_configs(configs.collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
    let result = node.client().await.call(request).await.unwrap().topics.remove(0);
    if result.error_code == 0 { Ok(()) } else { Err(result.error_message.unwrap_or_default().to_string()) }
}

/// Writes one record to partition 0, and returns the error code.
pub(super) async fn produce(node: &Process, topic: &str, size_bytes: usize) -> i16 {
    produce_to(node, topic, 0, size_bytes).await
}

pub(super) async fn produce_to(node: &Process, topic: &str, partition: i32, size_bytes: usize) -> i16 {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(storage::now_ms(), Some(b"key"), Some(&vec![b'x'; size_bytes]));
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch.build()));
    let data = TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(vec![data]);
    node.client().await.call_at(request, 11).await.unwrap().responses[0].partition_responses[0].error_code
}

pub(super) async fn until_produced(node: &Process, topic: &str) {
    until("a record is accepted", async || produce(node, topic, 1000).await == 0).await;
}

/// Commits an offset in the first `partitions` of a topic, and returns the first error code.
pub(super) async fn commit(node: &Process, topic: &str, partitions: i32) -> i16 {
    let client = node.client().await;
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec!["group".into()]);
    client.call(find).await.unwrap();
    let partitions =
        (0..partitions).map(|index| OffsetCommitRequestPartition::default().with_partition_index(index));
    let topic =
        OffsetCommitRequestTopic::default().with_name(name(topic)).with_partitions(partitions.collect());
    let request =
        OffsetCommitRequest::default().with_group_id(name("group").0.into()).with_topics(vec![topic]);
    let response = client.call(request).await.unwrap();
    response.topics[0].partitions.iter().map(|it| it.error_code).find(|code| *code != 0).unwrap_or(0)
}

/// Waits until the group's coordinator has loaded, as it must after a start or a change of its directory's state.
pub(super) async fn until_committed(node: &Process, topic: &str) {
    until("an offset is committed", async || commit(node, topic, 1).await == 0).await;
}

/// The state of the node's only log directory.
pub(super) async fn state(node: &Process) -> String {
    let report = until_some("the node reports its directory", async || {
        let output = node.run(&["log-dirs", "--json", "--broker", &node.address()]).await;
        serde_json::from_slice::<serde_json::Value>(&output.stdout).ok()
    });
    report.await["directories"][0]["state"].as_str().unwrap().to_owned()
}

pub(super) async fn until_state(node: &Process, wanted: &str) {
    until(&format!("the directory is {wanted}"), async || state(node).await == wanted).await;
}

/// Runs a command against the node, and asserts that it succeeds.
pub(super) async fn command(node: &Process, line: &str) {
    let line = format!("{line} --broker {}", node.address());
    let output = node.run(&Vec::from_iter(line.split(' '))).await;
    assert!(output.status.success(), "{line}: {output:?}");
}
