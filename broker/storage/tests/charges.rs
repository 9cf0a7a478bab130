//! Tests that nothing but coordinators' writes and steps that free space takes a saturated directory's reserve.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quotafs::QuotaDir;
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;
use storage::{LogConfig, LogManager, Origin, PartitionLog, State};
use wire::batch::{BatchBuilder, Marker};
use wire::ids::{BrokerEpoch, LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use crate::support::*;

const LOGS: u64 = 64;
/// The checkpoints and markers of a directory. One block for each log would be much more.
const OWN_FILES_BYTES: u64 = 48 << 10;

fn compacted() -> LogConfig {
    LogConfig { compact: true, delete: false, ..LogConfig::default() }
}

/// Creates logs of 69 kB in which no key repeats.
async fn create_many(manager: &LogManager, config: &LogConfig) -> Vec<PartitionLog> {
    let mut logs = Vec::new();
    for number in 0..LOGS {
        let log = create(manager, &format!("t{number}"), config.clone()).await;
        for key in 0..3 {
            append_keyed(&log, key, 23_000).await;
        }
        logs.push(log);
    }
    logs
}

async fn saturate(disk: &QuotaDir, manager: &LogManager) {
    let log = create(manager, "refused", LogConfig::default()).await;
    leave_free(disk, 0);
    append(&log, 0, 100_000).await.unwrap_err();
    assert_eq!(manager.directories()[0].state, State::Saturated);
}

fn assert_reserve_is_whole(disk: &QuotaDir, after: &str) {
    assert!(
        free_bytes(disk) + OWN_FILES_BYTES >= 4 * MIB,
        "{} bytes are free after {after}",
        free_bytes(disk)
    );
}

async fn restart_and_read(disk: &QuotaDir) -> Arc<LogManager> {
    let manager = start(&[disk.path()]).await;
    for log in manager.partitions().iter().filter(|log| log.topic_partition().topic.as_str() != "refused") {
        assert_eq!(numbers(log).await.len(), 3);
        assert_eq!(log.latest_epoch(), Some(LeaderEpoch(0)));
        assert_eq!(log.offset_for_timestamp(0).await.unwrap().unwrap().offset, Offset(0));
    }
    manager
}

#[tokio::test]
async fn flushes_shutdown_and_recovery_write_no_file_that_can_be_derived() {
    let disk = disk(64 * MIB);
    let manager = start(&[disk.path()]).await;
    let logs = create_many(&manager, &LogConfig::default()).await;
    saturate(&disk, &manager).await;
    for log in &logs {
        log.flush().await.unwrap();
    }
    assert_reserve_is_whole(&disk, "a flush");

    manager.stop(Some(BrokerEpoch(7))).await;
    assert_reserve_is_whole(&disk, "a shutdown");
    assert!(!disk.path().join(".kafka_cleanshutdown").exists(), "Apache Kafka would trust the indexes");
    let manager = restart_and_read(&disk).await;
    assert_eq!(manager.last_epoch(), Some(BrokerEpoch(7)));

    drop(manager);
    std::fs::remove_file(disk.path().join("recovery-point-offset-checkpoint")).unwrap();
    let index = disk.path().join("t0-0/00000000000000000000.index");
    std::fs::remove_file(&index).unwrap();
    let manager = restart_and_read(&disk).await;
    assert_reserve_is_whole(&disk, "a recovery");

    disk.set_quota(64 * MIB).unwrap();
    wait_for(&manager, 0, State::Online).await;
    manager.stop(None).await;
    assert!(disk.path().join(".kafka_cleanshutdown").exists());
    assert_eq!(index.metadata().unwrap().len(), 16);
}

#[tokio::test]
async fn a_shutdown_that_fills_the_disk_is_clean() {
    let disk = disk(64 * MIB);
    let manager = start(&[disk.path()]).await;
    create_many(&manager, &LogConfig::default()).await;
    leave_free(&disk, 100 << 10);
    manager.stop(Some(BrokerEpoch(7))).await;

    let manager = restart_and_read(&disk).await;
    assert_eq!(manager.last_epoch(), Some(BrokerEpoch(7)));
    assert!(free_bytes(&disk) > 7 * MIB / 2);
    manager.stop(None).await;
}

#[tokio::test]
async fn only_a_compaction_that_frees_space_is_run() {
    let disk = disk(64 * MIB);
    let manager = start(&[disk.path()]).await;
    manager.hold_return(true);
    let logs = create_many(&manager, &compacted()).await;
    let lagging = LogConfig { min_compaction_lag_ms: i64::MAX, ..compacted() };
    let obsolete = [create(&manager, "a", lagging.clone()).await, create(&manager, "b", lagging).await];
    for log in &obsolete {
        for _ in 0..5 {
            append_keyed(log, 0, 23_000).await;
        }
    }
    saturate(&disk, &manager).await;

    // The second of these is compacted in a later round than the first, so one round has seen all logs.
    for log in &obsolete {
        assert_eq!(log.segment_count(), 1);
        log.configure(compacted()).await.unwrap();
        wait_until("the obsolete records are gone", || log.size_bytes() < 24_000).await;
    }
    assert!(logs.iter().all(|log| log.segment_count() == 1));
    wait_until("space is gained", || free_bytes(&disk) > 4 * MIB).await;
    manager.stop(None).await;
}

#[tokio::test]
async fn a_marker_does_not_roll_an_old_segment() {
    let disk = disk(32 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    append(&log, 0, 100).await.unwrap();
    saturate(&disk, &manager).await;

    let next_month = storage::now_ms() + 30 * 86_400_000;
    let marker = Marker { committed: true, coordinator_epoch: 0 };
    let marker = BatchBuilder::marker(ProducerId(1), ProducerEpoch(0), marker, next_month);
    log.append_leader(marker, LeaderEpoch(0), Origin::Coordinator).await.unwrap();
    assert_eq!(log.segment_count(), 1);
    manager.stop(None).await;
}

#[tokio::test]
async fn the_rolls_of_a_coordinators_log_leave_the_rest_of_the_reserve() {
    let disk = disk(32 * MIB);
    let manager = start(&[disk.path()]).await;
    let config = LogConfig { segment_bytes: 1500, ..LogConfig::default() };
    let offsets = create(&manager, "__consumer_offsets", config).await;
    saturate(&disk, &manager).await;
    while commit(&offsets, 1000).await {}
    let floor_bytes = 4 * MIB / 16 * 7;
    assert!((floor_bytes - OWN_FILES_BYTES..floor_bytes + OWN_FILES_BYTES).contains(&free_bytes(&disk)));
    manager.stop(None).await;
}

#[tokio::test]
async fn the_commit_that_fills_the_disk_succeeds() {
    let disk = disk(32 * MIB);
    let manager = start(&[disk.path()]).await;
    let offsets = create(&manager, "__consumer_offsets", LogConfig::default()).await;
    leave_free(&disk, 0);
    assert!(commit(&offsets, 10_000).await);
    assert_eq!((manager.directories()[0].state, offsets.end_offset()), (State::Saturated, Offset(1)));
    manager.stop(None).await;
}

#[tokio::test]
async fn a_release_of_the_ballast_that_fails_is_repeated() {
    let disk = disk(32 * MIB);
    let manager = start(&[disk.path()]).await;
    let offsets = create(&manager, "__consumer_offsets", LogConfig::default()).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    append(&log, 0, 100).await.unwrap();
    let failing = |errno, operation| Rule::new("short", Effect::Errno(ErrorNumber(errno))).on([operation]);

    disk.faults().replace(vec![failing(Errno::NOSPC, Operation::Truncate).at(".plimsoll_*")]).unwrap();
    leave_free(&disk, 0);
    append(&log, 1, 100_000).await.unwrap_err();
    assert_eq!((manager.directories()[0].state, free_bytes(&disk)), (State::Saturated, 0));
    disk.faults().replace(vec![failing(Errno::MFILE, Operation::Open)]).unwrap();
    wait_until("the ballast is released without a descriptor", || free_bytes(&disk) > 3 * MIB).await;
    disk.faults().clear();
    assert!(commit(&offsets, 10_000).await);
    manager.stop(None).await;
}

#[tokio::test]
async fn commits_use_what_a_ballast_that_could_not_grow_has_freed() {
    let disk = disk(32 * MIB);
    let mut manager = start(&[disk.path()]).await;
    create(&manager, "__consumer_offsets", LogConfig::default()).await;
    leave_free(&disk, MIB);
    manager.scale_ballast(MIB);
    saturate(&disk, &manager).await;
    for _ in 0..2 {
        assert!(
            commit(&manager.get(&partition("__consumer_offsets").topic_partition).unwrap(), 10_000).await
        );
        manager.stop(None).await;
        manager = start(&[disk.path()]).await;
        manager.scale_ballast(MIB);
    }
    manager.stop(None).await;
}

#[tokio::test]
async fn segments_that_a_backup_shares_are_not_copied() {
    let disk = disk(64 * MIB);
    let manager = start(&[disk.path()]).await;
    let lagging = LogConfig { min_compaction_lag_ms: i64::MAX, segment_bytes: 200_000, ..compacted() };
    let logs = [create(&manager, "a", lagging.clone()).await, create(&manager, "b", lagging).await];
    for key in (0..400).chain((0..400).step_by(8)) {
        append_keyed(&logs[0], key, 20_000).await;
    }
    let backup = disk.path().join("lost+found");
    std::fs::create_dir(&backup).unwrap();
    for file in std::fs::read_dir(disk.path().join("a-0")).unwrap().map(Result::unwrap) {
        std::fs::hard_link(file.path(), backup.join(file.file_name())).unwrap();
    }
    for log in &logs {
        for _ in 0..30 {
            append_keyed(log, 1000, 20_000).await;
        }
    }
    manager.hold_return(true);
    saturate(&disk, &manager).await;

    // The second log is compacted only after the first is done.
    for log in &logs {
        let before_bytes = log.size_bytes();
        log.configure(LogConfig { segment_bytes: 200_000, ..compacted() }).await.unwrap();
        wait_until("what is not shared is compacted", || log.size_bytes() + 300_000 < before_bytes).await;
    }
    assert!(logs[0].size_bytes() > 450 * 20_000);
    assert_reserve_is_whole(&disk, "a compaction");
    manager.stop(None).await;
}

#[tokio::test]
async fn a_segment_that_is_not_worth_a_split_for_the_first_keys_is_compacted_for_later_ones() {
    const KEYS: u64 = 300;
    let disk = disk(64 * MIB);
    let manager = start(&[disk.path()]).await;
    // The map holds 214 keys, of which only the first repeats.
    manager.set_compaction_memory(8000);
    let log = create(&manager, "topic", compacted()).await;
    append_keyed(&log, 0, 4000).await;
    for number in 0..4 * KEYS {
        append_keyed(&log, number % KEYS, 4000).await;
    }
    manager.hold_return(true);
    saturate(&disk, &manager).await;
    wait_until("one record of each key is left", || log.size_bytes() < KEYS * 4200).await;
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_internal_topics_are_compacted_during_a_step_of_another_log() {
    let disk = disk(64 * MIB);
    let manager = start(&[disk.path()]).await;
    manager.set_stall_timeout(Duration::from_hours(1));
    let offsets = create(&manager, "__consumer_offsets", compacted()).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    for number in 0..40 {
        append(&log, number, 100_000).await.unwrap();
    }
    manager.hold_return(true);
    saturate(&disk, &manager).await;
    disk.faults()
        .add(Rule::new("split", Effect::Hang).on([Operation::Write]).at("topic-0/*.cleaned"))
        .unwrap();
    log.set_start_offset(Offset(20)).await.unwrap();
    assert!(disk.faults().wait_for_hits("split", 1, Duration::from_secs(60)));

    // The commits are larger than the reserve in all.
    for _ in 0..5 {
        for _ in 0..10 {
            let mut batch = BatchBuilder::new(Offset(0));
            batch.append(storage::now_ms(), Some(b"group"), Some(&[0; 100_000]));
            offsets.append_leader(batch.build(), LeaderEpoch(0), Origin::Coordinator).await.unwrap();
        }
        offsets.set_high_watermark(offsets.end_offset());
        wait_until("the commits are compacted", || offsets.size_bytes() < 200_000).await;
    }
    disk.faults().clear();
    wait_until("the segment is split", || log.size_bytes() < 2_100_000).await;
    manager.stop(None).await;
}

#[tokio::test]
async fn a_few_tombstones_start_the_compaction_of_a_large_log() {
    let disk = disk(64 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "topic", LogConfig { min_compaction_lag_ms: i64::MAX, ..compacted() }).await;
    for key in 0..50 {
        append_keyed(&log, key, 20_000).await;
    }
    log.configure(LogConfig { segment_bytes: 1000, ..compacted() }).await.unwrap();
    append_keyed(&log, 50, 0).await;
    manager.set_compaction_backoff(Duration::from_millis(10));
    let first = disk.path().join("topic-0/00000000000000000000.log.deleted");
    wait_until("the log is clean", || first.exists()).await;
    log.configure(compacted()).await.unwrap();
    for key in 0..50 {
        append_keyed(&log, key, 0).await;
    }
    saturate(&disk, &manager).await;
    wait_until("the old values are gone", || log.size_bytes() < 20_000).await;
    manager.stop(None).await;
}

fn files(disk: &QuotaDir, log: &str, extension: &str) -> Vec<PathBuf> {
    let all = std::fs::read_dir(disk.path().join(log)).unwrap().map(|file| file.unwrap().path());
    let mut found: Vec<_> = all.filter(|path| path.extension().is_some_and(|it| it == extension)).collect();
    found.sort();
    found
}

#[tokio::test]
async fn a_saturated_recovery_leaves_a_closed_segments_time_index_whole() {
    let disk = disk(64 * MIB);
    let mut manager = start(&[disk.path()]).await;
    let config = LogConfig { segment_bytes: 100_000, ..LogConfig::default() };
    let name = create(&manager, "topic", config.clone()).await.topic_partition().clone();
    let now_ms = storage::now_ms();
    // The shutdown adds an entry that the recovery does not derive.
    for (first_ms, count, size_bytes) in [(now_ms, 3, 10), (now_ms + 10, 20, 9000)] {
        manager.stop(None).await;
        manager = start(&[disk.path()]).await;
        let log = manager.get(&name).unwrap();
        log.configure(config.clone()).await.unwrap();
        for timestamp_ms in first_ms..first_ms + count {
            let mut batch = BatchBuilder::new(Offset(0));
            batch.append(timestamp_ms, None, Some(&vec![0; size_bytes]));
            log.append_leader(batch.build(), LeaderEpoch(0), Origin::Client).await.unwrap();
        }
    }
    saturate(&disk, &manager).await;
    let last_entry = || {
        let index = std::fs::read(&files(&disk, "topic-0", "timeindex")[0]).unwrap();
        index.last_chunk::<12>().copied().unwrap()
    };
    let before = last_entry();
    drop(manager);
    std::fs::remove_file(disk.path().join("recovery-point-offset-checkpoint")).unwrap();
    start(&[disk.path()]).await.stop(None).await;
    assert_eq!(last_entry(), before);
}

#[tokio::test]
async fn the_marker_of_a_saturated_shutdown_does_not_hide_a_later_crash_of_kafka() {
    let disk = disk(64 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    append(&log, 0, 100).await.unwrap();
    saturate(&disk, &manager).await;
    manager.stop(Some(BrokerEpoch(7))).await;

    disk.set_quota(64 * MIB).unwrap();
    let index = &files(&disk, "topic-0", "timeindex")[0];
    std::fs::write(index, vec![0; 120_000]).unwrap();
    start(&[disk.path()]).await.stop(None).await;
    assert!(index.metadata().unwrap().len() <= 12);
}

fn of_producer(is_transactional: bool, size_bytes: usize) -> Bytes {
    let mut batch = BatchBuilder::new(Offset(0)).producer(ProducerId(1), ProducerEpoch(0), 0);
    if is_transactional {
        batch = batch.transactional();
    }
    batch.append(storage::now_ms(), None, Some(&vec![0; size_bytes]));
    batch.build()
}

#[tokio::test]
async fn an_abort_creates_its_index_only_after_the_return() {
    let disk = disk(64 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    log.append_leader(of_producer(true, 10), LeaderEpoch(0), Origin::Coordinator).await.unwrap();
    saturate(&disk, &manager).await;
    let marker = Marker { committed: false, coordinator_epoch: 0 };
    let marker = BatchBuilder::marker(ProducerId(1), ProducerEpoch(0), marker, storage::now_ms());
    log.append_leader(marker, LeaderEpoch(0), Origin::Coordinator).await.unwrap();
    manager.stop(None).await;

    let manager = start(&[disk.path()]).await;
    assert_eq!(files(&disk, "topic-0", "txnindex").len(), 0);
    disk.set_quota(64 * MIB).unwrap();
    wait_for(&manager, 0, State::Online).await;
    manager.stop(None).await;
    assert_eq!(files(&disk, "topic-0", "txnindex")[0].metadata().unwrap().len(), 34);
}

#[tokio::test]
async fn emptied_logs_keep_their_producers_but_not_with_the_last_inodes() {
    for lacks_inodes in [false, true] {
        let disk = QuotaDir::builder().quota(64 * MIB).inodes(1000).build().unwrap();
        let manager = start(&[disk.path()]).await;
        manager.hold_return(true);
        let mut logs = Vec::new();
        for number in 0..LOGS + 16 {
            let log = create(&manager, &format!("t{number}"), LogConfig::default()).await;
            let records = of_producer(false, if lacks_inodes { 9000 } else { 10 });
            log.append_leader(records, LeaderEpoch(0), Origin::Client).await.unwrap();
            log.set_high_watermark(log.end_offset());
            logs.push(log);
        }
        let refused = create(&manager, "refused", LogConfig::default()).await;
        let mut others = (0..).map(|number| disk.path().join(format!("other{number}")));
        while lacks_inodes && std::fs::File::create(others.next().unwrap()).is_ok() {}
        leave_free(&disk, 0);
        append(&refused, 0, 100_000).await.unwrap_err();
        if !lacks_inodes {
            leave_free(&disk, 2 * MIB);
        }
        for log in &logs {
            log.configure(LogConfig { retention_ms: Some(0), ..LogConfig::default() }).await.unwrap();
        }
        wait_until("the logs are empty", || logs.iter().all(|log| log.size_bytes() == 0)).await;
        manager.stop(None).await;
        assert!(rustix::fs::statvfs(disk.path()).unwrap().f_ffree >= 16);
        assert!(lacks_inodes || (0..LOGS).all(|it| files(&disk, &format!("t{it}-0"), "snapshot").len() == 1));
    }
}
