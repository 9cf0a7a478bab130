//! Logs with `cleanup.policy=compact` are compacted automatically.

use std::collections::BTreeMap;

use crate::support::*;
use bytes::Bytes;
use storage::{LogConfig, Origin, PartitionLog, StorageConfig};
use wire::batch::{BatchBuilder, Batches};
use wire::ids::{LeaderEpoch, Offset};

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
