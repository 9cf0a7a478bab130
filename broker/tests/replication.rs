//! Replication: follower fetching, throttling, and failover from a dead broker.

use crate::cluster::{Cluster, fetch_at, fetch_request, until};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::{FetchRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use quotafs::fault::{Effect, Operation, Rule};

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// The leader sends a consumer to the replica in its rack, which serves what is committed (KIP-392).
#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_reads_from_the_replica_in_its_rack() {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let cluster = Cluster::start_with(2, |id| {
        vec![("broker.rack", format!("rack-{id}")), ("replica.selector.class", selector.to_owned())]
    })
    .await;
    cluster.create_topic("t", 2).await;
    cluster.produce_until_accepted("t", "first", 100).await;
    let leader = cluster.partition("t", 1).await.unwrap().leader_id.0;
    let near = 3 - leader;

    let fetch = async |broker: i32| {
        let wanted = FetchPartition::default().with_partition_max_bytes(1 << 20);
        let wanted = FetchTopic::default().with_topic(TopicName(text("t"))).with_partitions(vec![wanted]);
        let request = FetchRequest::default()
            .with_max_bytes(1 << 20)
            .with_session_epoch(-1)
            .with_rack_id(text(&format!("rack-{near}")))
            .with_topics(vec![wanted]);
        let mut response = cluster.client(broker).await.call_at(request, 11).await.unwrap();
        response.responses.remove(0).partitions.remove(0)
    };

    until("the leader names the replica in the rack", async || {
        fetch(leader).await.preferred_read_replica.0 == near
    })
    .await;
    until("that replica serves the record", async || {
        let answer = fetch(near).await;
        answer.preferred_read_replica.0 < 0 && answer.records.is_some_and(|records| !records.is_empty())
    })
    .await;
    cluster.stop().await;
}

/// A throttled, lagging replica catches up only after the throttle is removed. Other replicas are unaffected.
#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_replica_catches_up_once_it_may() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("t", 3).await;
    cluster.produce_until_accepted("t", "first", 100).await;
    cluster.stop_member(3).await;
    for number in 0..3 {
        cluster.produce_until_accepted("t", &format!("{number}"), 1_000_000).await;
    }
    cluster.configure((2, "t"), "follower.replication.throttled.replicas", "0:3").await;
    cluster.configure((4, "3"), "follower.replication.throttled.rate", "1").await;
    cluster.start_member(3).await;
    cluster.produce_until_accepted("t", "last", 1_000_000).await;
    let in_sync = async || cluster.partition("t", 1).await.unwrap().isr_nodes.len();
    assert_eq!(in_sync().await, 2, "a byte a second is not enough");
    cluster.configure((4, "3"), "follower.replication.throttled.rate", "1000000000").await;
    until("the third replica is in sync", async || in_sync().await == 3).await;
    cluster.stop().await;
}

/// A dead broker is replaced without waiting for its session to expire. Sessions last an hour here, so the test
/// passes only if the controller detects that the broker's port is closed.
#[tokio::test(flavor = "multi_thread")]
async fn a_dead_broker_is_replaced_before_its_session_ends() {
    let hour = || vec![("broker.session.timeout.ms", "3600000".to_owned())];
    let mut cluster = Cluster::start_with(3, |_| hour()).await;
    cluster.stop_member(3).await;
    let life = cluster.start_mortal_member(3).await;
    cluster.create_topic_on("t", &[3, 1, 2]).await;
    cluster.produce_until_accepted("t", "before", 100).await;
    life.shutdown_background();
    cluster.bury(3);
    cluster.produce_until_accepted("t", "after", 100).await;
    assert_eq!(cluster.read_all("t").await, ["before", "after"]);
    cluster.stop().await;
}

/// Counts the established TCP connections to a listener on 127.0.0.1.
fn connections_to(address: std::net::SocketAddr) -> usize {
    let local = format!("0100007F:{:04X}", address.port());
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let rows = table.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    rows.filter(|fields| fields[1] == local && fields[3] == "01").count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_fetches_over_num_replica_fetchers_connections() {
    use kafka_protocol::messages::CreatePartitionsRequest;
    use kafka_protocol::messages::create_partitions_request::*;

    let cluster = Cluster::start_with(2, |_| vec![("num.replica.fetchers", "3".to_owned())]).await;
    cluster.create_topic_on("t", &[1, 2]).await;
    cluster.create_topic_on("wide", &[1, 2]).await;
    let replicas = CreatePartitionsAssignment::default().with_broker_ids(vec![1.into(), 2.into()]);
    let wide = CreatePartitionsTopic::default().with_name(TopicName(text("wide"))).with_count(8);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![wide.with_assignments(Some(vec![replicas; 7]))])
        .with_timeout_ms(30_000);
    assert_eq!(cluster.client(1).await.call(request).await.unwrap().results[0].error_code, 0);
    until("there are three fetchers", async || connections_to(cluster.address(1)) == 3).await;
    let counts = [5, 1, 8, 2];
    for (offset, count) in (0..).zip(counts) {
        cluster.configure((4, ""), "num.replica.fetchers", &count.to_string()).await;
        assert_eq!(cluster.produce("t", &count.to_string(), 100).await.unwrap(), offset);
        until("the fetchers are replaced", async || connections_to(cluster.address(1)) == count).await;
    }
    cluster.produce("t", "last", 100).await.unwrap();
    assert_eq!(cluster.partition("t", 1).await.unwrap().isr_nodes.len(), 2);
    assert_eq!(cluster.read_all("t").await, ["5", "1", "8", "2", "last"]);
    cluster.stop().await;
}

/// A fetch with a follower's broker id but an unregistered broker epoch must not push the real follower out of the
/// ISR. A broker that was restored from a backup into another cluster may send such fetches to its original leader.
#[tokio::test(flavor = "multi_thread")]
async fn fetches_with_an_unregistered_epoch_do_not_displace_the_follower() {
    let cluster = Cluster::start(2).await;
    cluster.create_topic_on("t", &[1, 2]).await;
    cluster.produce_until_accepted("t", "first", 100).await;

    let client = cluster.client(1).await;
    let metadata = client.call(MetadataRequest::default().with_topics(None)).await.unwrap();
    let wanted = FetchPartition::default().with_fetch_offset(1).with_partition_max_bytes(1 << 20);
    let wanted =
        FetchTopic::default().with_topic_id(metadata.topics[0].topic_id).with_partitions(vec![wanted]);
    let request = FetchRequest::default()
        .with_replica_state(ReplicaState::default().with_replica_id(2.into()).with_replica_epoch(1 << 40))
        .with_topics(vec![wanted]);
    assert_eq!(client.call(request).await.unwrap().responses[0].partitions[0].error_code, 0);

    assert_eq!(cluster.produce("t", "second", 100).await.unwrap(), 1);
    assert_eq!(cluster.partition("t", 1).await.unwrap().isr_nodes.len(), 2);
    cluster.stop().await;
}

/// The follower needs the leader's log start offset, and no later write makes the leader send it.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_truncates_rejoins_an_idle_leader_with_a_later_start() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic_on("t", &[2, 3]).await;
    cluster.configure((2, "t"), "min.insync.replicas", "1").await;
    cluster.configure((2, "t"), "unclean.leader.election.enable", "true").await;
    cluster.produce_until_accepted("t", "on both", 100).await;
    cluster.produce_until_accepted("t", "on both too", 100).await;
    cluster.stop_member(3).await;
    cluster.produce_until_accepted("t", "diverges", 100).await;
    cluster.stop_member(2).await;
    cluster.start_member(3).await;
    cluster.until_partition("the shorter log leads", "t", |it| it.leader_id.0 == 3).await;
    cluster.plimsoll(1, &["topic", "trim", "t", "--offsets", "0=1", "--yes"]).await.unwrap();

    cluster.start_member(2).await;
    cluster.until_partition("the follower rejoins", "t", |it| it.isr_nodes.len() == 2).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_follower_learns_of_its_leaders_retention() {
    let interval = |id| if id == 1 { "100" } else { "3600000" }.to_owned();
    let cluster = Cluster::start_with(2, |id| vec![("log.retention.check.interval.ms", interval(id))]).await;
    cluster.create_topic_on("t", &[1, 2]).await;
    cluster.produce_until_accepted("t", "expires", 100).await;
    cluster.configure((2, "t"), "retention.ms", "3000").await;

    until("the follower starts after the record", async || cluster.log_start("t", 2).await == Some(1)).await;
    cluster.delete_records("t").await;
    cluster.stop().await;
}

/// The leader commits alone, so its high watermark has moved on by the time of each fetch (KAFKA-4485).
async fn move_to_a_slow_follower_under_steady_writes(leader_bytes_per_s: &str) {
    let mut cluster = Cluster::start(2).await;
    cluster.create_topic_on("t", &[1]).await;
    cluster.configure((2, "t"), "leader.replication.throttled.replicas", "*").await;
    cluster.configure((4, "1"), "leader.replication.throttled.rate", leader_bytes_per_s).await;
    cluster.produce_until_accepted("t", "first", 100).await;
    let slow = Rule::new("slow", Effect::DelayMs(500)).on([Operation::Write]).at("**/t-0/*.log");
    cluster.member(2).disk.faults().add(slow).unwrap();

    let write = async || loop {
        cluster.produce("t", "steady", 100).await.unwrap();
    };
    let join = async {
        cluster.reassign("t", &[1, 2]).await;
        cluster.until_partition("the follower joins", "t", |it| it.isr_nodes.len() == 2).await;
    };
    tokio::select! {
        () = join => {}
        () = write() => {}
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_follower_that_keeps_up_joins_the_isr_under_steady_writes() {
    move_to_a_slow_follower_under_steady_writes("1000000000").await;
}

/// The follower's first fetch exhausts the quota for good.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_the_high_watermark_waits_for_is_not_throttled() {
    move_to_a_slow_follower_under_steady_writes("1").await;
}

/// Kafka's followers discard a full fetch that omits a partition, and so stop for all their other partitions too.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_fetch_lists_a_throttled_partition_without_records() {
    let mut cluster = Cluster::start(2).await;
    cluster.create_topic_on("t", &[1, 2]).await;
    cluster.configure((2, "t"), "leader.replication.throttled.replicas", "*").await;
    cluster.configure((4, "1"), "leader.replication.throttled.rate", "1").await;
    cluster.stop_member(2).await;
    cluster.produce_until_accepted("t", "first", 100_000).await;
    let leader = cluster.client(1).await;
    for session_epoch in [-1, 0] {
        until("the quota is exhausted", async || {
            let request = fetch_request("t", 0).with_replica_id(2.into()).with_session_epoch(session_epoch);
            let response = fetch_at(&leader, request, 11).await;
            assert_eq!((response.error_code, response.high_watermark), (0, 1));
            response.records.unwrap().is_empty()
        })
        .await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_consumer_is_sent_away_from_a_follower() {
    let cluster = Cluster::start(2).await;
    cluster.create_topic_on("t", &[1, 2]).await;
    cluster.produce_until_accepted("t", "first", 100).await;
    let refused = ResponseError::NotLeaderOrFollower.code();
    for (broker, version, expected) in [(1, 10, 0), (2, 10, refused), (2, 11, 0)] {
        let response = fetch_at(&cluster.client(broker).await, fetch_request("t", 0), version).await;
        assert_eq!(response.error_code, expected, "version {version} on broker {broker}");
    }
    cluster.stop().await;
}
