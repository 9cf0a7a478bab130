//! Tests that an I/O error other than a full disk takes the affected log directory offline, and no other directory.

use std::time::Duration;

use crate::support::*;
use quotafs::QuotaDir;
use quotafs::durability::Survives;
use quotafs::fault::{Aftermath, Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;
use storage::{LogConfig, PartitionError, State, StorageConfig};

#[tokio::test]
async fn a_failed_sync_is_never_tried_again() {
    let (failing, healthy) =
        (QuotaDir::builder().quota(64 * MIB).build().unwrap(), tempfile::tempdir().unwrap());
    let manager = start(&[failing.path(), healthy.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    let other = create(&manager, "other", LogConfig::default()).await;
    append(&log, 1, 1000).await.unwrap();

    let broken = Rule::new("broken", Effect::Errno(ErrorNumber(Errno::IO)))
        .on([Operation::Fsync, Operation::Fdatasync]);
    failing.faults().add(broken).unwrap();
    let error = log.flush().await.unwrap_err();
    assert!(matches!(&error, PartitionError::Unavailable(why) if why.state == State::Offline), "{error}");
    let text = error.to_string();
    assert!(text.contains("sync") && text.contains("topic-0/"), "{text}");
    failing.faults().clear();
    append(&log, 2, 1000).await.unwrap_err();
    log.flush().await.unwrap_err();
    assert!(!failing.faults().wait_for_hits("broken", 2, Duration::ZERO));
    append(&other, 1, 1000).await.unwrap();
    manager.stop(None).await;

    let manager = start(&[failing.path(), healthy.path()]).await;
    wait_for(&manager, 0, State::Online).await;
    let log = manager.get(log.topic_partition()).unwrap();
    assert_eq!(numbers(&log).await, [1]);
    manager.stop(None).await;
}

#[tokio::test]
async fn what_a_start_after_a_failed_sync_serves_is_durable_also_on_a_full_disk() {
    for is_full in [false, true] {
        let disk = QuotaDir::builder().quota(64 * MIB).power_loss().build().unwrap();
        let manager = start(&[disk.path()]).await;
        let log = create(&manager, "topic", LogConfig::default()).await;
        for number in 0..10 {
            append(&log, number, 10_000).await.unwrap();
        }
        if is_full {
            leave_free(&disk, 0);
            append(&log, 10, 10_000).await.unwrap_err();
        }
        disk.faults().add(Rule::new("failure", Effect::FailedSync(Aftermath::Clean)).at("*/*.log")).unwrap();
        log.flush().await.unwrap_err();
        manager.stop(None).await;
        disk.faults().clear();

        for _ in 0..2 {
            let manager = start(&[disk.path()]).await;
            assert_eq!(numbers(&manager.get(log.topic_partition()).unwrap()).await, Vec::from_iter(0..10));
            // Nothing that the stop writes reaches the disk.
            disk.faults().add(Rule::new("off", Effect::ReadOnly)).unwrap();
            disk.crash(Survives::Nothing).unwrap();
            manager.stop(None).await;
            disk.faults().clear();
        }
    }
}

#[tokio::test]
async fn records_are_acknowledged_once_they_are_synced_where_the_topic_wants_it() {
    let disk = QuotaDir::builder().quota(64 * MIB).build().unwrap();
    let manager =
        start_with(StorageConfig { checkpoint_interval_ms: u64::MAX, ..config(&[disk.path()]) }).await;
    let log = create(&manager, "topic", LogConfig { flush_messages: 3, ..LogConfig::default() }).await;
    let broken = Rule::new("broken", Effect::Errno(ErrorNumber(Errno::IO)))
        .on([Operation::Fsync, Operation::Fdatasync]);
    // The first append syncs the topic id.
    append(&log, 1, 1000).await.unwrap();
    disk.faults().add(broken).unwrap();
    append(&log, 2, 1000).await.unwrap();
    append(&log, 3, 1000).await.unwrap_err();
    assert_eq!(manager.directories()[0].state, State::Offline);
    manager.stop(None).await;
}

#[tokio::test]
async fn a_directory_that_cannot_be_read_at_start_up_is_offline_and_the_others_serve() {
    let (failing, healthy) =
        (QuotaDir::builder().quota(64 * MIB).build().unwrap(), tempfile::tempdir().unwrap());
    start(&[failing.path(), healthy.path()]).await.stop(None).await;
    failing
        .faults()
        .add(Rule::new("broken", Effect::Errno(ErrorNumber(Errno::IO))).on([Operation::Open]))
        .unwrap();
    let manager = start(&[failing.path(), healthy.path()]).await;
    let states: Vec<_> = manager.directories().iter().map(|directory| directory.state).collect();
    assert_eq!(states, [State::Offline, State::Online]);
    let log = create(&manager, "topic", LogConfig::default()).await;
    append(&log, 1, 1000).await.unwrap();
    manager.stop(None).await;
}

#[tokio::test]
async fn a_damaged_partition_metadata_file_is_no_disk_failure() {
    let (damaged, healthy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let manager = start(&[damaged.path(), healthy.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    append(&log, 1, 1000).await.unwrap();
    manager.stop(None).await;
    let path = damaged.path().join("topic-0/partition.metadata");
    std::fs::write(&path, [0; 40]).unwrap();
    let manager = start(&[damaged.path(), healthy.path()]).await;
    assert_eq!(manager.directories()[0].state, State::Online);
    assert_eq!(numbers(&manager.get(log.topic_partition()).unwrap()).await, [1]);
    assert_eq!(manager.directories()[1].state, State::Online);
    manager.stop(None).await;
}
