//! Tests that a directory does not fill itself, and that it can leave the saturated state.

use std::time::{Duration, SystemTime};

use quotafs::QuotaDir;
use storage::{BallastFailure, LogConfig, Origin, State, StorageConfig};
use wire::batch::BatchBuilder;
use wire::ids::{LeaderEpoch, Offset};

use crate::support::*;

#[tokio::test]
async fn a_log_that_is_larger_than_the_free_space_is_compacted_online() {
    // The second size makes it one segment, which has to be split first.
    for segment_bytes in [MIB, 15 * MIB] {
        let disk = disk(64 * MIB);
        let manager = start_with(StorageConfig { compaction_backoff_ms: 50, ..config(&[disk.path()]) }).await;
        let config = LogConfig { compact: true, segment_bytes, ..LogConfig::default() };
        let lagging = LogConfig { min_compaction_lag_ms: i64::MAX, ..config.clone() };
        let log = create(&manager, "topic", lagging).await;
        for number in 0..160 {
            append_keyed(&log, number % 120, 100_000).await;
        }
        let size_bytes = log.size_bytes();
        leave_free(&disk, 6 * MIB);
        log.configure(config).await.unwrap();
        let saturated_count = || manager.directories()[0].saturated_count;
        wait_until("it is compacted", || log.size_bytes() < size_bytes - 2 * MIB || saturated_count() > 0)
            .await;
        assert_eq!(saturated_count(), 0);
        manager.stop(None).await;
    }
}

#[tokio::test]
async fn preallocation_stays_away_from_the_watermark_and_is_given_back() {
    let disk = disk(68 * MIB);
    let manager = start(&[disk.path()]).await;
    manager.set_watermark_bytes(manager.directories()[0].id.unwrap(), 10 * MIB);
    let config = LogConfig { preallocate: true, segment_bytes: 4 * MIB, ..LogConfig::default() };
    for number in 0..30 {
        create(&manager, &format!("t{number}"), config.clone()).await;
    }
    assert!((20 * MIB..24 * MIB).contains(&free_bytes(&disk)), "{}", free_bytes(&disk));

    leave_free(&disk, 12 * MIB);
    wait_until("it is given back", || free_bytes(&disk) >= 52 * MIB).await;
    assert_eq!(manager.directories()[0].saturated_count, 0);
    manager.stop(None).await;
}

#[tokio::test]
async fn preallocated_space_ends_a_saturation() {
    let disk = disk(68 * MIB);
    let manager = start(&[disk.path()]).await;
    create(
        &manager,
        "empty",
        LogConfig { preallocate: true, segment_bytes: 40 * MIB, ..LogConfig::default() },
    )
    .await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    std::fs::write(disk.path().join("other"), vec![1; 30 * MIB as usize]).ok();
    append(&log, 0, 100_000).await.ok();
    wait_until("it is given back", || disk.status().unwrap().mount.used_bytes < 36 * MIB).await;
    wait_for(&manager, 0, State::Online).await;
    manager.stop(None).await;
}

#[tokio::test]
async fn a_small_volume_returns_when_it_is_emptied() {
    for (quota_bytes, inodes, restarts) in
        [(5 * MIB, 1000, false), (7 * MIB, 1000, true), (16 * MIB, 90, true)]
    {
        let disk = QuotaDir::builder().quota(quota_bytes).inodes(inodes).build().unwrap();
        let mut manager = start(&[disk.path()]).await;
        let log = create(&manager, "topic", LogConfig::default()).await;
        fill(&log, 0).await;
        if restarts {
            manager.stop(None).await;
            manager = start(&[disk.path()]).await;
        }
        let id = manager.directories()[0].id.unwrap();
        assert!(manager.return_bytes(id) > free_bytes(&disk), "releasing the ballast is not enough");
        manager.delete(log.topic_partition()).await.unwrap();
        wait_for(&manager, 0, State::Online).await;
        manager.stop(None).await;
    }
}

#[tokio::test]
async fn a_ballast_that_fits_only_in_part_is_a_lack_of_space() {
    for free_mib in 0..4 {
        let disk = disk(free_mib * MIB + MIB / 2);
        let config =
            StorageConfig { ballast_startup_failure: BallastFailure::Saturate, ..config(&[disk.path()]) };
        let manager = start_with(config).await;
        assert_eq!(manager.directories()[0].state, State::Saturated);
        manager.stop(None).await;
    }
}

#[tokio::test]
async fn a_timestamp_in_the_future_does_not_make_a_segment_young() {
    let dir = tempfile::tempdir().unwrap();
    let manager = start(&[dir.path()]).await;
    let log = create(&manager, "topic", LogConfig { segment_bytes: 1500, ..LogConfig::default() }).await;
    let mut ahead = BatchBuilder::new(Offset(0));
    ahead.append(storage::now_ms() + 3_000_000, None, Some(&[0; 1000]));
    log.append_leader(ahead.build(), LeaderEpoch(0), Origin::Client).await.unwrap();
    append(&log, 1, 1000).await.unwrap();
    let minute_ago = storage::now_ms() - 60_000;
    assert_eq!(log.older_until(Offset(0), minute_ago).await.unwrap(), Offset(0));

    let segment = std::fs::File::open(dir.path().join("topic-0/00000000000000000000.log")).unwrap();
    segment.set_modified(SystemTime::now() - Duration::from_secs(120)).unwrap();
    assert_eq!(log.older_until(Offset(0), minute_ago).await.unwrap(), Offset(1));
    manager.stop(None).await;
}

#[tokio::test]
async fn a_small_gain_is_compacted_online_without_room_for_a_copy() {
    // With the first, the segment can be copied, though not within one step.
    for free_mib in [20, 8] {
        let disk = disk(64 * MIB);
        let manager = start_with(StorageConfig { compaction_backoff_ms: 50, ..config(&[disk.path()]) }).await;
        let config = LogConfig { compact: true, segment_bytes: 10 * MIB, ..LogConfig::default() };
        let log =
            create(&manager, "topic", LogConfig { min_compaction_lag_ms: i64::MAX, ..config.clone() }).await;
        append_keyed(&log, 0, 2000).await;
        for key in 0..110 {
            append_keyed(&log, key, 100_000).await;
        }
        let size_bytes = log.size_bytes();
        leave_free(&disk, free_mib * MIB);
        log.configure(config).await.unwrap();
        wait_until("the first record is gone", || log.size_bytes() < size_bytes).await;
        assert_eq!(manager.directories()[0].saturated_count, 0);
        manager.stop(None).await;
    }
}

#[tokio::test]
async fn the_old_segments_of_many_compactions_do_not_fill_the_disk() {
    let disk = disk(64 * MIB);
    let manager = start_with(StorageConfig { compaction_backoff_ms: 50, ..config(&[disk.path()]) }).await;
    let config = LogConfig { compact: true, segment_bytes: 450_000, ..LogConfig::default() };
    let mut logs = Vec::new();
    for number in 0..50 {
        let lagging = LogConfig { min_compaction_lag_ms: i64::MAX, ..config.clone() };
        let log = create(&manager, &format!("t{number}"), lagging).await;
        for key in [0, 0, 1, 2, 3] {
            append_keyed(&log, key, 100_000).await;
        }
        logs.push(log);
    }
    leave_free(&disk, 10 * MIB);
    for log in &logs {
        log.configure(config.clone()).await.unwrap();
    }
    wait_until("all are compacted", || logs.iter().all(|log| log.size_bytes() < 450_000)).await;
    assert!(free_bytes(&disk) > 7 * MIB, "{}", free_bytes(&disk));
    manager.stop(None).await;
}
