//! A log answers the retries of an idempotent producer the same, whatever has happened to the log in between.

use std::sync::Arc;

use bytes::Bytes;
use storage::{LogConfig, LogManager, Origin, PartitionLog, ProducerSnapshot};
use tempfile::TempDir;
use wire::batch::BatchBuilder;
use wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use crate::support::*;

const BATCHES: i32 = 8;
const EPOCH: LeaderEpoch = LeaderEpoch(0);

fn sequenced(sequence: i32) -> Bytes {
    let mut batch = BatchBuilder::new(Offset(0)).producer(ProducerId(7), ProducerEpoch(0), sequence);
    batch.append(storage::now_ms(), None, Some(&[0; 1000]));
    batch.build()
}

struct Broker {
    directories: [TempDir; 2],
    manager: Arc<LogManager>,
    log: PartitionLog,
}

impl Broker {
    /// Starts with a log in which each batch has a segment of its own.
    async fn with_batches() -> Self {
        let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let manager = start(&directories.each_ref().map(TempDir::path)).await;
        let log = create(&manager, "t", LogConfig { segment_bytes: 1500, ..LogConfig::default() }).await;
        for sequence in 0..BATCHES {
            log.append_leader(sequenced(sequence), EPOCH, Origin::Client).await.unwrap();
        }
        log.set_high_watermark(log.end_offset());
        Self { directories, manager, log }
    }

    async fn restart(&mut self, is_clean: bool) {
        self.manager.stop(None).await;
        if !is_clean {
            for directory in &self.directories {
                std::fs::remove_file(directory.path().join(".kafka_cleanshutdown")).unwrap();
            }
        }
        self.manager = start(&self.directories.each_ref().map(TempDir::path)).await;
        self.log = self.manager.get(self.log.topic_partition()).unwrap();
    }

    async fn assert_same_answers_after_restarts(mut self) {
        assert_last_five_are_duplicates(&self.log).await;
        for is_clean in [true, false] {
            self.restart(is_clean).await;
            assert_last_five_are_duplicates(&self.log).await;
        }
        self.manager.stop(None).await;
    }
}

async fn assert_last_five_are_duplicates(log: &PartitionLog) {
    let mut answers = Vec::new();
    for sequence in 0..BATCHES {
        let answer = log.append_leader(sequenced(sequence), EPOCH, Origin::Client).await;
        answers.push(answer.ok().map(|appended| appended.first_offset.0));
    }
    assert_eq!(answers, [None, None, None, Some(3), Some(4), Some(5), Some(6), Some(7)]);
    assert_eq!(log.end_offset(), Offset(BATCHES.into()));
}

#[tokio::test]
async fn after_a_restart() {
    Broker::with_batches().await.assert_same_answers_after_restarts().await;
}

#[tokio::test]
async fn after_the_batches_were_offloaded_and_the_log_has_moved() {
    let broker = Broker::with_batches().await;
    broker.log.offload(Offset(7), EPOCH, true).await.unwrap();
    assert_eq!(broker.log.local_start_offset(), Offset(7));
    let mut ids = broker.manager.directories().into_iter().filter_map(|directory| directory.id);
    let other = ids.find(|id| *id != broker.log.directory()).unwrap();
    broker.manager.relocate(broker.log.topic_partition(), other).unwrap();
    wait_until("the log has moved", || {
        broker.log.directory() == other && broker.manager.futures().is_empty()
    })
    .await;
    broker.assert_same_answers_after_restarts().await;
}

#[tokio::test]
async fn on_a_replica_that_begins_after_the_remote_records() {
    let mut broker = Broker::with_batches().await;
    let mut history = broker.log.history();
    history.local_start = history.end;
    let snapshot = broker.log.producer_snapshot(history.end).await.unwrap();
    broker.log = create(&broker.manager, "follower", LogConfig::default()).await;
    broker.log.continue_after(history, ProducerSnapshot::decode(&snapshot).unwrap()).await.unwrap();
    broker.assert_same_answers_after_restarts().await;
}
