//! Logs with `cleanup.policy=compact` are compacted automatically.

use std::collections::BTreeMap;
use std::task::Poll;

use crate::support::*;
use bytes::Bytes;
use storage::{LogConfig, Origin, PartitionLog, StorageConfig};
use wire::batch::{BatchBuilder, Batches, Marker};
use wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

async fn put(log: &PartitionLog, key: u64, value: u64) {
    let mut batch = BatchBuilder::new(Offset(0));
    let value = [value.to_be_bytes(); 200].concat();
    batch.append(1, Some(&key.to_be_bytes()), Some(&value));
    log.append_leader(batch.build(), LeaderEpoch(0), Origin::Client).await.unwrap();
    log.set_high_watermark(log.end_offset());
}

async fn latest(log: &PartitionLog) -> BTreeMap<Bytes, Bytes> {
    let mut latest = BTreeMap::new();
    let mut next = log.start_offset();
    while next < log.end_offset() {
        let records = log.read(next, 1 << 20, log.end_offset(), true).await.unwrap();
        next = records.end_offset();
        for batch in Batches::new(records.into_bytes()) {
            let records = batch.unwrap().records(1 << 20).unwrap();
            latest.extend(
                records.into_iter().map(|record| (record.key.unwrap(), record.value.unwrap().slice(..8))),
            );
        }
    }
    latest
}

#[tokio::test]
async fn a_log_keeps_the_last_record_of_each_key() {
    let folder = tempfile::tempdir().unwrap();
    let manager = start_with(StorageConfig { compaction_backoff_ms: 10, ..config(&[folder.path()]) }).await;
    let compacted =
        LogConfig { compact: true, delete: false, segment_bytes: 64 << 10, ..LogConfig::default() };
    let log = create(&manager, "topic", compacted).await;
    for value in 0..500 {
        put(&log, value % 7, value).await;
    }
    // Wait until the log has shrunk to one record per key plus the active segment.
    wait_until("compaction", || log.size_bytes() < 100 << 10).await;
    let expected: BTreeMap<_, _> = (493_u64..500)
        .map(|value| {
            (Bytes::from((value % 7).to_be_bytes().to_vec()), Bytes::from(value.to_be_bytes().to_vec()))
        })
        .collect();
    assert_eq!(latest(&log).await, expected);
    manager.stop(None).await;
    assert!(folder.path().join("cleaner-offset-checkpoint").exists());
}

#[tokio::test]
async fn a_segment_that_is_lost_soon_after_its_compaction_is_damage() {
    let folder = tempfile::tempdir().unwrap();
    let manager = start_with(StorageConfig { compaction_backoff_ms: 10, ..config(&[folder.path()]) }).await;
    let compacted = LogConfig {
        compact: true,
        segment_bytes: MIB,
        min_cleanable_dirty_ratio: 0.0,
        ..LogConfig::default()
    };
    let log = create(&manager, "topic", compacted).await;
    for key in 0..4 {
        append_keyed(&log, key, 600_000).await;
    }
    let segment = |base: u64, suffix: &str| folder.path().join(format!("topic-0/{base:020}.log{suffix}"));
    wait_until("compaction", || segment(2, ".deleted").exists()).await;
    manager.stop(None).await;
    assert!(segment(1, ".deleted").exists());
    std::fs::remove_file(segment(1, "")).unwrap();

    let manager = start(&[folder.path()]).await;
    let damage = manager.get(log.topic_partition()).unwrap().damage();
    assert_eq!(Vec::from_iter(damage.iter().map(|it| it.offsets.clone())), [Offset(1)..Offset(2)]);
    manager.stop(None).await;
}

#[tokio::test]
async fn a_read_that_compaction_interrupts_lists_its_aborted_transactions() {
    let folder = tempfile::tempdir().unwrap();
    let storage = StorageConfig { compaction_backoff_ms: 10, ..config(&[folder.path()]) };
    let manager = start_with(storage.clone()).await;
    let plain = LogConfig { segment_bytes: MIB, min_cleanable_dirty_ratio: 0.0, ..LogConfig::default() };
    let log = create(&manager, "topic", plain.clone()).await;
    let (id, epoch) = (ProducerId(1), ProducerEpoch(0));
    let mut aborted = BatchBuilder::new(Offset(0)).producer(id, epoch, 0).transactional();
    aborted.append(storage::now_ms(), Some(b"key"), Some(b"aborted"));
    log.append_leader(aborted.build(), LeaderEpoch(0), Origin::Client).await.unwrap();
    let marker = BatchBuilder::marker(
        id,
        ProducerEpoch(1),
        Marker { committed: false, coordinator_epoch: 0 },
        storage::now_ms(),
    );
    log.append_leader(marker, LeaderEpoch(0), Origin::of_marker(true)).await.unwrap();
    for _ in 0..3 {
        append_keyed(&log, 0, 600_000).await;
    }
    manager.stop(None).await;

    // After a restart the records come from the disk, so the first poll only queues their read.
    let manager = start_with(storage).await;
    let log = manager.get(log.topic_partition()).unwrap();
    let size_bytes = log.size_bytes();
    let mut read = Box::pin(log.read_decided(Offset(0), 1000, log.end_offset()));
    let early = std::future::poll_fn(|context| Poll::Ready(read.as_mut().poll(context))).await;
    log.configure(LogConfig { compact: true, ..plain }).await.unwrap();
    wait_until("compaction", || log.size_bytes() < size_bytes).await;
    let (records, aborted) = if let Poll::Ready(read) = early { read } else { read.await }.unwrap();
    let has_record = records.into_bytes().windows(7).any(|bytes| bytes == b"aborted");
    assert!(!has_record || !aborted.is_empty());
    manager.stop(None).await;
}
