//! Tests which operations fail and which keep working on a full disk, and that the log directory recovers without a
//! restart.

use crate::support;
use crate::support::*;
use bytes::Bytes;
use quotafs::QuotaDir;
use storage::{LogConfig, Origin, PartitionError, State};
use wire::batch::BatchBuilder;
use wire::ids::{LeaderEpoch, Offset};

fn disk(quota_bytes: u64) -> QuotaDir {
    QuotaDir::builder().quota(quota_bytes).build().unwrap()
}

#[tokio::test]
async fn deleting_a_topic_relieves_a_full_directory_and_no_other_notices() {
    let (full, other) = (disk(32 * MIB), disk(64 * MIB));
    let manager = start(&[full.path(), other.path()]).await;
    let victim = create(&manager, "victim", LogConfig::default()).await;
    let bystander = create(&manager, "bystander", LogConfig::default()).await;
    assert_ne!(victim.directory(), bystander.directory(), "new logs go where there are fewest");
    let kept = manager
        .create(&partition("kept"), storage::Placement::Directory(victim.directory()), LogConfig::default())
        .await
        .unwrap();
    append(&kept, 7, 1000).await.unwrap();

    let count = fill(&victim, 0).await;
    wait_for(&manager, 0, State::Saturated).await;
    assert_eq!(numbers(&victim).await, (0..count).collect::<Vec<_>>(), "a full disk can be read");
    let refused = append(&kept, 8, 10).await.unwrap_err();
    assert!(
        matches!(&refused, PartitionError::Unavailable(why) if why.state == State::Saturated),
        "{refused}"
    );
    append(&bystander, 1, 1000).await.unwrap();
    assert_eq!(manager.directories()[1].saturated_count, 0);

    let used_bytes = full.status().unwrap().mount.used_bytes;
    manager.delete(victim.topic_partition()).await.unwrap();
    assert!(full.status().unwrap().mount.used_bytes < used_bytes / 4, "the space is free at once");
    wait_for(&manager, 0, State::Online).await;
    append(&kept, 8, 10).await.unwrap();
    assert_eq!(numbers(&kept).await, [7, 8]);
    assert!(matches!(append(&victim, 0, 10).await, Err(PartitionError::Closed)));
    manager.stop(None).await;
}

#[tokio::test]
async fn shorter_retention_relieves_a_full_directory_with_no_byte_free() {
    let disk = disk(24 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "topic", LogConfig { segment_bytes: 2 * MIB, ..LogConfig::default() }).await;
    let count = fill(&log, 0).await;
    wait_for(&manager, 0, State::Saturated).await;
    // Simulate another program using up the space that the broker freed by releasing its ballast file.
    std::fs::write(disk.path().join("else"), vec![1; 64 * MIB as usize]).unwrap_err();
    assert_eq!(disk.status().unwrap().mount.free_bytes, 0);

    log.configure(LogConfig { retention_bytes: Some(0), ..LogConfig::default() }).await.unwrap();
    wait_until("retention", || log.start_offset() == log.end_offset()).await;
    std::fs::remove_file(disk.path().join("else")).unwrap();
    wait_for(&manager, 0, State::Online).await;
    append(&log, count, 1000).await.unwrap();
    assert_eq!(numbers(&log).await, [count]);
    manager.stop(None).await;
}

/// Retention must free a full disk even if the high watermark is behind the log end offset. That is normal on a
/// follower, which learns the high watermark only from its next fetch.
#[tokio::test]
async fn shorter_retention_relieves_a_replica_whose_last_records_are_not_known_to_be_committed() {
    let disk = disk(24 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    while log.append_leader(batch(0, 256 << 10), LeaderEpoch(3), Origin::Client).await.is_ok() {}
    wait_for(&manager, 0, State::Saturated).await;
    let end = log.end_offset();
    log.set_high_watermark(end.plus(-1));

    log.configure(LogConfig { retention_ms: Some(0), ..LogConfig::default() }).await.unwrap();
    wait_for(&manager, 0, State::Online).await;
    drop((manager, log));

    // Restart as after a crash. The emptied log must still know its last leader epoch, so that divergence from the
    // next leader can be detected.
    let manager = start(&[disk.path()]).await;
    let log = manager.get(&partition("topic").topic_partition).unwrap();
    assert_eq!((log.start_offset(), log.end_offset(), log.latest_epoch()), (end, end, Some(LeaderEpoch(3))));
    log.truncate_to(Offset(5)).await.unwrap();
    assert_eq!(
        (log.start_offset(), log.high_watermark(), log.end_offset()),
        (Offset(5), Offset(5), Offset(5))
    );
    manager.stop(None).await;
}

#[tokio::test]
async fn a_broker_that_restarts_on_a_full_disk_can_be_relieved() {
    for is_clean in [true, false] {
        let disk = disk(24 * MIB);
        let manager = start(&[disk.path()]).await;
        let victim = create(&manager, "victim", LogConfig::default()).await;
        let kept = create(&manager, "kept", LogConfig::default()).await;
        append(&kept, 7, 1000).await.unwrap();
        let count = fill(&victim, 0).await;
        wait_for(&manager, 0, State::Saturated).await;
        if is_clean {
            manager.stop(None).await;
        }
        drop((manager, victim, kept));
        // Simulate another program using up the space that the broker freed by releasing its ballast file.
        std::fs::write(disk.path().join("else"), vec![1; 32 * MIB as usize]).unwrap_err();

        let manager = start(&[disk.path()]).await;
        assert_eq!(manager.directories()[0].state, State::Saturated, "clean stop: {is_clean}");
        let victim =
            manager.get(&support::partition("victim").topic_partition).expect("it opens with no byte free");
        assert_eq!(numbers(&victim).await, (0..count).collect::<Vec<_>>());
        manager.delete(victim.topic_partition()).await.unwrap();
        std::fs::remove_file(disk.path().join("else")).unwrap();
        wait_for(&manager, 0, State::Online).await;
        let kept = support::partition("kept").topic_partition;
        wait_until("the log is open", || manager.get(&kept).is_some()).await;
        let kept = manager.get(&kept).unwrap();
        append(&kept, 8, 1000).await.unwrap();
        assert_eq!(numbers(&kept).await, [7, 8]);
        manager.stop(None).await;
    }
}

fn keyed(key: u64, value: u64, size_bytes: usize) -> Bytes {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(
        1,
        Some(&key.to_be_bytes()),
        Some(&[&value.to_be_bytes()[..], &vec![0; size_bytes]].concat()),
    );
    batch.build()
}

fn compacted() -> LogConfig {
    LogConfig { compact: true, delete: false, ..LogConfig::default() }
}

#[tokio::test]
async fn coordinators_use_a_bounded_reserve_that_leaves_deletion_its_space() {
    let disk = disk(16 * MIB);
    let manager = start(&[disk.path()]).await;
    let flood = create(&manager, "flood", LogConfig::default()).await;
    let count = fill(&flood, 0).await;
    wait_for(&manager, 0, State::Saturated).await;
    let refused = manager.create(&partition("new"), storage::Placement::Any, LogConfig::default()).await;
    assert!(refused.is_err(), "only an internal topic gets a new log");
    let offsets = create(&manager, "__consumer_offsets", compacted()).await;

    // Commit several times more data than the reserved space can hold. This works because compaction keeps removing
    // the overwritten keys.
    let commit = async |key, value| {
        let appended =
            offsets.append_leader(keyed(key, value, 64 << 10), LeaderEpoch(0), Origin::Coordinator).await;
        offsets.set_high_watermark(offsets.end_offset());
        appended
    };
    for value in 0..160 {
        wait_until("compaction", || offsets.size_bytes() < MIB).await;
        commit(value % 2, value).await.unwrap();
    }
    let mut key = 2;
    let refused = loop {
        match commit(key, key).await {
            Ok(_) => key += 1,
            Err(refused) => break refused,
        }
    };
    assert!(refused.response_error().is_retriable() && offsets.size_bytes() < 3 * MIB, "{refused}");
    assert!(disk.status().unwrap().mount.free_bytes >= MIB / 2);

    flood.set_start_offset(Offset(count as i64)).await.unwrap();
    wait_for(&manager, 0, State::Online).await;
    commit(key, key).await.unwrap();
    manager.stop(None).await;
}

#[tokio::test]
async fn an_active_segment_is_compacted_although_its_live_records_exceed_the_free_space() {
    const KEYS: u64 = 100;
    let disk = disk(24 * MIB);
    let manager = start(&[disk.path()]).await;
    manager.hold_return(true);
    let log = create(&manager, "topic", compacted()).await;
    let mut count = 0;
    while log
        .append_leader(keyed(count % KEYS, count, 64 << 10), LeaderEpoch(0), Origin::Client)
        .await
        .is_ok()
    {
        count += 1;
    }
    log.set_high_watermark(log.end_offset());
    let segments = || std::fs::read_dir(disk.path().join("topic-0")).unwrap().count() / 4;
    wait_until("the split is under way", || segments() > 5).await;
    drop((manager, log));

    let manager = start(&[disk.path()]).await;
    let log = manager.get(&partition("topic").topic_partition).unwrap();
    manager.hold_return(true);
    log.set_high_watermark(log.end_offset());
    log.configure(compacted()).await.unwrap();
    wait_until("compaction", || log.size_bytes() < (KEYS + 1) * (65 << 10)).await;
    assert_eq!(numbers(&log).await, (count - KEYS..count).collect::<Vec<_>>());
    manager.hold_return(false);
    wait_for(&manager, 0, State::Online).await;
    manager.stop(None).await;
}
