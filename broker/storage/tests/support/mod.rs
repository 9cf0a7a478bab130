//! Helpers for the tests of whole log directories.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quotafs::QuotaDir;
use storage::{
    DirectoryLocks, LogConfig, LogManager, Origin, PartitionError, PartitionLog, Placement, State,
    StorageConfig,
};
use wire::batch::{BatchBuilder, Batches};
use wire::ids::{BrokerId, LeaderEpoch, Offset, TopicId, TopicIdPartition, TopicPartition};

pub(crate) const MIB: u64 = 1024 * 1024;
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// A broker's storage in `directories`, with a ballast of 4 MiB in each.
pub(crate) fn config(directories: &[&Path]) -> StorageConfig {
    StorageConfig {
        log_dirs: directories.iter().map(|path| path.to_path_buf()).collect(),
        node_id: BrokerId(1),
        cluster_id: Some("cluster".to_owned()),
        ballast_bytes: 4 * MIB,
        ..StorageConfig::default()
    }
}

/// Starts a `LogManager`, retrying while a previous manager that was dropped without `stop` still holds the
/// directory lock.
pub(crate) async fn start(directories: &[&Path]) -> Arc<LogManager> {
    start_with(config(directories)).await
}

pub(crate) async fn start_with(config: StorageConfig) -> Arc<LogManager> {
    let starting = async {
        loop {
            match DirectoryLocks::acquire(&config.log_dirs) {
                Ok(locks) => return LogManager::start(locks, config).await.unwrap(),
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(DEADLINE, starting).await.expect("the directories are unlocked in time")
}

pub(crate) fn partition(topic: &str) -> TopicIdPartition {
    TopicIdPartition { topic_id: TopicId::random(), topic_partition: TopicPartition::new(topic, 0) }
}

pub(crate) async fn create(manager: &LogManager, topic: &str, config: LogConfig) -> PartitionLog {
    manager.create(&partition(topic), Placement::Any, config).await.unwrap()
}

/// A batch with one record, which holds `number` and fills `size_bytes`.
pub(crate) fn batch(number: u64, size_bytes: usize) -> Bytes {
    let mut value = vec![0; size_bytes.max(8)];
    value[..8].copy_from_slice(&number.to_be_bytes());
    let mut batch = BatchBuilder::new(Offset(0));
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap();
    batch.append(now.as_millis() as i64, None, Some(&value));
    batch.build()
}

pub(crate) async fn append(
    log: &PartitionLog,
    number: u64,
    size_bytes: usize,
) -> Result<Offset, PartitionError> {
    let appended = log.append_leader(batch(number, size_bytes), LeaderEpoch(0), Origin::Client).await?;
    log.set_high_watermark(log.end_offset());
    Ok(appended.last_offset)
}

/// Appends numbered records until one is refused; returns the next number.
pub(crate) async fn fill(log: &PartitionLog, mut number: u64) -> u64 {
    while append(log, number, 256 * 1024).await.is_ok() {
        number += 1;
    }
    number
}

/// The numbers of all records that the log has, in its order.
pub(crate) async fn numbers(log: &PartitionLog) -> Vec<u64> {
    let mut numbers = Vec::new();
    let mut next = log.start_offset();
    while next < log.end_offset() {
        let records = log.read(next, 1 << 20, log.end_offset(), true).await.unwrap();
        next = records.end_offset();
        for batch in Batches::new(records.into_bytes()) {
            let batch = batch.unwrap();
            batch.verify_crc().unwrap();
            for record in batch.records(1 << 30).unwrap() {
                numbers.push(u64::from_be_bytes(record.value.unwrap()[..8].try_into().unwrap()));
            }
        }
    }
    numbers
}

/// Waits until the directory number `index` is in `state`.
pub(crate) async fn wait_for(manager: &LogManager, index: usize, state: State) {
    let mut directories = manager.watch_directories();
    let reached = directories.wait_for(|directories| directories[index].state == state);
    let reached = tokio::time::timeout(DEADLINE, reached).await.map(|reached| drop(reached.unwrap()));
    assert!(reached.is_ok(), "not {state} in time: {:?}", manager.directories()[index]);
}

/// Waits until `done` returns true.
pub(crate) async fn wait_until(what: &str, done: impl Fn() -> bool) {
    let waiting = async {
        while !done() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(tokio::time::timeout(DEADLINE, waiting).await.is_ok(), "not in time: {what}");
}

pub(crate) fn disk(quota_bytes: u64) -> QuotaDir {
    QuotaDir::builder().quota(quota_bytes).build().unwrap()
}

pub(crate) fn free_bytes(disk: &QuotaDir) -> u64 {
    disk.status().unwrap().mount.free_bytes
}

pub(crate) fn leave_free(disk: &QuotaDir, bytes: u64) {
    disk.set_quota(disk.status().unwrap().mount.used_bytes + bytes).unwrap();
}

/// Appends a committed record of `size_bytes` under the key `key`.
pub(crate) async fn append_keyed(log: &PartitionLog, key: u64, size_bytes: usize) {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(storage::now_ms(), Some(&key.to_be_bytes()), Some(&vec![0; size_bytes]));
    log.append_leader(batch.build(), LeaderEpoch(0), Origin::Client).await.unwrap();
    log.set_high_watermark(log.end_offset());
}

/// Whether a coordinator's write of `size_bytes` is accepted.
pub(crate) async fn commit(offsets: &PartitionLog, size_bytes: usize) -> bool {
    offsets.append_leader(batch(0, size_bytes), LeaderEpoch(0), Origin::Coordinator).await.is_ok()
}
