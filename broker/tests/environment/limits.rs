//! Limits that listeners share, and the errors that a node reports when it cannot write.

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, TopicName};
use rustix::process::{Resource, Rlimit, Signal, prlimit};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use wire::client::Client;

use super::{BOTH, create_topic, has_problem};
use crate::monitoring::process::{Process, started};
use crate::wait::{until, until_some};

async fn controller_responds(node: &Process) {
    let address = format!("{}:9093", node.host);
    let mut clients = Vec::new();
    for _ in 0..5 {
        let connect = async || Client::connect(&address, "controller").await.ok();
        clients.push(until_some("the controller accepts a connection", connect).await);
    }
}

async fn connections(node: &Process, count: usize) -> Vec<TcpStream> {
    let mut streams = Vec::new();
    for _ in 0..count {
        streams.push(TcpStream::connect(node.address()).await.unwrap());
    }
    streams
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_leave_the_controller_its_connections() {
    let [node] = started([BOTH], &[("KAFKA_MAX_CONNECTIONS", "20")]).await;
    let _clients = connections(&node, 30).await;
    node.until_logged(&["connection limit reached", "PLAINTEXT"]).await;
    controller_responds(&node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_leave_the_controller_its_descriptors() {
    let [node] = started([BOTH], &[]).await;
    prlimit(Some(node.pid()), Resource::Nofile, Rlimit { current: Some(256), maximum: Some(256) }).unwrap();
    let _clients = connections(&node, 300).await;
    node.until_logged(&["the limit of open files is near"]).await;
    let mut scrapers = Vec::new();
    for _ in 0..100 {
        scrapers.push(TcpStream::connect((&*node.host, 9404)).await.unwrap());
    }
    controller_responds(&node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_leave_the_controller_its_request_memory() {
    let [node] = started([BOTH], &[("KAFKA_QUEUED_MAX_REQUEST_BYTES", "100000")]).await;
    let mut clients = connections(&node, 8).await;
    for client in &mut clients {
        client.write_all(&[&1_000_000_u32.to_be_bytes()[..], &[0; 40_000]].concat()).await.unwrap();
    }
    until("the budget is used up", async || node.metric("queued_request_bytes").await >= Some(100_000.0))
        .await;
    controller_responds(&node).await;
    assert!(node.metric("queued_request_bytes").await >= Some(100_000.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_that_cannot_write_is_reported() {
    let settings = [("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "2"), ("KAFKA_MIN_INSYNC_REPLICAS", "2")];
    let mut nodes = started([BOTH, "broker"], &settings).await;
    create_topic(&nodes[0], "t", 1).await;
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName("t".into()))
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let request = OffsetCommitRequest::default().with_group_id(GroupId("g".into())).with_topics(vec![topic]);
    let client = nodes[0].client().await;
    let commit =
        async || client.call_at(request.clone(), 8).await.unwrap().topics[0].partitions[0].error_code;
    let find = FindCoordinatorRequest::default().with_key("g".into());
    until("there is a coordinator", async || client.call_at(find.clone(), 3).await.unwrap().error_code == 0)
        .await;

    nodes[1].stop(Signal::TERM).await;
    until("commits are refused", async || commit().await == 15).await;
    nodes[0].until_response("/health", 503, "cannot write __consumer_offsets-0").await;
    nodes[0].until_status("it is a problem", |status| has_problem(status, "coordinator cannot write")).await;
    nodes[0].until_ready().await;

    nodes[1].start();
    until("commits succeed", async || commit().await == 0).await;
    assert_eq!(nodes[0].get("/health").await.unwrap().0, 200);
}
