//! Test helpers that start a combined broker and controller in this process, on free ports, and connect a client to
//! it.

use std::path::Path;
use std::time::Duration;

use broker::config::Properties;
use broker::node::Node;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{CreateTopicsRequest, FindCoordinatorRequest, ListOffsetsRequest};
use kafka_protocol::protocol::{Request, StrBytes};
use wire::client::Client;
use wire::ids::{BrokerId, DirectoryId, TopicId};

/// Formats `directory` as the log directory of a new node.
pub(crate) fn format(directory: &Path) {
    let identity = storage::MetaProperties {
        cluster_id: "test".to_owned(),
        node_id: BrokerId(1),
        directory_id: Some(DirectoryId::random()),
    };
    identity.write(directory).unwrap();
}

/// Starts a node with `directory` as its log directory.
pub(crate) async fn start(directory: &Path) -> (Node, Client) {
    start_with(directory, &[]).await
}

/// Like `start`, with `extra` properties that override the defaults.
pub(crate) async fn start_with(directory: &Path, extra: &[(&str, &str)]) -> (Node, Client) {
    let directory = directory.to_str().unwrap();
    let properties: Properties = [
        ("process.roles", "broker,controller"),
        ("node.id", "1"),
        ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", "1@127.0.0.1:0"),
        ("log.dirs", directory),
        ("log.dir.ballast.bytes", "0"),
        ("offsets.topic.replication.factor", "1"),
        ("offsets.topic.num.partitions", "2"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.num.partitions", "2"),
        ("transaction.state.log.min.isr", "1"),
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.num.partitions", "2"),
        ("share.coordinator.state.topic.min.isr", "1"),
    ]
    .iter()
    .chain(extra)
    .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
    .collect();
    let node = Node::start(properties).await.unwrap();
    let client = Client::connect(node.addresses()[0].1, "test").await.unwrap();
    (node, client)
}

/// Creates a topic with one partition, and waits until the broker leads it.
pub(crate) async fn create(client: &Client, topic: &'static str) -> TopicId {
    let created =
        CreatableTopic::default().with_name(text(topic)).with_num_partitions(1).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![created]).with_timeout_ms(60_000);
    let id = ask(client, request, |response| response.topics[0].error_code).await.topics[0].topic_id;
    await_leader(client, topic).await;
    TopicId(id)
}

/// Waits until the broker serves a topic's first partition. As in Kafka, this happens slightly after the metadata
/// first lists the broker as leader.
pub(crate) async fn await_leader(client: &Client, topic: &str) {
    const EARLIEST: i64 = -2;
    let partition = ListOffsetsPartition::default().with_timestamp(EARLIEST);
    let name = StrBytes::from_string(topic.to_owned()).into();
    let topic = ListOffsetsTopic::default().with_name(name).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    ask(client, request, |response| response.topics[0].partitions[0].error_code).await;
}

/// Finds the coordinator of a group (0) or a transactional id (1), which creates its internal topic.
pub(crate) async fn locate(client: &Client, kind: i8, key: &'static str) {
    let request =
        FindCoordinatorRequest::default().with_key_type(kind).with_coordinator_keys(vec![text(key)]);
    ask(client, request, |response| response.coordinators[0].error_code).await;
}

/// Retries until the request succeeds, because coordinators take a moment to load.
pub(crate) async fn ask<R: Request + Clone>(
    client: &Client,
    request: R,
    error: impl Fn(&R::Response) -> i16,
) -> R::Response {
    let answered = async {
        loop {
            let response = client.call(request.clone()).await.unwrap();
            if error(&response) == 0 {
                return response;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), answered).await.unwrap()
}

/// Converts a string to one of the protocol's string types.
pub(crate) fn text<T: From<StrBytes>>(text: &'static str) -> T {
    StrBytes::from_static_str(text).into()
}
