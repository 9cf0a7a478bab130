//! Tests what happens to records in remote storage when replicas diverge, are reassigned, or lose files.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, TopicName};
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;

use super::tiered::*;
use crate::cluster::{Cluster, fetch, until};
use crate::disk_pressure::support::*;

/// Stops broker 3 at 6 records. Broker 2 then gets 20, and the store 16.
async fn with_a_stale_follower(store: &Store) -> Cluster {
    let mut cluster = store.start(3).await;
    write(&cluster, "t", &[2, 3], 0).await;
    alter(&cluster, "t", &OFFLOAD).await.unwrap();
    append(&cluster, "t", 0..6).await;
    until_local_segments(&cluster, 3, "t", 1).await;
    cluster.stop_member(3).await;
    append(&cluster, "t", 106..120).await;
    store.until_segments(4).await;
    cluster
}

async fn until_served(cluster: &Cluster, id: i32, offsets: impl IntoIterator<Item = i64>) {
    let client = cluster.client(id).await;
    for offset in offsets {
        let is_served = async || fetch(&client, "t", offset).await.records.is_some_and(|it| !it.is_empty());
        until(&format!("offset {offset} is served"), is_served).await;
    }
}

async fn elect_the_stale_follower(cluster: &mut Cluster) {
    cluster.stop_member(2).await;
    cluster.start_member(3).await;
    alter(cluster, "t", &[("unclean.leader.election.enable", "true")]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_unclean_election_the_new_leader_continues_after_the_remote_records() {
    let store = Store::new();
    let mut cluster = with_a_stale_follower(&store).await;
    elect_the_stale_follower(&mut cluster).await;
    assert_eq!(cluster.produce_to_new_leader("t", "116", 100).await.unwrap(), 16);
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter((0..6).chain(106..117)));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_unclean_election_the_new_leader_keeps_records_that_the_store_has_deleted() {
    let store = Store::new();
    let mut cluster = with_a_stale_follower(&store).await;
    delete_before(&cluster, "t", 6).await;
    store.until_segments(3).await;
    elect_the_stale_follower(&mut cluster).await;
    assert_eq!(cluster.produce_to_new_leader("t", "116", 100).await.unwrap(), 16);
    until_served(&cluster, 3, [4, 15]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stray_of_an_earlier_epoch_in_place_of_the_log_hides_no_remote_record() {
    let store = Store::new();
    let mut cluster = store.start(1).await;
    let directory = disk(&cluster, 1).path().to_owned();
    let (log, copy) = (directory.join("t-0"), directory.join("copy"));
    write_offloaded(&cluster, "t", &[1], 2).await;
    cluster.stop_member(1).await;
    crate::stray_logs::copy_log(&log, &copy);
    cluster.start_member(1).await;
    append(&cluster, "t", 8..18).await;
    store.until_segments(4).await;
    cluster.stop_member(1).await;

    std::fs::remove_dir_all(log).unwrap();
    std::fs::rename(copy, directory.join("t-0.0123456789abcdef0123456789abcdef-stray")).unwrap();
    cluster.start_member(1).await;
    assert_eq!(cluster.produce_to_new_leader("t", "18", 100).await.unwrap(), 18);
    until_served(&cluster, 1, 0..16).await;
    crate::corruption::until_corrupt(&cluster, 1, 16).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_unclean_election_without_the_store_only_the_new_leaders_records_are_served() {
    let store = Store::new();
    let mut cluster = with_a_stale_follower(&store).await;
    store.inject(Effect::Errno(ErrorNumber(Errno::IO)), [Operation::Read]);
    elect_the_stale_follower(&mut cluster).await;
    append(&cluster, "t", 6..7).await;
    store.repair();
    append(&cluster, "t", 7..30).await;
    until_local_segments(&cluster, 3, "t", 1).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..30));

    cluster.start_member(2).await;
    cluster.until_partition("the old leader is in sync", "t", |it| it.isr_nodes.len() == 2).await;
    cluster.stop_member(3).await;
    cluster.until_partition("it leads again", "t", |it| it.leader_id.0 == 2).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..30));
    assert_eq!(offset_at(&cluster, 2, "t", EARLIEST_LOCAL).await, Some(28));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_keeps_its_remote_records_when_it_moves_to_another_directory() {
    let (store, other) = (Store::new(), tempfile::tempdir().unwrap());
    let (first, second) = (other.path().join("first"), other.path().join("second"));
    for path in [&first, &second] {
        std::fs::create_dir(path).unwrap();
        let (cluster_id, directory_id) = ("test".to_owned(), Some(wire::ids::DirectoryId::random()));
        storage::MetaProperties { cluster_id, node_id: wire::ids::BrokerId(1), directory_id }
            .write(path)
            .unwrap();
    }
    let directories = ("log.dirs", format!("{},{}", first.display(), second.display()));
    let mut cluster = Cluster { members: Vec::new(), controller: String::new() };
    cluster.add_member(1, "test", [store.settings(), vec![directories]].concat()).await;
    write(&cluster, "t", &[1], 3).await;
    alter(&cluster, "t", &OFFLOAD).await.unwrap();
    until_offset(&cluster, 1, "t", EARLIEST_LOCAL, 8).await;

    let (source, target) = if first.join("t-0").exists() { (first, second) } else { (second, first) };
    let topic = AlterReplicaLogDirTopic::default().with_name(TopicName("t".into())).with_partitions(vec![0]);
    let directory =
        AlterReplicaLogDir::default().with_path(target.display().to_string().into()).with_topics(vec![topic]);
    cluster
        .client(1)
        .await
        .call(AlterReplicaLogDirsRequest::default().with_dirs(vec![directory]))
        .await
        .unwrap();
    until("the replica has moved", async || !source.join("t-0").exists()).await;
    append(&cluster, "t", 12..16).await;
    until_offset(&cluster, 1, "t", EARLIEST_LOCAL, 12).await;
    restart(&mut cluster, 1).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..16));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_checkpoints_are_completed_from_the_store() {
    let store = Store::new();
    let mut cluster = store.start(1).await;
    write_offloaded(&cluster, "t", &[1], 3).await;
    restart(&mut cluster, 1).await;
    append(&cluster, "t", 12..24).await;
    until_local_segments(&cluster, 1, "t", 1).await;
    delete_before(&cluster, "t", 4).await;
    store.until_segments(4).await;
    for lost in ["t-0/leader-epoch-checkpoint", "log-start-offset-checkpoint"] {
        cluster.stop_member(1).await;
        std::fs::remove_file(disk(&cluster, 1).path().join(lost)).unwrap();
        cluster.start_member(1).await;
        until_offset(&cluster, 1, "t", EARLIEST, 4).await;
        assert_eq!(consume(&cluster, "t").await, Vec::from_iter(4..24), "{lost}");
        until_problem(&cluster, None).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_store_is_not_taken_for_deleted_records_and_gets_no_segment() {
    let store = Store::new();
    let mut cluster = store.start(1).await;
    write_offloaded(&cluster, "t", &[1], 3).await;
    cluster.stop_member(1).await;
    let aside = store.0.path().join("aside");
    std::fs::rename(store.path(), &aside).unwrap();
    cluster.start_member(1).await;
    until_problem(&cluster, Some("the directory cannot be used")).await;

    std::fs::create_dir(store.path()).unwrap();
    append(&cluster, "t", 12..20).await;
    until_problem(&cluster, Some("is not the directory that held the store")).await;

    // Follow the error message's advice: accept the new remote storage directory by putting the `id.*` file in it.
    let id =
        aside.read_dir().unwrap().flat_map(|cluster| cluster.unwrap().path().join("v1").read_dir().unwrap());
    let id =
        id.map(|entry| entry.unwrap()).find(|entry| entry.file_name().to_str().unwrap().starts_with("id."));
    let accepted = store.path().join(id.unwrap().path().strip_prefix(&aside).unwrap());
    std::fs::create_dir_all(accepted.parent().unwrap()).unwrap();
    std::fs::write(accepted, "").unwrap();
    until_problem(&cluster, Some("has no object of this partition")).await;
    let is_retriable = async || {
        fetch(&cluster.client(1).await, "t", 0).await.error_code == ResponseError::KafkaStorageError.code()
    };
    until("a fetch gets a retriable error", is_retriable).await;
    assert_eq!((offset_at(&cluster, 1, "t", EARLIEST).await, store.objects("/topics/").len()), (Some(0), 0));

    cluster.stop_member(1).await;
    std::fs::remove_dir_all(store.path()).unwrap();
    std::fs::rename(&aside, store.path()).unwrap();
    cluster.start_member(1).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..20));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_catches_up_with_a_leader_that_keeps_offloading() {
    let store = Store::new();
    let mut cluster = store.start(2).await;
    write(&cluster, "idle", &[1, 2], 0).await;
    write(&cluster, "t", &[1, 2], 0).await;
    alter(&cluster, "t", &OFFLOAD).await.unwrap();
    cluster.stop_member(2).await;
    append(&cluster, "t", 0..10).await;
    until_local_segments(&cluster, 1, "t", 1).await;

    // Make the follower's attempts to resume from remote storage fail until its backoff reaches the maximum.
    let rule = Rule::new("fault", Effect::Errno(ErrorNumber(Errno::IO)))
        .on([Operation::Read])
        .at("**/producers.snapshot");
    store.0.faults().replace(vec![rule]).unwrap();
    cluster.start_member(2).await;
    until("the follower has failed often", async || {
        store.0.faults().wait_for_hits("fault", 8, Duration::ZERO)
    })
    .await;

    let keep_writing = async {
        for offset in 10..usize::MAX {
            append(&cluster, "t", offset..offset + 1).await;
            if offset == 20 {
                store.repair();
            }
            tokio::time::sleep(Duration::from_millis(150)).await;
        }
    };
    tokio::select! {
        () = keep_writing => unreachable!(),
        _ = cluster.until_partition("the follower is in sync", "t", |it| it.isr_nodes.len() == 2) => {}
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_fell_behind_uploads_what_the_store_has_lost_before_it_discards_its_log() {
    let store = Store::new();
    let mut cluster = store.start(2).await;
    write(&cluster, "t", &[1, 2], 3).await;
    cluster.stop_member(2).await;
    append(&cluster, "t", 12..24).await;
    alter(&cluster, "t", &OFFLOAD).await.unwrap();
    until_local_segments(&cluster, 1, "t", 1).await;
    let manifests = store.objects("/segments/");
    std::fs::remove_dir_all(data_of(&manifests[0])).unwrap();
    std::fs::remove_file(&manifests[2]).unwrap();

    cluster.start_member(2).await;
    cluster.until_partition("the follower is in sync", "t", |it| it.isr_nodes.len() == 2).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..24));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_directory_keeps_a_tiered_partition_offline_until_its_local_records_are_given_up() {
    let (store, other) = (Store::new(), tempfile::tempdir().unwrap());
    let mut cluster = store.start(2).await;
    write_offloaded(&cluster, "t", &[2], 3).await;
    let (own, other) = (disk(&cluster, 2).path().display().to_string(), other.path().display().to_string());
    let both = format!("{own},{other}");
    let restart_with = async |cluster: &mut Cluster, directories: &String| {
        cluster.stop_member(2).await;
        cluster.member(2).set("log.dirs", directories.clone());
        cluster.start_member(2).await;
    };
    restart_with(&mut cluster, &both).await;

    restart_with(&mut cluster, &other).await;
    cluster.until_partition("it is offline", "t", |it| it.offline_replicas.len() == 1).await;
    assert!(!std::path::Path::new(&other).join("t-0").exists());
    restart_with(&mut cluster, &both).await;
    assert_eq!(cluster.produce_to_new_leader("t", "12", 100).await.unwrap(), 12);

    restart_with(&mut cluster, &other).await;
    alter(&cluster, "t", &[("unclean.leader.election.enable", "true")]).await.unwrap();
    append(&cluster, "t", 13..14).await;
    let found = consume(&cluster, "t").await;
    assert!(found.starts_with(&Vec::from_iter(0..8)) && found.ends_with(&[13]), "{found:?}");
    cluster.stop().await;
}
