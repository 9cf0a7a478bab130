//! The content and the volume of a node's log.

use kafka_protocol::ResponseError::MessageTooLarge;
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::protocol::StrBytes;
use rustix::process::Signal;
use wire::client::Client;

use super::process::{cluster, started};
use super::requests::{create, produce, produce_request, produce_until};

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_start_and_stop_one_after_the_other_log_no_error() {
    let mut nodes = cluster(["broker,controller"; 3], &[]);
    // Start the cluster twice. The second time, voters find their state on disk and start elections before their
    // peers are up.
    for _ in 0..2 {
        nodes[0].start();
        nodes[0].until_response("/health/ready", 503, "waiting for the controller").await;
        nodes[1].start();
        nodes[1].until_ready().await;
        nodes[2].start();
        for node in &nodes {
            node.until_ready().await;
        }
        nodes[2].stop(Signal::TERM).await;
        for node in &mut nodes[..2] {
            node.stop(Signal::KILL).await;
        }
        for node in &nodes {
            assert!(!node.log().contains(" ERROR "), "{}", node.log());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_request_is_logged_with_client_and_partition_and_its_repeats_are_counted() {
    let [mut node] = started(["broker,controller"], &[]).await;
    let topic = create(&node.client().await, "orders", &[1], &[("max.message.bytes", "2000")]).await;
    produce_until(&node.client().await, topic, 1, 0).await;
    // Send each request on a new connection, to check that the failures count as repeats even though the client port
    // differs.
    for _ in 0..49 {
        assert_eq!(produce(&node.client().await, topic, 5, 1).await, MessageTooLarge.code());
    }
    let client = node.client().await;
    client.send(produce_request(topic, 5, 0)).await.unwrap();
    node.until_logged(&["closed a connection", "client=\"the-client\""]).await;
    node.stop(Signal::TERM).await;
    let log = node.log();
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains("MESSAGE_TOO_LARGE")));
    let parts = ["request failed", "api=\"Produce\"", "client=\"the-client\"", "partition=\"orders-0\""];
    assert!(lines.iter().all(|line| parts.iter().all(|part| line.contains(part))), "{log}");
    let suppressed =
        |line: &&str| line.split_once("suppressed=").map_or(1, |(_, count)| count.parse().unwrap());
    assert_eq!(lines.iter().map(suppressed).sum::<usize>(), 50, "{log}");
    assert!(lines.len() < 25, "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handlers_line_names_its_request_and_client() {
    let [node] = started(["broker,controller"], &[("KAFKA_DEFAULT_REPLICATION_FACTOR", "3")]).await;
    let client = Client::connect(node.address(), "two\nlines").await.unwrap();
    let topic = MetadataRequestTopic::default().with_name(Some(StrBytes::from("orders").into()));
    client.call(MetadataRequest::default().with_topics(Some(vec![topic]))).await.unwrap();
    node.until_logged(&[r#"request{api="Metadata" client="two\nlines" peer="#, "a topic was not created"])
        .await;
}
