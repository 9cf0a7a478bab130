//! Altering and describing configs.

use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use wire::client::Client;

use super::{BROKER, CLIENT_METRICS, Server, TOPIC, alter, one_node, set, string, until};

fn resource((kind, name): (i8, &str)) -> DescribeConfigsResource {
    DescribeConfigsResource::default().with_resource_type(kind).with_resource_name(string(name))
}

async fn value(client: &Client, of: (i8, &str), key: &str) -> Option<String> {
    let response =
        client.call(DescribeConfigsRequest::default().with_resources(vec![resource(of)])).await.unwrap();
    let config = response.results[0].configs.iter().find(|config| *config.name == *key)?;
    config.value.as_ref().map(ToString::to_string)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_change_gets_kafkas_error() {
    let server = Server::start(&[]).await;
    one_node::create(&server.client, "t").await;

    for (resource, key, value, expected) in [
        ((TOPIC, "t"), "leader.replication.throttled.replicas", "1", InvalidConfig),
        ((TOPIC, "t"), "cleanup.policy", "delete,,compact", InvalidConfig),
        ((TOPIC, "t"), "remote.storage.enable", "true", InvalidConfig),
        ((TOPIC, "missing"), "retention.ms", "soon", InvalidConfig),
        ((TOPIC, "missing"), "retention.ms", "1", UnknownTopicOrPartition),
        ((TOPIC, "a b"), "retention.ms", "1", InvalidTopicException),
        ((TOPIC, ""), "retention.ms", "1", InvalidRequest),
        ((BROKER, "1"), "node.id", "2", InvalidRequest),
        ((BROKER, "1"), "num.io.threads", "0", InvalidRequest),
        ((BROKER, "1"), "listeners", "CONTROLLER://127.0.0.1:0", InvalidRequest),
        ((BROKER, "1"), "listener.security.protocol.map", "PLAINTEXT:SSL", InvalidRequest),
        ((BROKER, ""), "log.dir.watermark.low.ratio", "0.99", InvalidRequest),
        ((BROKER, ""), "sasl.kerberos.min.time.before.relogin", "58000", InvalidRequest),
        ((BROKER, "9"), "message.max.bytes", "1", InvalidRequest),
        ((CLIENT_METRICS, "s"), "interval.ms", "99", InvalidRequest),
        ((CLIENT_METRICS, "s"), "colour", "red", InvalidRequest),
        ((CLIENT_METRICS, "s"), "match", "client_id=a)(b", InvalidConfig),
        ((CLIENT_METRICS, "s"), "match", "colour=red", InvalidConfig),
    ] {
        assert_eq!(set(&server.client, resource, key, value).await, Some(expected), "{resource:?} {key}");
    }

    let half = ["1:1,", "2:2,"]
        .map(|replica| (0..3_000).map(|index| format!("{index}{replica}")).collect::<String>());
    for (replicas, expected) in half.iter().zip([None, Some(InvalidConfig)]) {
        let appended = [("leader.replication.throttled.replicas", replicas.as_str())];
        assert_eq!(
            alter(&server.client, (TOPIC, "t"), 2, &appended).await,
            expected,
            "too long after APPEND"
        );
    }

    let change = async |operation, configs| alter(&server.client, (TOPIC, "t"), operation, configs).await;
    assert_eq!(change(2, &[("retention.ms", "1")]).await, Some(InvalidConfig));
    assert_eq!(change(0, &[("retention.ms", "1"), ("retention.ms", "2")]).await, Some(InvalidRequest));
    assert_eq!(
        change(0, &[("min.compaction.lag.ms", "9"), ("max.compaction.lag.ms", "8")]).await,
        Some(InvalidConfig)
    );
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn values_are_described_in_canonical_form_on_both_listeners() {
    let server = Server::start(&[]).await;
    let controller = server.controller().await;
    one_node::create(&server.client, "t").await;
    for (resource, key, given, described) in [
        ((TOPIC, "t"), "preallocate", " TRUE", "true"),
        ((TOPIC, "t"), "min.cleanable.dirty.ratio", "1", "1.0"),
        ((TOPIC, "t"), "local.retention.ms", "+5", "5"),
        ((BROKER, ""), "num.io.threads", "16", "16"),
        ((BROKER, "1"), "sasl.kerberos.min.time.before.relogin", "58000", "58000"),
        ((BROKER, "1"), "producer.id.expiration.ms", "1000", "1000"),
        ((CLIENT_METRICS, "s"), "metrics", "a, b", "a,b"),
    ] {
        assert_eq!(set(&controller, resource, key, given).await, None, "{key}");
        for client in [&server.client, &controller] {
            until(async || value(client, resource, key).await.as_deref() == Some(described)).await;
        }
    }
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_does_not_grow_without_limit() {
    let server = Server::start(&[]).await;
    let request =
        DescribeConfigsRequest::default().with_resources(vec![resource((CLIENT_METRICS, "s")); 2_001]);
    let results = server.client.call(request).await.unwrap().results;
    assert_eq!((results[1_999].error_code, results[2_000].error_code), (0, PolicyViolation.code()));
    server.node.stop().await;
}
