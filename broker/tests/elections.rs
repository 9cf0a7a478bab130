//! Leader elections after brokers were down.

use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn leadership_goes_back_to_the_preferred_replica_by_itself() {
    let mut cluster =
        Cluster::start_with(2, |_| vec![("leader.imbalance.check.interval.seconds", "1".to_owned())]).await;
    cluster.create_topic_on("t", &[2, 1]).await;
    cluster.stop_member(2).await;
    cluster.produce_until_accepted("t", "meanwhile", 100).await;
    cluster.start_member(2).await;
    cluster.until_partition("broker 2 leads again", "t", |it| it.leader_id.0 == 2).await;
    cluster.produce_until_accepted("t", "after", 100).await;
    assert_eq!(cluster.read_all("t").await, ["meanwhile", "after"]);
    cluster.stop().await;
}

/// An out-of-sync replica is elected only once unclean leader election is enabled. When the former leader restarts,
/// it must truncate the records that the new leader lacks.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_lacks_records_leads_only_once_that_is_allowed() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic_on("t", &[2, 3]).await;
    cluster.produce_until_accepted("t", "on both", 100).await;
    cluster.stop_member(3).await;
    cluster.produce_until_accepted("t", "given up", 100).await;
    cluster.stop_member(2).await;
    cluster.start_member(3).await;
    cluster
        .until_partition("broker 3 is back, and nobody leads", "t", |it| {
            it.offline_replicas == [2] && it.leader_id.0 < 0
        })
        .await;

    cluster.configure((2, "t"), "unclean.leader.election.enable", "true").await;
    cluster.produce_until_accepted("t", "in its place", 100).await;
    cluster.start_member(2).await;
    cluster.until_partition("both are in sync", "t", |it| it.isr_nodes.len() == 2).await;
    cluster.stop_member(3).await;
    cluster.produce_until_accepted("t", "last", 100).await;
    assert_eq!(cluster.read_all("t").await, ["on both", "in its place", "last"]);
    cluster.stop().await;
}

/// A leader that restarts without its log must not be re-elected, even though it shut down cleanly.
#[tokio::test(flavor = "multi_thread")]
async fn a_last_leader_that_returns_without_its_log_does_not_lead() {
    let mut cluster = Cluster::start(3).await;
    for (topic, min_isr) in [("one", "1"), ("two", "2")] {
        cluster.create_topic_on(topic, &[2, 3]).await;
        cluster.configure((2, topic), "min.insync.replicas", min_isr).await;
        cluster.produce_until_accepted(topic, "before", 100).await;
    }
    cluster.stop_member(3).await;
    cluster.stop_member(2).await;
    for directory in ["one-0", "two-0"] {
        std::fs::remove_dir_all(cluster.member(2).disk.path().join(directory)).unwrap();
    }
    // Start broker 2 twice. The first start recreates the deleted logs as empty ones, so the second finds nothing
    // missing. Broker 2 must still not be elected, or the records would be lost.
    cluster.start_member(2).await;
    cluster.stop_member(2).await;
    cluster.start_member(2).await;
    cluster.start_member(3).await;
    for topic in ["one", "two"] {
        cluster.until_partition("both are in sync", topic, |it| it.isr_nodes.len() == 2).await;
        cluster.produce_until_accepted(topic, "after", 100).await;
        assert_eq!(cluster.read_all(topic).await, ["before", "after"]);
    }
    cluster.stop().await;
}

/// A log that lost only its topic id still has its records, so a lagging replica must not be elected instead.
#[tokio::test(flavor = "multi_thread")]
async fn a_last_leader_that_lost_only_its_topic_id_keeps_its_records() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic_on("t", &[2, 3]).await;
    cluster.produce_until_accepted("t", "on both", 100).await;
    cluster.stop_member(3).await;
    cluster.produce_until_accepted("t", "on one", 100).await;
    cluster.stop_member(2).await;
    std::fs::remove_file(cluster.member(2).disk.path().join("t-0/partition.metadata")).unwrap();
    cluster.start_member(3).await;
    cluster.start_member(2).await;
    cluster.until_partition("both are in sync", "t", |it| it.isr_nodes.len() == 2).await;
    assert_eq!(cluster.read_all("t").await, ["on both", "on one"]);
    cluster.stop().await;
}
