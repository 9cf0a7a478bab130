//! Tests the places where the log deliberately behaves differently from Kafka, in the edge cases where the difference
//! could do harm.

use quotafs::QuotaDir;
use storage::{LogConfig, Origin, State};
use wire::batch::BatchBuilder;
use wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use crate::support::*;

#[tokio::test]
async fn a_producer_continues_on_a_replica_that_dropped_records_which_had_not_diverged() {
    let batch = |sequence| {
        let mut batch = BatchBuilder::new(Offset(0)).producer(ProducerId(7), ProducerEpoch(0), sequence);
        batch.append(storage::now_ms(), None, Some(b"value"));
        batch.build()
    };
    let directory = tempfile::tempdir().unwrap();
    let manager = start(&[directory.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    for sequence in 0..2 {
        log.append_leader(batch(sequence), LeaderEpoch(0), Origin::Client).await.unwrap();
    }

    log.truncate_incomparable(Offset(2), LeaderEpoch(1)).await.unwrap();
    assert_eq!((log.start_offset(), log.producer_count()), (Offset(2), 0));
    let appended = log.append_leader(batch(2), LeaderEpoch(2), Origin::Client).await.unwrap();
    assert_eq!(appended.first_offset, Offset(2));
    manager.stop(None).await;
}

#[tokio::test]
async fn a_segment_that_cannot_be_preallocated_grows_as_usual() {
    let disk = QuotaDir::builder().quota(32 * MIB).build().unwrap();
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "topic", LogConfig { preallocate: true, ..LogConfig::default() }).await;
    append(&log, 0, 1000).await.unwrap();
    assert_eq!((numbers(&log).await, manager.directories()[0].state), (vec![0], State::Online));
    manager.stop(None).await;
}
