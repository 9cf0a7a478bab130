//! A follower that lacks a consumer's offset sends the consumer to the leader, which alone may reset it.

use kafka_protocol::ResponseError::{NotLeaderOrFollower, OffsetOutOfRange};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_response::PartitionData;

use crate::cluster::{Cluster, fetch, fetch_at, fetch_request, until};
use crate::one_node::text;

/// Two brokers in their own racks. Only the follower, broker 2, applies retention.
async fn start() -> Cluster {
    let cluster = Cluster::start_with(2, |id| {
        let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
        vec![
            ("broker.rack", format!("rack-{id}")),
            ("replica.selector.class", selector.to_owned()),
            ("log.retention.check.interval.ms", if id == 2 { "100" } else { "3600000" }.to_owned()),
        ]
    })
    .await;
    cluster.create_topic_on("t", &[1, 2]).await;
    cluster.produce_until_accepted("t", "first", 100).await;
    cluster
}

fn in_followers_rack(from: i64) -> FetchRequest {
    fetch_request("t", from).with_rack_id(text("rack-2"))
}

/// The error code and the preferred read replica.
fn direction(response: &PartitionData) -> (i16, i32) {
    assert_eq!(response.diverging_epoch.end_offset, -1);
    (response.error_code, response.preferred_read_replica.0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_is_catching_up_sends_consumers_to_the_leader() {
    let mut cluster = start().await;
    cluster.stop_member(2).await;
    for number in 0..5 {
        cluster.produce_until_accepted("t", &number.to_string(), 1_000_000).await;
    }
    cluster.configure((2, "t"), "follower.replication.throttled.replicas", "*").await;
    cluster.configure((4, "2"), "follower.replication.throttled.rate", "1").await;
    cluster.start_member(2).await;
    until("the follower serves what it has", async || cluster.high_watermark("t", 2).await.is_some()).await;

    let epoch = cluster.partition("t", 1).await.unwrap().leader_epoch;
    let (leader, follower) = (cluster.client(1).await, cluster.client(2).await);
    let sent_away = NotLeaderOrFollower.code();
    for (current, last_fetched) in [(-1, -1), (epoch, -1), (epoch, 0), (-1, epoch)] {
        for (isolation_level, session_epoch) in [(0, -1), (1, -1), (0, 0)] {
            let mut request =
                fetch_request("t", 5).with_isolation_level(isolation_level).with_session_epoch(session_epoch);
            let wanted = &mut request.topics[0].partitions[0];
            (wanted.current_leader_epoch, wanted.last_fetched_epoch) = (current, last_fetched);
            assert_eq!(direction(&fetch_at(&follower, request, 12).await), (sent_away, -1));
        }
    }
    assert_eq!(direction(&fetch_at(&follower, in_followers_rack(5), 12).await), (sent_away, 1));
    assert_eq!(direction(&fetch_at(&leader, in_followers_rack(5), 12).await), (0, -1));

    // The leader resets a consumer whose offset is too large for it as well.
    assert_eq!(direction(&fetch_at(&follower, in_followers_rack(99), 12).await), (sent_away, 1));
    assert_eq!(direction(&fetch_at(&leader, in_followers_rack(99), 12).await), (OffsetOutOfRange.code(), -1));

    // A replica that repairs its log learns that this one lacks the offset.
    let repair = fetch_request("t", 5).with_replica_id((-2).into());
    assert_eq!(fetch_at(&follower, repair, 12).await.error_code, OffsetOutOfRange.code());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_serves_the_records_that_expired_only_on_an_idle_follower() {
    let cluster = start().await;
    let (leader, follower) = (cluster.client(1).await, cluster.client(2).await);
    let ask_leader = async || direction(&fetch_at(&leader, in_followers_rack(0), 12).await);
    until("the leader names the follower", async || ask_leader().await == (0, 2)).await;

    cluster.configure((2, "t"), "retention.ms", "3000").await;
    until("the follower starts after the record", async || cluster.log_start("t", 2).await == Some(1)).await;
    assert_eq!(fetch(&follower, "t", 0).await.error_code, NotLeaderOrFollower.code());
    until("the leader keeps the consumer", async || ask_leader().await == (0, -1)).await;

    cluster.delete_records("t").await;
    assert_eq!(ask_leader().await, (OffsetOutOfRange.code(), -1));
    cluster.stop().await;
}
