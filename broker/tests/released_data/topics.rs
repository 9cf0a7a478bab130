//! Writes and verifies the topic data of a fixture: topics, configs, a log of several segments, and a metadata
//! snapshot followed by more metadata records.

use kafka_protocol::messages::*;
use wire::batch::Compression;
use wire::client::Client;

use super::records::{batch, fetch, produce, values};
use super::server::{CLUSTER_ID, Server, until};
use crate::one_node::{ask, create, text};

/// A config resource: its type and name.
type Resource = (i8, &'static str);

const TOPIC: &str = "events";
const RECORDS: i64 = 12;
const LOG_START: i64 = 2;
const CONFIGS: [(Resource, &str, &str); 4] = [
    ((4, ""), "log.retention.ms", "-1"),
    ((4, "1"), "message.max.bytes", "2000000"),
    ((2, TOPIC), "segment.bytes", "1048576"),
    ((2, TOPIC), "segment.ms", "9000000000000"),
];

fn value(offset: i64) -> String {
    format!("{offset}{}", ".".repeat(200_000))
}

const fn timestamp(offset: i64) -> i64 {
    1_700_000_000_000 + offset * 1_000
}

pub(crate) async fn write(server: &Server) {
    let client = &server.client;
    create(client, TOPIC).await;
    create(client, "deleted").await;
    for (resource, key, value) in CONFIGS {
        configure(client, resource, key, value).await;
    }
    let mut filler = 1_000_000_000;
    until("the metadata log is long enough for a snapshot", async || {
        filler += 1;
        let long = vec![format!("{filler}:1000000000"); 1_400].join(",");
        configure(client, (2, "deleted"), "leader.replication.throttled.replicas", &long).await;
        has_snapshot(&server.controller).await.then_some(())
    })
    .await;
    let topic = delete_topics_request::DeleteTopicState::default().with_name(Some(text("deleted")));
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
    ask(client, request, |response| response.responses[0].error_code).await;

    for offset in 0..RECORDS {
        // The last four batches use the four codecs.
        let codec = Compression::from_id(i16::try_from(offset - 7).unwrap().max(0)).unwrap();
        produce(client, TOPIC, None, batch(timestamp(offset), &value(offset)).compression(codec)).await;
    }
    let partition = delete_records_request::DeleteRecordsPartition::default().with_offset(LOG_START);
    let topic = delete_records_request::DeleteRecordsTopic::default()
        .with_name(text(TOPIC))
        .with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000);
    ask(client, request, |response| response.topics[0].partitions[0].error_code).await;
}

pub(crate) async fn verify(server: &Server) {
    let client = &server.client;
    assert!(has_snapshot(&server.controller).await);
    let metadata = client.call(MetadataRequest::default().with_topics(None)).await.unwrap();
    assert_eq!(metadata.cluster_id.as_deref(), Some(CLUSTER_ID));
    let mut names: Vec<&str> =
        metadata.topics.iter().map(|topic| topic.name.as_ref().unwrap().as_str()).collect();
    names.retain(|name| *name != super::tiering::TOPIC);
    assert_eq!(
        names,
        ["__consumer_offsets", "__share_group_state", "__transaction_state", TOPIC, "jobs", "payments"]
    );
    for (resource, key, value) in CONFIGS {
        assert_eq!(config(client, resource, key).await.as_deref(), Some(value), "{key}");
    }
    assert_eq!(fetch(client, TOPIC, LOG_START).await.log_start_offset, LOG_START);
    for offset in LOG_START..RECORDS {
        assert!(values(&fetch(client, TOPIC, offset).await)[0] == value(offset), "offset {offset}");
        assert_eq!(offset_at(client, timestamp(offset)).await, offset);
    }
    assert_eq!(produce(client, TOPIC, None, batch(timestamp(RECORDS), "new")).await, RECORDS);
    create(client, "deleted").await;
}

/// Sets a config and waits until the broker has applied it.
pub(crate) async fn configure(client: &Client, resource: Resource, key: &'static str, value: &str) {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let change = AlterableConfig::default().with_name(text(key)).with_value(Some(value.to_owned().into()));
    let change = AlterConfigsResource::default()
        .with_resource_type(resource.0)
        .with_resource_name(text(resource.1))
        .with_configs(vec![change]);
    let response =
        client.call(IncrementalAlterConfigsRequest::default().with_resources(vec![change])).await.unwrap();
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    until("the config is applied", async || config(client, resource, key).await.filter(|it| it == value))
        .await;
}

pub(crate) async fn config(client: &Client, (kind, name): Resource, key: &'static str) -> Option<String> {
    let resource = describe_configs_request::DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(Some(vec![text(key)]));
    let response =
        client.call(DescribeConfigsRequest::default().with_resources(vec![resource])).await.unwrap();
    response.results[0].configs.first()?.value.as_deref().map(str::to_owned)
}

async fn has_snapshot(controller: &Client) -> bool {
    let topic = fetch_request::FetchTopic::default().with_partitions(vec![Default::default()]);
    let response =
        controller.call(FetchRequest::default().with_max_bytes(1).with_topics(vec![topic])).await.unwrap();
    response.responses[0].partitions[0].snapshot_id.end_offset > 0
}

async fn offset_at(client: &Client, timestamp: i64) -> i64 {
    let partition = list_offsets_request::ListOffsetsPartition::default().with_timestamp(timestamp);
    let topic = list_offsets_request::ListOffsetsTopic::default()
        .with_name(text(TOPIC))
        .with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    client.call(request).await.unwrap().topics[0].partitions[0].offset
}
