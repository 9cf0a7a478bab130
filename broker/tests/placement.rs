//! Which brokers get the replicas of a new topic.

use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn replicas_lie_in_different_racks() {
    let cluster = Cluster::start_with(3, |id| vec![("broker.rack", format!("rack-{}", id / 3))]).await;
    for topic in ["a", "b", "c", "d", "e", "f"] {
        cluster.create_topic(topic, 2).await;
        cluster
            .until_partition("the only broker of its rack has one", topic, |it| {
                it.replica_nodes.contains(&3.into())
            })
            .await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_is_down_gets_a_replica_only_where_too_few_are_up() {
    let mut cluster = Cluster::start(3).await;
    cluster.stop_member(3).await;
    for topic in ["a", "b", "c"] {
        cluster.create_topic(topic, 2).await;
        cluster.until_partition("two that are up have it", topic, |it| it.isr_nodes.len() == 2).await;
    }
    cluster.create_topic("t", 3).await;
    cluster.produce_until_accepted("t", "first", 100).await;
    cluster.start_member(3).await;
    cluster.until_partition("the third catches up", "t", |it| it.isr_nodes.len() == 3).await;
    cluster.stop().await;
}
