//! A deletion reaches every broker, also one that was down.

use crate::cluster::{Cluster, until};

/// A broker that was down during the deletion deletes its replica when it restarts.
#[tokio::test(flavor = "multi_thread")]
async fn a_topic_is_deleted_by_brokers_that_come_back() {
    let mut cluster = Cluster::start(2).await;
    cluster.create_topic("t", 2).await;
    cluster.produce_until_accepted("t", "a", 100).await;
    let replica = cluster.member(2).disk.path().join("t-0");
    until("the replica is there", async || replica.exists()).await;
    cluster.stop_member(2).await;
    cluster.delete_topic("t", 1).await;
    assert!(replica.exists());
    cluster.start_member(2).await;
    until("the replica is gone", async || !replica.exists()).await;
    cluster.stop().await;
}

/// The follower's log ends before the leader's log start offset, so it resumes from that offset.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_whose_next_records_were_deleted_gets_in_sync_again() {
    let mut cluster = Cluster::start(2).await;
    cluster.create_topic("t", 2).await;
    cluster.produce_until_accepted("t", "a", 100).await;
    cluster.stop_member(2).await;
    cluster.produce_until_accepted("t", "b", 100).await;
    cluster.produce_until_accepted("t", "c", 100).await;
    cluster.delete_records("t").await;
    cluster.start_member(2).await;
    let in_sync = async || cluster.partition("t", 1).await.is_some_and(|it| it.isr_nodes.len() == 2);
    until("both replicas are in sync", in_sync).await;
    cluster.stop().await;
}

/// `DeleteRecords` must reach the followers before it returns, even on an idle partition, so that a leader change
/// cannot bring the records back.
#[tokio::test(flavor = "multi_thread")]
async fn records_are_deleted_on_every_replica_before_the_answer() {
    let cluster = Cluster::start(2).await;
    cluster.create_topic("t", 2).await;
    cluster.produce_until_accepted("t", "a", 100).await;
    let in_sync = async || cluster.partition("t", 1).await.is_some_and(|it| it.isr_nodes.len() == 2);
    until("both replicas are in sync", in_sync).await;
    for id in [1, 2] {
        until("all is told", async || cluster.high_watermark("t", id).await == Some(1)).await;
    }
    cluster.delete_records("t").await;
    for id in [1, 2] {
        until("the replica answers", async || {
            let start = cluster.log_start("t", id).await;
            assert!(start.is_none_or(|start| start == 1), "on broker {id} the log begins at {start:?}");
            start.is_some()
        })
        .await;
    }
    cluster.stop().await;
}
