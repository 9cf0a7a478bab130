//! Client quotas are stored, described and enforced. The quotas are so low that one request exceeds them.

use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use wire::batch::BatchBuilder;
use wire::client::Client;
use wire::ids::Offset;

use super::{Server, errors, one_node, string, until};

type Entity<'a> = &'a [(&'a str, Option<&'a str>)];
const LIMITED: Entity<'static> = &[("client-id", Some("limited"))];

async fn alter(server: &Server, entity: Entity<'_>, key: &str, value: f64) -> Option<ResponseError> {
    let entity = entity.iter().map(|(kind, name)| {
        EntityData::default().with_entity_type(string(kind)).with_entity_name(name.map(string))
    });
    let entry = EntryData::default()
        .with_entity(entity.collect())
        .with_ops(vec![OpData::default().with_key(string(key)).with_value(value)]);
    let response =
        server.client.call(AlterClientQuotasRequest::default().with_entries(vec![entry])).await.unwrap();
    ResponseError::try_from_code(response.entries[0].error_code)
}

async fn describe(server: &Server, components: Vec<ComponentData>, strict: bool) -> Vec<f64> {
    let request = DescribeClientQuotasRequest::default().with_components(components).with_strict(strict);
    let entries = server.client.call(request).await.unwrap().entries.unwrap();
    entries.iter().flat_map(|entry| &entry.values).map(|value| value.value).collect()
}

/// Sets a quota, and waits until the broker has it.
async fn limit(server: &Server, entity: Entity<'_>, key: &str, value: f64) {
    assert_eq!(alter(server, entity, key, value).await, None);
    until(async || describe(server, Vec::new(), false).await.contains(&value)).await;
}

async fn connect(server: &Server, client_id: &str) -> Client {
    Client::connect(server.address("PLAINTEXT"), client_id).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn quotas_are_validated_and_filtered() {
    let server = Server::start(&[]).await;
    let (user, client, address) = (("user", Some("u")), ("client-id", None), ("ip", Some("127.0.0.9")));
    for (entity, key, value) in [
        (&[] as Entity<'_>, "producer_byte_rate", 1.0),
        (&[("user", Some(""))], "producer_byte_rate", 1.0),
        (&[user, address], "connection_creation_rate", 1.0),
        (&[("ip", Some("a b"))], "connection_creation_rate", 1.0),
        (&[address], "producer_byte_rate", 1.0),
        (&[user], "producer_byte_rate", 1.5),
        (&[user], "request_percentage", f64::NAN),
        (&[user], "request_percentage", 0.0),
    ] {
        assert_eq!(
            alter(&server, entity, key, value).await,
            Some(InvalidRequest),
            "{entity:?} {key} {value}"
        );
    }
    limit(&server, &[user], "producer_byte_rate", 1.0).await;
    limit(&server, &[user, client], "producer_byte_rate", 2.0).await;
    let of_user = ComponentData::default().with_entity_type(string("user")).with_match(Some(string("u")));
    assert_eq!(describe(&server, vec![of_user.clone()], false).await, [2.0, 1.0]);
    assert_eq!(describe(&server, vec![of_user], true).await, [1.0]);
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_over_a_quota_throttle_only_that_client() {
    let server = Server::start(&[]).await;
    let topic_id = one_node::create(&server.client, "t").await.0;
    limit(&server, LIMITED, "producer_byte_rate", 100.0).await;
    limit(&server, LIMITED, "consumer_byte_rate", 101.0).await;
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(1, None, Some(&[0; 20_000]));
    let records = PartitionProduceData::default().with_records(Some(batch.build()));
    let topic = TopicProduceData::default().with_topic_id(topic_id).with_partition_data(vec![records]);
    let produce = ProduceRequest::default().with_acks(1).with_topic_data(vec![topic]);
    let from_start = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![from_start]);
    let fetch = FetchRequest::default().with_max_bytes(1 << 20).with_topics(vec![topic]);
    one_node::ask(&server.client, produce.clone(), |response| {
        response.responses[0].partition_responses[0].error_code
    })
    .await;

    for (client_id, expected) in [("other", 0..1), ("limited", 100_000..210_000)] {
        let produced = connect(&server, client_id).await.call(produce.clone()).await.unwrap();
        assert!(expected.contains(&produced.throttle_time_ms), "{client_id}: {produced:?}");
        assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
        let fetched = connect(&server, client_id).await.call(fetch.clone()).await.unwrap();
        assert!(expected.contains(&fetched.throttle_time_ms), "{client_id}: {}", fetched.throttle_time_ms);
    }
    // A new connection does not escape the quota, but a follower is exempt from it.
    let fetched = connect(&server, "limited").await.call(fetch.clone()).await.unwrap();
    assert!(fetched.throttle_time_ms > 0 && fetched.responses.is_empty());
    let follower = fetch_request::ReplicaState::default().with_replica_id(2.into());
    let fetched = connect(&server, "limited").await.call(fetch.with_replica_state(follower)).await.unwrap();
    assert_eq!(fetched.throttle_time_ms, 0);
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_time_over_a_quota_is_throttled_for_at_most_a_second() {
    let server = Server::start(&[]).await;
    // The quota also applies to a connection that is already open.
    let client = connect(&server, "limited").await;
    limit(&server, LIMITED, "request_percentage", 1e-6).await;
    client.call(MetadataRequest::default()).await.unwrap();
    let response = client.call(MetadataRequest::default()).await.unwrap();
    assert!((1..=1_000).contains(&response.throttle_time_ms), "{response:?}");
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_over_the_mutation_quota_are_refused_unless_the_client_is_old() {
    let server = Server::start(&[]).await;
    limit(&server, LIMITED, "controller_mutation_rate", 0.01).await;
    for (version, expected) in [(7, [None, Some(ThrottlingQuotaExceeded)]), (5, [None, None])] {
        let topics = ["a", "b"].map(|name| {
            CreatableTopic::default()
                .with_name(string(&format!("{name}{version}")))
                .with_num_partitions(2)
                .with_replication_factor(1)
        });
        let request = CreateTopicsRequest::default().with_topics(topics.to_vec());
        let response = connect(&server, "limited").await.call_at(request, version).await.unwrap();
        assert_eq!(errors(response.topics.iter().map(|topic| topic.error_code)), expected);
        assert!(response.throttle_time_ms > 0);
    }
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_far_over_the_rate_of_their_address_are_closed() {
    let server = Server::start(&[]).await;
    limit(&server, &[("ip", None)], "connection_creation_rate", 1.0).await;
    let attempts = (0..100).map(|_| Client::connect(server.address("PLAINTEXT"), "test"));
    let accepted = futures::future::join_all(attempts).await.iter().filter(|client| client.is_ok()).count();
    assert!((1..50).contains(&accepted), "{accepted}");
    server.node.stop().await;
}
