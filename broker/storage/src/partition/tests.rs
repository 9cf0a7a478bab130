use std::path::Path;
use std::time::Duration;

use wire::batch::BatchBuilder;
use wire::ids::{TopicIdPartition, TopicPartition};

use super::*;
use crate::directory::JobLength;
use crate::{LogManager, Placement, StorageConfig};

async fn start(dir: &Path, config: LogConfig) -> (Arc<LogManager>, PartitionLog) {
    let storage = StorageConfig {
        log_dirs: vec![dir.to_owned()],
        cluster_id: Some("cluster".to_owned()),
        ballast_bytes: 0,
        checkpoint_interval_ms: 3_600_000,
        ..StorageConfig::default()
    };
    let locks = crate::DirectoryLocks::acquire(&storage.log_dirs).unwrap();
    let manager = LogManager::start(locks, storage).await.unwrap();
    let partition =
        TopicIdPartition { topic_id: TopicId::random(), topic_partition: TopicPartition::new("topic", 0) };
    let log = manager.create(&partition, Placement::Any, config).await.unwrap();
    (manager, log)
}

async fn append(log: &PartitionLog) -> Appended {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(now_ms(), None, Some(b"value"));
    log.append_leader(batch.build(), LeaderEpoch(0), Origin::Client).await.unwrap()
}

async fn until_synced(log: &PartitionLog) {
    let synced = async {
        while log.place().reader().offsets().recovery_point < log.end_offset() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), synced).await.unwrap();
}

#[tokio::test]
async fn an_internal_error_costs_no_more_than_one_operation() {
    let dir = tempfile::tempdir().unwrap();
    let (manager, log) = start(dir.path(), LogConfig::default()).await;
    append(&log).await;
    let failed = log.write(Access::Append, |_| -> Result<(), LogError> { panic!("as meant") }).await;
    assert!(matches!(failed, Err(PartitionError::Internal)), "{failed:?}");
    assert_eq!(append(&log).await.first_offset, Offset(1));
    assert!(log.read(Offset(0), 1000, Offset(2), true).await.unwrap().end_offset() == Offset(2));
    manager.stop(None).await;
}

#[tokio::test]
async fn flush_ms_syncs_a_log_that_gets_no_further_append() {
    let dir = tempfile::tempdir().unwrap();
    let (manager, log) = start(dir.path(), LogConfig::default()).await;
    append(&log).await;
    assert!(!log.place().directory.has_timed_flush.load(Ordering::Acquire));
    // Set `flush.ms` above the flush check interval, so that the flush is not yet due at the first check.
    log.configure(LogConfig { flush_ms: 2_500, ..LogConfig::default() }).await.unwrap();
    until_synced(&log).await;
    append(&log).await;
    until_synced(&log).await;
    manager.stop(None).await;
}

#[tokio::test]
async fn committed_records_are_not_kept_for_a_follower() {
    let dir = tempfile::tempdir().unwrap();
    let (manager, log) = start(dir.path(), LogConfig::default()).await;
    append(&log).await;
    assert_ne!(log.find(Offset(0), 1 << 20, Offset(1), true).await.unwrap().size_bytes(), 0);
    append(&log).await;
    log.set_high_watermark(Offset(2));
    assert!(log.place().reader().read_recent(Offset(1), 1 << 20, Offset(2), true).is_empty());
    manager.stop(None).await;
}

#[tokio::test]
async fn a_consumer_that_has_caught_up_does_not_wait_for_the_read_threads() {
    let dir = tempfile::tempdir().unwrap();
    let (manager, log) = start(dir.path(), LogConfig::default()).await;
    let find = async |from| log.find(Offset(from), 1 << 20, Offset(from + 1), true).await.unwrap();
    append(&log).await;
    log.set_high_watermark(Offset(1));
    let size_bytes = find(0).await.size_bytes();
    append(&log).await;
    log.set_high_watermark(Offset(2));
    let stored = log.read(Offset(1), 1 << 20, Offset(2), true).await.unwrap().into_bytes();

    log.place().directory.reads.close();
    let StoredRecords::Read(pieces) = find(1).await else { panic!("the records are not in memory") };
    assert_eq!((pieces.concat(), stored.len()), (stored.to_vec(), size_bytes));
    manager.stop(None).await;
}

#[tokio::test]
async fn a_blocked_worker_does_not_delay_other_appends_to_its_log() {
    let dir = tempfile::tempdir().unwrap();
    let (manager, log) = start(dir.path(), LogConfig::default()).await;
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(now_ms(), None, Some(b"value"));
    let batch = Incoming::from(batch.build());
    let queue =
        async || log.append_permit(&batch, Origin::Client).await.unwrap().queue(LeaderEpoch(0), |_| {});
    let append_on_own_runtime = || {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async { queue().await.written().await.unwrap() })
    };

    for round in 0..20 {
        let mut first = queue().await;
        let second = std::thread::scope(|scope| scope.spawn(append_on_own_runtime).join().unwrap());
        assert_eq!(second.first_offset, Offset(2 * round + 1));
        assert_eq!(first.written().await.unwrap().first_offset, Offset(2 * round));
    }
    manager.stop(None).await;
}

#[tokio::test]
async fn only_a_small_append_that_is_not_synced_is_a_short_job() {
    for (flush_messages, value_bytes, expected) in [
        (i64::MAX, 100, JobLength::Short),
        (i64::MAX, 9000, JobLength::Unknown),
        (1, 100, JobLength::Unknown),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let (manager, log) = start(dir.path(), LogConfig { flush_messages, ..LogConfig::default() }).await;
        append(&log).await;
        let mut batch = BatchBuilder::new(Offset(0));
        batch.append(now_ms(), None, Some(&vec![0; value_bytes]));
        let batch = Incoming::from(batch.build());

        let length = log.append_permit(&batch, Origin::Client).await.unwrap().job_length();
        assert_eq!(length, expected, "flush.messages={flush_messages}, {value_bytes} bytes");
        manager.stop(None).await;
    }
}
