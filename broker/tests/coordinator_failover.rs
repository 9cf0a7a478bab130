//! A coordinator that takes over a log whose end is not committed.

use kafka_protocol::ResponseError::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::protocol::StrBytes;
use quotafs::fault::{Effect, Operation, Rule};

use crate::cluster::{Cluster, until};

const OFFSETS: &str = "__consumer_offsets";

async fn join(cluster: &Cluster, coordinator: i32, member_id: &'static str) -> i16 {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(StrBytes::from("app").into())
        .with_member_id(member_id.into())
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![StrBytes::from("t").into()]))
        .with_topic_partitions(Some(Vec::new()));
    cluster.client(coordinator).await.call(request).await.unwrap().error_code
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_coordinator_confirms_no_member_that_is_not_committed() {
    let properties = [
        ("offsets.commit.timeout.ms", "1000"),
        ("log.dir.stall.timeout.ms", "600000"),
        ("replica.lag.time.max.ms", "600000"),
    ];
    let mut cluster =
        Cluster::start_with(3, |_| properties.map(|(key, value)| (key, value.to_owned())).into()).await;
    cluster.create_topic_on("t", &[1]).await;
    cluster.create_topic_on(OFFSETS, &[2, 1, 3]).await;
    until("the first member joins", async || join(&cluster, 2, "first").await == 0).await;

    let hang = Rule::new("hang", Effect::Hang).on([Operation::Write]);
    cluster.member(3).disk.faults().add(hang).unwrap();
    let segment = cluster.member(1).disk.path().join(format!("{OFFSETS}-0/{:020}.log", 0));
    let committed_bytes = segment.metadata().unwrap().len();
    assert_eq!(join(&cluster, 2, "second").await, CoordinatorNotAvailable.code());
    until("the next leader has the member", async || segment.metadata().unwrap().len() > committed_bytes)
        .await;

    cluster.stop_member(2).await;
    until("broker 1 coordinates", async || join(&cluster, 1, "second").await != NotCoordinator.code()).await;
    for _ in 0..20 {
        assert_eq!(join(&cluster, 1, "second").await, CoordinatorLoadInProgress.code());
    }

    cluster.member(3).disk.faults().clear();
    until("the member is committed", async || join(&cluster, 1, "second").await == 0).await;
    cluster.stop().await;
}
