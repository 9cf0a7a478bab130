//! A log directory fills: what producers, operators and the other brokers see of it.

mod cluster;

use cluster::{Cluster, until};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DescribeClusterRequest;

const MIB: usize = 1 << 20;

/// Leadership moves to a replica with space, no acknowledged record is lost, and the full replica takes part
/// again by itself once it has space.
#[tokio::test(flavor = "multi_thread")]
async fn another_replica_leads_until_there_is_space_again() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("t", 3).await;
    cluster.produce_until_accepted("t", "before", 100).await;
    let full = cluster.partition("t", 1).await.unwrap().leader_id.0;
    cluster.member(full).leave_free(MIB as u64);
    let mut sent = vec!["before".to_owned()];
    for number in 0..8 {
        let value = format!("record {number}");
        cluster.produce_until_accepted("t", &value, MIB / 2).await;
        sent.push(value);
    }
    assert_ne!(cluster.partition("t", 1).await.unwrap().leader_id.0, full);
    // `kafka-log-dirs` asks no broker that is not in this list.
    let listed = cluster.client(1).await.call(DescribeClusterRequest::default()).await.unwrap();
    assert_eq!(listed.brokers.len(), 3);

    cluster.member(full).enlarge();
    until("the replica is in sync again", async || {
        cluster.partition("t", 1).await.unwrap().isr_nodes.len() == 3
    })
    .await;
    assert_eq!(cluster.read_all("t").await, sent);
    cluster.stop().await;
}

/// Without another replica, the producer is told whose disk is full and what to do. Deleting a topic does it,
/// with no restart, also of the broker that is the only controller.
#[tokio::test(flavor = "multi_thread")]
async fn a_lone_broker_says_what_to_do_and_goes_on_after_it() {
    let mut cluster = Cluster::start(1).await;
    for (topic, batches) in [("kept", 1), ("deleted", 20)] {
        cluster.create_topic(topic, 1).await;
        for _ in 0..batches {
            cluster.produce_until_accepted(topic, "first", 4 * MIB / 5).await;
        }
    }
    cluster.member(1).leave_free(0);
    let mut refused = None;
    until("a producer is refused", async || {
        refused = cluster.produce("kept", "refused", MIB / 2).await.err();
        refused.as_ref().is_some_and(|refused| refused.error == ResponseError::KafkaStorageError)
    })
    .await;
    let message = refused.unwrap().message;
    let directory = cluster.member(1).disk.path().display().to_string();
    assert!(
        message.contains(&directory) && message.contains("broker 1") && message.contains("Delete"),
        "{message}"
    );

    // The same after a restart: the broker comes up although its disk is full.
    cluster.stop_member(1).await;
    cluster.start_member(1).await;
    let refused = cluster.produce("kept", "refused", MIB / 2).await.unwrap_err();
    assert!(refused.error.is_retriable());

    cluster.delete_topic("deleted", 1).await;
    cluster.produce_until_accepted("kept", "after", 100).await;
    assert_eq!(cluster.read_all("kept").await, ["first", "after"]);
    cluster.stop().await;
}

/// With every disk full, the controller's too, any broker still takes a deletion, and all come back by
/// themselves.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_without_any_space_is_relieved_through_any_broker() {
    let cluster = Cluster::start(3).await;
    cluster.create_topic("kept", 3).await;
    cluster.create_topic("deleted", 3).await;
    cluster.produce_until_accepted("kept", "first", 100).await;
    for _ in 0..20 {
        cluster.produce_until_accepted("deleted", "first", 4 * MIB / 5).await;
    }
    for member in &cluster.members {
        member.leave_free(0);
    }
    until("no broker takes records", async || {
        let refused = cluster.produce("kept", "refused", MIB / 2).await;
        refused.is_err_and(|refused| refused.error == ResponseError::KafkaStorageError)
    })
    .await;
    cluster.delete_topic("deleted", 3).await;
    cluster.produce_until_accepted("kept", "after", 100).await;
    assert_eq!(cluster.read_all("kept").await, ["first", "after"]);
    cluster.stop().await;
}
