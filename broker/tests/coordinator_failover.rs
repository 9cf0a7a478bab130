//! Tests coordinator failover when the end of the coordinator's log is not yet committed.

use kafka_protocol::ResponseError::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, OffsetCommitRequest};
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

fn log_bytes(cluster: &mut Cluster, partition: i32) -> impl Fn() -> u64 + use<> {
    let segment = cluster.member(1).disk.path().join(format!("{OFFSETS}-{partition}/{:020}.log", 0));
    move || segment.metadata().unwrap().len()
}

/// Starts a cluster where broker 1 coordinates group `b` in offsets partition 0, and has taken over group `app` in
/// partition 1. The end of partition 1 is uncommitted, because broker 3 cannot replicate it.
async fn take_over() -> Cluster {
    let properties = [
        ("offsets.commit.timeout.ms", "1000"),
        ("log.dir.stall.timeout.ms", "600000"),
        ("replica.lag.time.max.ms", "600000"),
    ];
    let mut cluster =
        Cluster::start_with(4, |_| properties.map(|(key, value)| (key, value.to_owned())).into()).await;
    cluster.create_topic_on("t", &[1]).await;
    cluster.create_partitions_on(OFFSETS, &[&[1, 2, 4], &[2, 1, 3]]).await;
    until("the first member joins", async || join(&cluster, 2, "first").await == 0).await;

    let hang = Rule::new("hang", Effect::Hang).on([Operation::Write]);
    cluster.member(3).disk.faults().add(hang).unwrap();
    let bytes = log_bytes(&mut cluster, 1);
    let committed_bytes = bytes();
    assert_eq!(join(&cluster, 2, "second").await, CoordinatorNotAvailable.code());
    until("the next leader has the member", async || bytes() > committed_bytes).await;

    cluster.stop_member(2).await;
    until("broker 1 coordinates", async || join(&cluster, 1, "second").await != NotCoordinator.code()).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loading_coordinator_keeps_no_other_from_removing_a_deleted_topics_offsets() {
    let mut cluster = take_over().await;
    let topic = OffsetCommitRequestTopic::default().with_name(StrBytes::from("t").into());
    let commit = OffsetCommitRequest::default()
        .with_group_id(StrBytes::from("b").into())
        .with_topics(vec![topic.with_partitions(vec![Default::default()])]);
    assert_eq!(cluster.client(1).await.call(commit).await.unwrap().topics[0].partitions[0].error_code, 0);

    let bytes = log_bytes(&mut cluster, 0);
    let committed_bytes = bytes();
    cluster.delete_topic("t", 1).await;
    until("the offset has a tombstone", async || bytes() > committed_bytes).await;
    assert_eq!(join(&cluster, 1, "second").await, CoordinatorLoadInProgress.code());

    cluster.member(3).disk.faults().clear();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_coordinator_confirms_no_member_that_is_not_committed() {
    let mut cluster = take_over().await;
    for _ in 0..20 {
        assert_eq!(join(&cluster, 1, "second").await, CoordinatorLoadInProgress.code());
    }

    cluster.member(3).disk.faults().clear();
    until("the member is committed", async || join(&cluster, 1, "second").await == 0).await;
    cluster.stop().await;
}
