//! Tests that a tiered partition has one history after a restore, a rebuild, or the loss of its local logs.

use kafka_protocol::messages::EndTxnRequest;
use quotafs::fault::{Effect, ErrorNumber, Operation};
use rustix::io::Errno;

use super::recovery::lose_all_disks;
use super::tiered::*;
use crate::cluster::{Cluster, fetch, until};
use crate::disk_pressure::support::{RECORD_BYTES, consume, disk, write};
use crate::one_node::{ask, locate, text};
use crate::producer_ids::new_producer;
use crate::requests::support::{init, request, transactional};
use crate::restore::{FAR_AHEAD, Snapshot, start, stop, use_far_epoch};

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_reads_and_rebuilds_its_own_records() {
    for is_original_ahead in [false, true] {
        let store = Store::new();
        let mut cluster = store.start(1).await;
        write_offloaded(&cluster, "t", &[1], 2).await;
        stop(&mut cluster, &[1]).await;
        let snapshot = Snapshot::take(&cluster, 1);
        if is_original_ahead {
            use_far_epoch(disk(&cluster, 1).path());
        }
        start(&mut cluster, &[1]).await;
        append(&cluster, "t", 100..116).await;
        until_offset(&cluster, 1, "t", EARLIEST_LOCAL, 20).await;
        stop(&mut cluster, &[1]).await;

        snapshot.restore(&cluster);
        // As in the snapshot of a running node.
        std::fs::remove_file(disk(&cluster, 1).path().join(".kafka_cleanshutdown")).unwrap();
        start(&mut cluster, &[1]).await;
        let is_past = |epoch: i32| (epoch > FAR_AHEAD) == is_original_ahead;
        cluster.until_partition("its epoch is past the store's", "t", |it| is_past(it.leader_epoch)).await;
        // The store continues the restored log, unless the original's last record had another epoch.
        let kept = if is_original_ahead { 100..100 } else { 100..112 };
        let expected = Vec::from_iter((0..8).chain(kept).chain(200..212));
        append(&cluster, "t", 200..212).await;
        let uploaded = expected.len() - 4;
        until_offset(&cluster, 1, "t", EARLIEST_LOCAL, uploaded as i64).await;
        assert_eq!(consume(&cluster, "t").await, expected);

        let cluster = lose_all_disks(cluster, &store, 1).await;
        cluster.plimsoll(1, &["rebuild-topics"]).await.unwrap();
        assert_eq!(consume(&cluster, "t").await, expected[..uploaded]);
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_without_disks_continue_after_the_store_once_it_answers() {
    let store = Store::new();
    let mut cluster = store.start(3).await;
    write_offloaded(&cluster, "t", &[2, 3], 3).await;
    stop(&mut cluster, &[3, 2]).await;
    cluster.members.truncate(1);
    store.inject(Effect::Errno(ErrorNumber(Errno::IO)), [Operation::Open]);
    let cluster_id = cluster.id();
    for id in [2, 3] {
        cluster.add_member(id, &cluster_id, store.settings()).await;
    }
    let both_have_logs = async || [2, 3].iter().all(|id| disk(&cluster, *id).path().join("t-0").exists());
    until("both have new logs", both_have_logs).await;
    cluster
        .until_partition("it is offline", "t", |it| it.isr_nodes.is_empty() && it.offline_replicas.len() == 2)
        .await;

    store.repair();
    assert_eq!(cluster.produce_to_new_leader("t", "8", 100).await.unwrap(), 8);
    cluster.until_partition("both are in sync", "t", |it| it.isr_nodes.len() == 2).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..9));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_replica_that_alone_survives_continues_after_the_store() {
    let store = Store::new();
    let mut cluster = store.start(3).await;
    write(&cluster, "t", &[3, 2], 0).await;
    append(&cluster, "t", 0..2).await;
    stop(&mut cluster, &[2]).await;
    append(&cluster, "t", 2..12).await;
    alter(&cluster, "t", &OFFLOAD).await.unwrap();
    store.until_segments(2).await;
    stop(&mut cluster, &[3]).await;
    cluster.members.truncate(2);
    let cluster_id = cluster.id();
    cluster.add_member(3, &cluster_id, store.settings()).await;
    start(&mut cluster, &[2]).await;
    assert_eq!(cluster.produce_to_new_leader("t", "8", 100).await.unwrap(), 8);
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..9));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_partition_directory_loses_only_what_was_not_uploaded() {
    let store = Store::new();
    let mut cluster = store.start(1).await;
    write_offloaded(&cluster, "t", &[1], 3).await;
    stop(&mut cluster, &[1]).await;
    std::fs::remove_dir_all(disk(&cluster, 1).path().join("t-0")).unwrap();
    start(&mut cluster, &[1]).await;
    assert_eq!(cluster.produce_to_new_leader("t", "12", 100).await.unwrap(), 12);
    cluster.plimsoll(1, &["log-dirs", "--drop-damaged", "t-0"]).await.unwrap();
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter((0..8).chain([12])));
    cluster.stop().await;
}

/// Offloads a segment that begins a transaction whose marker is only on the local disk.
async fn offload_half_a_transaction(cluster: &Cluster) {
    write(cluster, "t", &[1], 0).await;
    append(cluster, "t", 0..1).await;
    let client = cluster.client(1).await;
    locate(&client, 1, "id").await;
    let producer = ask(&client, init("id", (-1, -1)), |response| response.error_code).await;
    let (id, epoch) = (producer.producer_id, producer.producer_epoch);
    let produced =
        client.call_at(request(Some("id"), "t", [transactional((id.0, epoch), 0)]), 12).await.unwrap();
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    append(cluster, "t", 2..6).await;
    let commit = EndTxnRequest::default().with_transactional_id(text("id")).with_committed(true);
    ask(&client, commit.with_producer_id(id).with_producer_epoch(epoch), |response| response.error_code)
        .await;
    alter(cluster, "t", &OFFLOAD).await.unwrap();
    until_offset(cluster, 1, "t", EARLIEST_LOCAL, 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuilt_partition_that_moves_has_no_old_producer_or_open_transaction() {
    let store = Store::new();
    let single = ["transaction.state.log.replication.factor", "transaction.state.log.min.isr"];
    let settings = [store.settings(), single.map(|key| (key, "1".to_owned())).into()].concat();
    let cluster = Cluster::start_with(1, |_| settings.clone()).await;
    offload_half_a_transaction(&cluster).await;
    let old_id = new_producer(&cluster, 1).await;

    let cluster = lose_all_disks(cluster, &store, 2).await;
    assert!(new_producer(&cluster, 1).await > old_id);
    cluster.plimsoll(1, &["rebuild-topics", "--replication-factor", "1"]).await.unwrap();
    cluster.reassign("t", &[2]).await;
    assert_eq!(cluster.produce_to_new_leader("t", "5", RECORD_BYTES).await.unwrap(), 5);
    assert_eq!(fetch(&cluster.client(2).await, "t", 6).await.last_stable_offset, 6);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_returning_disk_with_later_epochs_does_not_replace_the_rebuilt_log() {
    let store = Store::new();
    let mut cluster = store.start(2).await;
    write_offloaded(&cluster, "t", &[2], 3).await;
    stop(&mut cluster, &[2]).await;
    let old = cluster.members.pop().unwrap();
    use_far_epoch(old.disk.path());

    let mut cluster = lose_all_disks(cluster, &store, 2).await;
    cluster.plimsoll(1, &["rebuild-topics", "--replication-factor", "1"]).await.unwrap();
    cluster.reassign("t", &[2]).await;
    append(&cluster, "t", 100..101).await;
    stop(&mut cluster, &[2]).await;
    let both = format!("{},{}", disk(&cluster, 2).path().display(), old.disk.path().display());
    cluster.member(2).set("log.dirs", both);
    start(&mut cluster, &[2]).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter((0..8).chain([100])));
    assert!(cluster.strays(2).await[0].starts_with(old.disk.path().to_str().unwrap()));
    cluster.stop().await;
}

/// Takes a snapshot of a broker that has the records 0 to 11 of `t` on its disk, and 0 to 7 in the store too.
async fn snapshot_with_copies(store: &Store) -> (Cluster, Snapshot) {
    let mut cluster = store.start(1).await;
    write(&cluster, "t", &[1], 3).await;
    alter(&cluster, "t", &OFFLOAD[..1]).await.unwrap();
    store.until_segments(2).await;
    stop(&mut cluster, &[1]).await;
    let snapshot = Snapshot::take(&cluster, 1);
    start(&mut cluster, &[1]).await;
    cluster.until_partition("it has a leader", "t", |it| it.leader_id.0 == 1).await;
    (cluster, snapshot)
}

async fn start_as_after_a_crash(cluster: &mut Cluster) {
    std::fs::remove_file(disk(cluster, 1).path().join(".kafka_cleanshutdown")).unwrap();
    start(cluster, &[1]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_log_keeps_the_records_whose_copies_have_no_data() {
    for (without_data, end) in [(2..3, 16), (2..4, 12)] {
        let store = Store::new();
        let (mut cluster, snapshot) = snapshot_with_copies(&store).await;
        append(&cluster, "t", 12..17).await;
        store.until_segments(4).await;
        stop(&mut cluster, &[1]).await;
        for manifest in &store.objects("/segments/")[without_data] {
            std::fs::remove_dir_all(data_of(manifest)).unwrap();
        }
        snapshot.restore(&cluster);
        start_as_after_a_crash(&mut cluster).await;
        assert_eq!(cluster.produce_to_new_leader("t", "100", 100).await.unwrap(), end as i64);
        assert_eq!(offset_at(&cluster, 1, "t", EARLIEST_LOCAL).await, Some(0));
        assert_eq!(consume(&cluster, "t").await, Vec::from_iter((0..end).chain([100])));
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trim_that_a_restore_has_undone_stays_undone_after_a_rebuild() {
    for uploaded_end in [8, 16] {
        let store = Store::new();
        let (mut cluster, snapshot) = snapshot_with_copies(&store).await;
        delete_before(&cluster, "t", 8).await;
        // The two trimmed segments must not be taken for the two later ones.
        store.until_segments(0).await;
        append(&cluster, "t", 12..uploaded_end + 1).await;
        store.until_segments(uploaded_end / 4 - 2).await;
        stop(&mut cluster, &[1]).await;
        snapshot.restore(&cluster);
        start_as_after_a_crash(&mut cluster).await;
        append(&cluster, "t", 100..101).await;
        assert_eq!(offset_at(&cluster, 1, "t", EARLIEST).await, Some(0));

        let end = uploaded_end.max(12);
        alter(&cluster, "t", &OFFLOAD).await.unwrap();
        until_offset(&cluster, 1, "t", EARLIEST_LOCAL, end as i64).await;
        let cluster = lose_all_disks(cluster, &store, 1).await;
        cluster.plimsoll(1, &["rebuild-topics"]).await.unwrap();
        assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..end));
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_without_records_leads_after_a_crash_while_the_store_fails() {
    let store = Store::new();
    let mut cluster = store.start(1).await;
    write(&cluster, "t", &[1], 0).await;
    alter(&cluster, "t", &OFFLOAD).await.unwrap();
    stop(&mut cluster, &[1]).await;
    std::fs::remove_dir_all(store.path()).unwrap();
    // A crash saves no epoch that has no record.
    let _ = std::fs::remove_file(disk(&cluster, 1).path().join("t-0/leader-epoch-checkpoint"));
    start_as_after_a_crash(&mut cluster).await;
    assert_eq!(cluster.produce_to_new_leader("t", "0", 100).await.unwrap(), 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_disk_waits_for_the_store_across_a_restart_and_continues_after_expired_records() {
    let store = Store::new();
    let mut cluster = store.start(2).await;
    write_offloaded(&cluster, "t", &[2], 3).await;
    alter(&cluster, "t", &[("retention.bytes", "1")]).await.unwrap();
    store.until_segments(0).await;
    stop(&mut cluster, &[2]).await;
    cluster.members.truncate(1);
    store.inject(Effect::Errno(ErrorNumber(Errno::IO)), [Operation::Open]);
    let cluster_id = cluster.id();
    cluster.add_member(2, &cluster_id, store.settings()).await;
    until("it has a new log", async || disk(&cluster, 2).path().join("t-0").exists()).await;
    restart(&mut cluster, 2).await;
    cluster.until_partition("it is offline", "t", |it| it.offline_replicas.len() == 1).await;

    store.repair();
    assert!(cluster.produce_to_new_leader("t", "8", 100).await.unwrap() >= 8);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_disk_that_has_learned_the_log_start_still_waits_for_the_store() {
    let store = Store::new();
    let mut cluster = store.start(3).await;
    write_offloaded(&cluster, "t", &[2, 3], 3).await;
    cluster.plimsoll(1, &["topic", "trim", "t", "--before", "2", "--yes"]).await.unwrap();
    store.inject(Effect::Errno(ErrorNumber(Errno::IO)), [Operation::Open]);
    let cluster_id = cluster.id();
    for id in [3, 2] {
        stop(&mut cluster, &[id]).await;
        cluster.members.remove(id as usize - 1);
        cluster.add_member(id, &cluster_id, store.settings()).await;
        let added = cluster.members.pop().unwrap();
        cluster.members.insert(id as usize - 1, added);
        let first_segment = disk(&cluster, 3).path().join("t-0/00000000000000000002.log");
        until("broker 3 has learned the start", async || first_segment.exists()).await;
    }
    cluster
        .until_partition("it is offline", "t", |it| {
            it.isr_nodes.is_empty() && !it.offline_replicas.is_empty()
        })
        .await;
    let early = cluster.produce_to_new_leader("t", "8", 100);
    let early = tokio::time::timeout(std::time::Duration::from_secs(5), early).await;
    assert!(!matches!(early, Ok(Ok(_))), "an offset is used again: {early:?}");

    store.repair();
    assert_eq!(cluster.produce_to_new_leader("t", "8", 100).await.unwrap(), 8);
    cluster.stop().await;
}
