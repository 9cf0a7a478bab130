//! Tests of the disk usage watermarks and the actions that each triggers by default.

use broker::node::Node;

use super::support::*;
use crate::cluster::{Cluster, until};

/// Creates single-replica topics until `is_expected` accepts the placement of six in a row.
async fn until_placed(cluster: &Cluster, prefix: &str, is_expected: impl AsyncFn(&str) -> bool) {
    let (mut number, mut in_a_row) = (0, 0);
    until("six topics in a row are placed as expected", async || {
        let topic = format!("{prefix}{number}");
        cluster.create_topic(&topic, 1).await;
        cluster.produce_until_accepted(&topic, "key", 1).await;
        (number, in_a_row) = (number + 1, if is_expected(&topic).await { in_a_row + 1 } else { 0 });
        assert!(number < 20);
        in_a_row == 6
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_replicas_avoid_a_broker_past_a_watermark_unless_it_is_needed() {
    let cluster = start(2).await;
    leave_free(disk(&cluster, 2), LOW);
    until_directory(&cluster, 2, 0, "watermark_level", "low").await;
    let is_on = async |topic: &str, id: i32| cluster.partition(topic, 1).await.unwrap().replica_nodes == [id];
    until_placed(&cluster, "first", async |topic| is_on(topic, 1).await).await;
    cluster.create_topic("both", 2).await;

    leave_free(disk(&cluster, 1), CRITICAL);
    until_directory(&cluster, 1, 0, "watermark_level", "critical").await;
    until_placed(&cluster, "second", async |topic| is_on(topic, 2).await).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_replicas_avoid_a_directory_past_a_watermark() {
    let (cluster, disks) = start_with_two_disks().await;
    leave_free(&disks[0], LOW);
    until_directory(&cluster, 1, 0, "watermark_level", "low").await;
    until_placed(&cluster, "t", async |topic| disks[1].path().join(format!("{topic}-0")).exists()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn by_default_nothing_is_throttled_moved_or_deleted() {
    let cluster = start(2).await;
    write(&cluster, "t", &[1], 3).await;
    leave_free(disk(&cluster, 1), CRITICAL);
    until_directory(&cluster, 1, 0, "watermark_level", "critical").await;
    for offset in 12..24 {
        cluster.produce("t", &offset.to_string(), RECORD_BYTES).await.unwrap();
    }
    // Raise the disk watermarks at run time, highest first, so that low <= high <= critical always holds.
    for (mark, next) in [("critical", "high"), ("high", "low"), ("low", "normal")] {
        cluster.configure(ALL_BROKERS, &format!("log.dir.watermark.{mark}.ratio"), "1").await;
        until_directory(&cluster, 1, 0, "watermark_level", next).await;
    }
    assert_eq!(cluster.partition("t", 1).await.unwrap().replica_nodes, [1]);
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..24));
    cluster.stop().await;
}

#[tokio::test]
async fn watermarks_out_of_order_stop_the_start() {
    let properties = [("node.id", "1"), ("process.roles", "broker"), ("log.dir.watermark.low.ratio", "0.99")];
    let error =
        Node::start(properties.map(|(key, value)| (key.into(), value.into())).into()).await.unwrap_err();
    assert!(error.to_string().contains("at least log.dir.watermark.low.ratio"), "{error}");
}
