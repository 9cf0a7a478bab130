//! Tests that the recovery commands lose no record that is in remote storage.

use std::fs;
use std::os::unix::fs::FileExt as _;

use quotafs::fault::{Effect, ErrorNumber, Operation};
use rustix::io::Errno;

use super::tiered::*;
use crate::cluster::{Cluster, Member, fetch, until};
use crate::disk_pressure::support::*;

/// Starts one broker, writes four segments to `t`, and waits until three are in remote storage.
async fn with_copies(store: &Store) -> Cluster {
    let cluster = store.start(1).await;
    write(&cluster, "t", &[1], 4).await;
    alter(&cluster, "t", &OFFLOAD[..1]).await.unwrap();
    store.until_segments(3).await;
    cluster
}

/// Stops the cluster, and starts one with the same id on new disks.
pub(super) async fn lose_all_disks(cluster: Cluster, store: &Store, brokers: i32) -> Cluster {
    let cluster_id = cluster.id();
    cluster.stop().await;
    let mut cluster = Cluster { members: Vec::new(), controller: String::new() };
    for id in 1..=brokers {
        cluster.add_member(id, &cluster_id, store.settings()).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_segment_waits_for_the_store_and_is_repaired_from_it() {
    let store = Store::new();
    let cluster = with_copies(&store).await;
    store.inject(Effect::Errno(ErrorNumber(Errno::IO)), [Operation::Read]);
    let segment = segments(disk(&cluster, 1).path(), "t").remove(0);
    fs::File::options().write(true).open(segment).unwrap().write_all_at(b"?", 1000).unwrap();
    let client = cluster.client(1).await;
    until("the damage is met", async || fetch(&client, "t", 0).await.error_code != 0).await;

    let refused = cluster.plimsoll(1, &["log-dirs", "--drop-damaged", "t-0"]).await.unwrap_err();
    assert!(refused.contains("may still exist on remote storage"), "{refused}");
    store.repair();
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..16));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmed_removal_gives_up_only_the_records_without_a_copy() {
    for (removed, kept, local_start) in [(0..2, 0..16, 8), (1..2, 0..16, 0), (0..4, 0..12, 12)] {
        let store = Store::new();
        let mut cluster = with_copies(&store).await;
        for segment in &segments(disk(&cluster, 1).path(), "t")[removed] {
            fs::remove_file(segment).unwrap();
        }
        let is_noticed =
            async || json(cluster.address(1), &[]).await["directories"][0]["detached"][0].is_object();
        until("the log is detached", is_noticed).await;

        cluster.plimsoll(1, &["log-dirs", "--confirm-removal", "t-0"]).await.unwrap();
        restart(&mut cluster, 1).await;
        until_offset(&cluster, 1, "t", EARLIEST_LOCAL, local_start).await;
        append(&cluster, "t", 16..17).await;
        assert_eq!(consume(&cluster, "t").await, Vec::from_iter(kept.chain([16])));
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_loss_of_all_disks_topics_are_rebuilt_from_the_store() {
    let store = Store::new();
    let cluster = store.start(1).await;
    write_offloaded(&cluster, "t", &[1], 4).await;
    delete_before(&cluster, "t", 5).await;
    store.until_segments(2).await;
    let mut cluster = lose_all_disks(cluster, &store, 2).await;

    let plan = cluster.plimsoll(1, &["rebuild-topics", "--dry-run"]).await.unwrap();
    assert!(plan.contains("offsets 5 to 11 from remote storage"), "{plan}");
    assert_eq!(json(cluster.address(1), &[]).await["strays"], serde_json::json!([]));
    cluster.plimsoll(1, &["rebuild-topics"]).await.unwrap();
    cluster.until_partition("both replicas are in sync", "t", |it| it.isr_nodes.len() == 2).await;
    append(&cluster, "t", 12..24).await;
    store.until_segments(4).await;
    for id in [2, 1] {
        assert_eq!(consume(&cluster, "t").await, Vec::from_iter(5..24));
        restart(&mut cluster, id).await;
    }
    assert!(cluster.plimsoll(1, &["rebuild-topics"]).await.unwrap().contains("no other topic"));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_does_not_undo_a_trim_within_a_segment() {
    let store = Store::new();
    let cluster = store.start(1).await;
    write_offloaded(&cluster, "t", &[1], 4).await;
    let stored_start = || fs::read(&store.objects("/start")[0]).unwrap();
    let before = stored_start();
    delete_before(&cluster, "t", 2).await;
    until("the store has the new start", async || stored_start() != before).await;
    let cluster = lose_all_disks(cluster, &store, 1).await;
    cluster.plimsoll(1, &["rebuild-topics"]).await.unwrap();
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(2..12));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_names_lost_segments_and_takes_another_name_if_the_old_one_is_used() {
    let store = Store::new();
    let cluster = store.start(1).await;
    write_offloaded(&cluster, "t", &[1], 4).await;
    let cluster = lose_all_disks(cluster, &store, 1).await;
    fs::remove_file(&store.objects("/segments/")[1]).unwrap();
    write(&cluster, "t", &[1], 1).await;

    let refused = cluster.plimsoll(1, &["rebuild-topics"]).await.unwrap_err();
    let id = refused.split("--topic-id ").nth(1).unwrap().split(' ').next().unwrap();
    let done = cluster.plimsoll(1, &["rebuild-topics", "--topic-id", id, "--as", "old"]).await.unwrap();
    assert!(done.contains("offsets 0 to 3 and 8 to 11"), "{done}");
    let from_eight = librdkafka::consume(cluster.address(1), "old", 8).await;
    assert_eq!(Vec::from_iter(from_eight.iter().map(|record| &record.key)), ["8", "9", "10", "11"]);
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..4));
    cluster.stop().await;
}

/// Writes three segments of `t` on broker 2 and offloads two, then recreates the cluster on empty disks. Returns
/// the new cluster and the stopped broker 2, which keeps its old disk.
async fn lose_all_but_one_disk(store: &Store) -> (Cluster, Member) {
    let mut cluster = store.start(2).await;
    write_offloaded(&cluster, "t", &[2], 3).await;
    cluster.stop_member(2).await;
    let survivor = cluster.members.pop().unwrap();
    (lose_all_disks(cluster, store, 1).await, survivor)
}

/// Starts the `survivor` broker, and adopts its stray log as `topic`.
async fn adopt_as(cluster: &mut Cluster, survivor: Member, topic: &str) {
    cluster.members.push(survivor);
    cluster.start_member(2).await;
    let address = cluster.address(2);
    let stray = async || json(address, &[]).await["strays"][0]["path"].as_str().map(str::to_owned);
    let stray = crate::wait::until_some("the log is a stray", stray).await;
    stdout(log_dirs(address, &["--adopt-stray", &stray, "--as", topic]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stray_that_is_adopted_under_another_name_keeps_its_remote_records() {
    let store = Store::new();
    let (mut cluster, survivor) = lose_all_but_one_disk(&store).await;
    write(&cluster, "t", &[1], 0).await;
    adopt_as(&mut cluster, survivor, "old").await;
    assert_eq!(consume(&cluster, "old").await, Vec::from_iter(0..12));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_returns_after_a_rebuild_gives_its_local_records_to_a_new_topic() {
    let store = Store::new();
    let (mut cluster, survivor) = lose_all_but_one_disk(&store).await;
    cluster.plimsoll(1, &["rebuild-topics"]).await.unwrap();
    adopt_as(&mut cluster, survivor, "tail").await;
    for _ in 0..2 {
        assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..8));
        assert_eq!(consume(&cluster, "tail").await, Vec::from_iter(8..12));
        restart(&mut cluster, 2).await;
    }
    cluster.stop().await;
}
