//! Tests that a snapshot replaces the beginning of the metadata log.

use crate::cluster::{Cluster, until};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::client::Client;

/// Whether a fetch from the start of the metadata log is redirected to a snapshot.
async fn is_cut(cluster: &Cluster) -> bool {
    let topic = FetchTopic::default().with_partitions(vec![FetchPartition::default()]);
    let controller = Client::connect(cluster.controller.as_str(), "test").await.unwrap();
    let response =
        controller.call(FetchRequest::default().with_max_bytes(1).with_topics(vec![topic])).await.unwrap();
    response.responses[0].partitions[0].snapshot_id.end_offset > 0
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_begin_with_a_snapshot_and_keep_the_topics_that_came_after_it() {
    let mut cluster = Cluster::start(2).await;
    cluster.create_topic_on("older", &[2]).await;
    cluster.produce_until_accepted("older", "a", 100).await;
    cluster.stop_member(2).await;
    let mut changes = 0;
    until("the log's beginning is gone", async || {
        changes += 1;
        let long = vec![format!("{}:1000000000", 1_000_000_000 + changes); 1_400].join(",");
        cluster.configure((2, "older"), "leader.replication.throttled.replicas", &long).await;
        is_cut(&cluster).await
    })
    .await;
    cluster.create_topic_on("newer", &[1]).await;
    cluster.produce_until_accepted("newer", "b", 100).await;

    cluster.stop_member(1).await;
    for id in [1, 2] {
        cluster.start_member(id).await;
    }
    assert_eq!(cluster.read_all("older").await, ["a"]);
    assert_eq!(cluster.read_all("newer").await, ["b"]);
    cluster.stop().await;
}
