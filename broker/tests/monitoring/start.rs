//! `plimsoll dev`, `plimsoll container`, and the packaged configuration.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, MetadataRequest,
};
use kafka_protocol::protocol::StrBytes;
use rustix::process::Signal;
use wire::client::Client;

use super::process::{Process, cluster, started};
use super::requests::{coordinator, create, fetch, name, produce_until};
use crate::wait::{until, until_some};

/// Commits a transaction on a new topic, and waits for its marker, which the broker sends to itself.
async fn commit_transaction(client: &Client) {
    let (topic, id) = (create(client, "t", &[1], &[]).await, StrBytes::from_static_str("id"));
    produce_until(client, topic, 1, 0).await;
    coordinator(client, 1, &id).await;
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone().into()))
        .with_transaction_timeout_ms(60_000);
    let producer = until_some("there is a producer id", async || {
        client.call(init.clone()).await.ok().filter(|it| it.error_code == 0)
    })
    .await;
    let add = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(id.clone().into())
        .with_v3_and_below_producer_id(producer.producer_id)
        .with_v3_and_below_topics(vec![
            AddPartitionsToTxnTopic::default().with_name(name("t")).with_partitions(vec![0]),
        ]);
    client.call_at(add, 3).await.unwrap();
    let end =
        EndTxnRequest::default().with_transactional_id(id.into()).with_producer_id(producer.producer_id);
    assert_eq!(client.call_at(end.with_committed(true), 3).await.unwrap().error_code, 0);
    until("the marker is written", async || fetch(client, topic, 1).await.1 > 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_takes_overrides_and_an_advertised_address_that_it_cannot_reach_itself() {
    let mut node = Process::new();
    // Advertise an address, `mapped`, on which nothing listens. This simulates a container that advertises a host
    // port which it cannot reach itself.
    let (listen, mapped) = (node.address(), format!("{}:19092", node.host));
    let overrides = ["num.partitions=3", "transaction.state.log.num.partitions=1", "num.partition=4"];
    let mut arguments = vec!["dev", "--data-dir", "data", "--listen", &listen, "--advertise", &mapped];
    arguments.extend(overrides.iter().flat_map(|setting| ["--override", setting]));
    node.spawn(&arguments);
    node.until_logged(&["ready at", &mapped]).await;
    node.until_logged(&["not a known key", "\"num.partition\""]).await;
    let client = node.client().await;
    let topics = vec![MetadataRequestTopic::default().with_name(Some(name("new")))];
    let request = MetadataRequest::default().with_topics(Some(topics));
    until("the topic has three partitions", async || {
        let response = client.call(request.clone()).await.unwrap();
        assert_eq!(format!("{}:{}", response.brokers[0].host, response.brokers[0].port), mapped);
        response.topics[0].partitions.len() == 3
    })
    .await;
    commit_transaction(&client).await;

    node.stop(Signal::TERM).await;
    node.spawn(&["dev", "--data-dir", "data", "--listen", &listen, "--advertise", "localhost"]);
    node.until_logged(&["ready at localhost:9092"]).await;
    let broker = node.client().await.call(request).await.unwrap().brokers.remove(0);
    assert_eq!((broker.host.as_str(), broker.port), ("localhost", 9092));
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_refuses_bad_options_before_it_writes() {
    let node = Process::new();
    for (option, value, expected) in [
        ("--override", "num.partitions", "key=value"),
        ("--override", "num.partitions=many", "num.partitions"),
        ("--override", "authorizer.class.name=com.example.Own", "authorizer.class.name"),
        ("--override", "log.dirs=elsewhere", "--data-dir"),
        ("--override", "broker.id=2", "cannot override node.id"),
        ("--advertise", "0.0.0.0", "can connect to"),
        ("--advertise", "PLAINTEXT://localhost:9092", "HOST:PORT is expected"),
        ("--advertise", "localhost:99999", "HOST:PORT is expected"),
    ] {
        let error =
            node.refusal(&["dev", "--data-dir", "data", "--listen", &node.address(), option, value]).await;
        assert!(error.contains(expected), "{value}: {error}");
        assert!(!node.home.path().join("data").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_warns_only_of_a_misspelled_key() {
    let mut node = Process::new();
    let overrides = ["--override", "num.partitons=2", "--override", "num.network.threads=3"];
    node.spawn(&[&["dev", "--data-dir", "data", "--listen", &node.address()][..], &overrides].concat());
    node.until_logged(&["Plimsoll is ready"]).await;
    let log = node.log();
    let warnings = Vec::from_iter(log.lines().filter(|line| line.contains(" key=")));
    assert!(matches!(warnings[..], [line] if line.contains("Did you mean num.partitions?")), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_keeps_its_cluster_and_refuses_another() {
    let [mut node] = started(["broker,controller"], &[("CLUSTER_ID", "-L6g3nShT-eMCtK--X86sw")]).await;
    let topic = create(&node.client().await, "t", &[1], &[]).await;
    produce_until(&node.client().await, topic, 1, 0).await;
    node.stop(Signal::TERM).await;
    node.set(&[("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw")]);
    assert!(node.refusal(&["container"]).await.contains("belongs to cluster -L6g3nShT-eMCtK--X86sw"));
    node.variables.retain(|(name, _)| name != "CLUSTER_ID");
    node.start();
    node.until_ready().await;
    let client = node.client().await;
    until("the record is read", async || fetch(&client, topic, 0).await.1 > 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_founds_no_open_cluster_in_place_of_the_one_that_was_meant() {
    let mut node = Process::new();
    let data = node.data();
    // Set the listeners, so that a node that starts by mistake binds only this test's address.
    let listeners = format!("PLAINTEXT://{}", node.address());
    let common = [("KAFKA_LOG_DIRS", data.to_str().unwrap()), ("KAFKA_LISTENERS", &listeners)];
    for (name, value, expected) in [
        ("KAFKA_CFG_SASL_ENABLED_MECHANISMS", "PLAIN", "KAFKA_CFG_SASL_ENABLED_MECHANISMS"),
        ("KAFKA_CLIENT_PASSWORDS", "a-secret", "KAFKA_CLIENT_PASSWORDS"),
        ("KAFKA_ZOOKEEPER_CONNECT", "127.0.0.1:2181", "ZooKeeper mode"),
        ("KAFKA_PROCESS_ROLE", "broker", "Did you mean process.roles?"),
        ("KAFKA_AUTHORISER_CLASS_NAME", "a-secret", "Did you mean authorizer.class.name?"),
        ("KAFKA_ZOOKEEPER_SERVERS", "127.0.0.1", "zookeeper.servers is not a known key"),
    ] {
        node.variables.clear();
        node.set(&common);
        node.set(&[(name, value)]);
        let error = node.refusal(&["container", "--config", "server.properties"]).await;
        assert!(error.contains(expected) && !error.contains("a-secret"), "{name}: {error}");
        assert!(!data.exists());
    }

    node.variables.clear();
    node.set(&common);
    std::os::unix::fs::symlink("unmounted/server.properties", node.home.path().join("linked")).unwrap();
    assert!(node.refusal(&["container", "--config", "linked"]).await.contains("linked"));
    assert!(!data.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_packaged_configuration_has_all_three_coordinators() {
    let [mut node] = cluster(["broker,controller"], &[]);
    let packaged = include_str!("../../../ci/packages/plimsoll/server.properties");
    let directory = node.home.path().to_str().unwrap();
    let local = packaged.replace("127.0.0.1", &node.host).replace("/var/lib/plimsoll", directory);
    std::fs::write(node.home.path().join("server.properties"), local).unwrap();
    node.variables.clear();
    node.spawn(&["container", "--config", "server.properties", "--", "--standalone"]);
    node.until_ready().await;
    for (kind, key) in [(0, "group"), (1, "id"), (2, "group:AAECAwQFBgcICQoLDA0ODw:0")] {
        assert_eq!(coordinator(&node.client().await, kind, key).await, node.address());
    }
}
