//! Automatic moves out of a directory that is past its high disk watermark.

use kafka_protocol::ResponseError;
use serde_json::json;

use super::remedies::alter_log_dir;
use super::support::*;
use crate::cluster::{Cluster, until};

const SCOPE: &str = "log.dir.pressure.move.scope";
const RATE: &str = "log.dir.pressure.move.bytes.per.second";
const KAFKA_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

async fn until_replicas(cluster: &Cluster, topic: &str, replicas: &[i32]) {
    cluster
        .until_partition(&format!("the replicas are {replicas:?}"), topic, |it| it.replica_nodes == replicas)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_moves_to_another_broker_with_a_reservation_and_a_rate_but_not_during_a_hold() {
    let cluster = start(2).await;
    write(&cluster, "small", &[1], 1).await;
    write(&cluster, "t", &[1], 8).await;
    // Wait for the fill rate to reach 0, because a topic that grows faster than the move's rate limit is not
    // moved.
    until_directory(&cluster, 1, 0, "fill_bytes_per_second", 0).await;
    for (key, value) in [("movements.held", "reassignment"), (RATE, "1"), (SCOPE, "cluster")] {
        cluster.configure(ALL_BROKERS, key, value).await;
    }
    leave_free(disk(&cluster, 1), HIGH);
    until_directory(&cluster, 1, 0, "watermark_level", "high").await;
    assert_eq!(consume(&cluster, "t").await.len(), 32);
    assert_eq!(json(cluster.address(2), &[]).await["directories"][0]["incoming"], json!([]));

    cluster.configure(ALL_BROKERS, "movements.held", "balancing").await;
    until_replicas(&cluster, "t", &[2, 1]).await;
    assert_eq!(consume(&cluster, "t").await.len(), 32);
    let target = json(cluster.address(2), &[]).await["directories"][0].take();
    assert!(
        target["incoming"] == json!(["t-0"]) && target["reserved_bytes"].as_u64() > Some(5 * MIB),
        "{target}"
    );

    cluster.configure(ALL_BROKERS, RATE, "100000000").await;
    until_replicas(&cluster, "t", &[2]).await;
    until_directory(&cluster, 1, 0, "watermark_level", "low").await;
    until_directory(&cluster, 2, 0, "incoming", json!([])).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..32));
    until_replicas(&cluster, "small", &[1]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_source_cancels_its_move_when_the_target_passes_its_mark() {
    let mut cluster = start(3).await;
    write(&cluster, "t", &[2], 4).await;
    for (key, value) in [("movements.held", "placement:1"), (RATE, "1"), (SCOPE, "cluster")] {
        cluster.configure(ALL_BROKERS, key, value).await;
    }
    leave_free(disk(&cluster, 2), HIGH);
    until_replicas(&cluster, "t", &[3, 2]).await;
    cluster.stop_member(2).await;
    cluster.start_member(2).await;
    leave_free(disk(&cluster, 3), HIGH);
    until_replicas(&cluster, "t", &[2]).await;
    until("the copy is removed", async || !disk(&cluster, 3).path().join("t-0").exists()).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..16));
    cluster.stop().await;
}

/// Starts a replica move between two log directories, throttled so that it never finishes. Returns the source
/// directory's index.
async fn begin_slow_move(cluster: &Cluster, disks: &[quotafs::QuotaDir; 2]) -> usize {
    write(cluster, "t", &[1], 8).await;
    let source = disks.iter().position(|disk| disk.path().join("t-0").exists()).unwrap();
    cluster.configure(ALL_BROKERS, RATE, "1").await;
    cluster.configure(ALL_BROKERS, SCOPE, "broker").await;
    leave_free(&disks[source], HIGH);
    until("the copy has begun", async || has_copy(&disks[1 - source])).await;
    source
}

/// A directory's count of replicas would not tell, because a consumer adds `__consumer_offsets` to the emptier one.
async fn until_moved_from(disks: &[quotafs::QuotaDir; 2], source: usize) {
    let has_log = |index: usize| disks[index].path().join("t-0").exists();
    until("the log has moved", async || has_log(1 - source) && !has_log(source)).await;
}

fn has_copy(disk: &quotafs::QuotaDir) -> bool {
    disk.path()
        .read_dir()
        .unwrap()
        .any(|entry| entry.unwrap().file_name().to_string_lossy().ends_with("-future"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_moves_to_another_directory_while_it_is_written() {
    let (cluster, disks) = start_with_two_disks().await;
    let source = begin_slow_move(&cluster, &disks).await;
    cluster.produce("t", "32", 1).await.unwrap();
    // Each of these settings must keep the move from finishing: first a hold on reassignments, then Kafka's rate
    // limit.
    for changes in [
        [("movements.held", "reassignment"), (RATE, "100000000")],
        [(KAFKA_RATE, "1"), ("movements.held", "balancing")],
    ] {
        for (key, value) in changes {
            cluster.configure(ALL_BROKERS, key, value).await;
            assert_eq!(consume(&cluster, "t").await.len(), 33);
        }
        assert!(has_copy(&disks[1 - source]));
    }
    cluster.configure(ALL_BROKERS, KAFKA_RATE, "100000000").await;
    until_moved_from(&disks, source).await;
    until_directory(&cluster, 1, source, "watermark_level", "low").await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..33));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_between_directories_is_cancelled_when_the_target_passes_its_mark() {
    let (cluster, disks) = start_with_two_disks().await;
    let source = begin_slow_move(&cluster, &disks).await;
    leave_free(&disks[1 - source], LOW);
    until("the copy is removed", async || !has_copy(&disks[1 - source])).await;
    until_directory(&cluster, 1, source, "replicas", 1).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..32));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requested_move_can_be_repeated_cancelled_and_requested_again() {
    let (cluster, disks) = start_with_two_disks().await;
    write(&cluster, "t", &[1], 4).await;
    let source = disks.iter().position(|disk| disk.path().join("t-0").exists()).unwrap();
    let request = async |topic, index: usize| {
        alter_log_dir(&cluster, 1, topic, disks[index].path().to_str().unwrap()).await
    };
    assert_eq!(request("unknown", source).await, ResponseError::UnknownTopicOrPartition.code());
    cluster.configure(ALL_BROKERS, KAFKA_RATE, "1").await;
    assert_eq!(consume(&cluster, "t").await.len(), 16);
    assert_eq!(request("t", 1 - source).await, 0);
    until("the copy has begun", async || has_copy(&disks[1 - source])).await;
    assert_eq!(request("t", 1 - source).await, 0);
    assert_eq!(request("t", source).await, 0);
    assert!(!has_copy(&disks[1 - source]) && disks[source].path().join("t-0").exists());
    assert_eq!(request("t", 1 - source).await, 0);
    cluster.configure(ALL_BROKERS, KAFKA_RATE, "100000000").await;
    until_moved_from(&disks, source).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..16));
    cluster.stop().await;
}
