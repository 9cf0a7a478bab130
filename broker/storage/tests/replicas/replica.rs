//! One log in a manager of its own. Each fault asserts that it has taken effect.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use storage::log::ReadError;
use storage::simulation::Task;
use storage::{
    LogConfig, LogManager, Origin, PartitionError, PartitionLog, Placement, ProducerSnapshot, RepairError,
    Repairer, Sources, StorageConfig, Supply, Unsupplied, now_ms,
};
use tempfile::TempDir;
use wire::batch::{BatchBuilder, Batches, Marker};
use wire::ids::{
    BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId, TopicIdPartition, TopicPartition,
};

use super::machine::{Machine, ready};

const DELETE_RETENTION_MS: i64 = 60_000;
/// Room for two batches of one record.
pub(crate) const SMALL: u64 = 174;
pub(crate) const LARGE: u64 = 10_000;

pub(crate) fn config(segment_bytes: u64, compact: bool) -> LogConfig {
    LogConfig {
        segment_bytes,
        compact,
        delete: !compact,
        retention_ms: None,
        file_delete_delay_ms: 0,
        delete_retention_ms: DELETE_RETENTION_MS,
        min_cleanable_dirty_ratio: 0.0,
        ..LogConfig::default()
    }
}

/// A batch with a record for each of `keys`. Producer 0 is a plain one, 1 is idempotent, and the others are
/// transactional.
pub(crate) fn batch(producer: i64, sequence: i32, keys: &[u8], value: Option<&[u8]>) -> Bytes {
    let mut builder = BatchBuilder::new(Offset(0));
    if producer > 0 {
        builder = builder.producer(ProducerId(producer), ProducerEpoch(0), sequence);
    }
    if producer > 1 {
        builder = builder.transactional();
    }
    keys.iter().for_each(|key| builder.append(now_ms(), Some(&[*key]), value));
    builder.build()
}

pub(crate) struct Replica {
    pub(crate) manager: Arc<LogManager>,
    pub(crate) log: PartitionLog,
    /// The epoch of its appends.
    pub(crate) epoch: LeaderEpoch,
    machine: Arc<Machine>,
    home: TempDir,
}

fn open(home: &Path, id: &TopicIdPartition, config: LogConfig) -> (Arc<LogManager>, PartitionLog) {
    let log_dirs = vec![home.join("a"), home.join("b")];
    let manager = ready(LogManager::start(
        storage::DirectoryLocks::acquire(&log_dirs).unwrap(),
        StorageConfig {
            log_dirs,
            node_id: BrokerId(1),
            cluster_id: Some("cluster".to_owned()),
            ballast_bytes: 0,
            ..StorageConfig::default()
        },
    ))
    .unwrap();
    manager.configure_scrubber(u64::MAX, Duration::ZERO);
    let log = ready(manager.create(id, Placement::Any, config)).unwrap();
    (manager, log)
}

impl Replica {
    pub(crate) fn new(machine: &Arc<Machine>, config: LogConfig) -> Self {
        Self::of_topic(machine, TopicId::random(), config)
    }

    fn of_topic(machine: &Arc<Machine>, topic_id: TopicId, config: LogConfig) -> Self {
        let home = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap();
        let id = TopicIdPartition { topic_id, topic_partition: TopicPartition::new("t", 0) };
        let (manager, log) = open(home.path(), &id, config);
        Self { manager, log, epoch: LeaderEpoch(0), machine: Arc::clone(machine), home }
    }

    /// A new replica with the same batches.
    pub(crate) fn copy(&self) -> Self {
        let mut copy = Self::of_topic(&self.machine, self.log.topic_id(), self.log.config().unwrap());
        copy.epoch = self.epoch;
        if self.log.start_offset() > Offset(0) {
            ready(copy.log.truncate_fully_and_start_at(self.log.start_offset())).unwrap();
        }
        copy.follow(self);
        copy
    }

    pub(crate) fn follow(&self, leader: &Self) {
        while self.log.end_offset() < leader.log.end_offset() {
            self.fetch_batch(leader).unwrap();
        }
        self.log.set_high_watermark(leader.log.high_watermark());
    }

    pub(crate) fn fetch_batch(&self, leader: &Self) -> Result<(), PartitionError> {
        let read = leader.log.read(self.log.end_offset(), 1, leader.log.end_offset(), true);
        let batches = ready(read).unwrap().into_bytes();
        let mut gaps = self.log.epoch_gaps(&batches);
        for gap in &mut gaps {
            while let Some(epoch) = gap.query() {
                gap.answer(leader.log.end_offset_for_epoch(epoch));
            }
        }
        ready(self.log.append_fetched(batches, gaps, leader.epoch)).map(drop)
    }

    /// Appends and commits a batch. Returns its first offset.
    pub(crate) fn append(&self, batch: Bytes, origin: Origin) -> i64 {
        let appended = ready(self.log.append_leader(batch, self.epoch, origin)).unwrap();
        self.log.set_high_watermark(self.log.end_offset());
        appended.first_offset.0
    }

    /// Appends a batch for each key.
    pub(crate) fn put(&self, keys: &[u8]) {
        for key in keys {
            self.send(0, 0, &[*key]);
        }
    }

    pub(crate) fn send(&self, producer: i64, sequence: i32, keys: &[u8]) -> i64 {
        self.append(batch(producer, sequence, keys, Some(b"8 bytes.")), Origin::Client)
    }

    pub(crate) fn end(&self, producer: i64, committed: bool) {
        let marker = Marker { committed, coordinator_epoch: 0 };
        self.append(
            BatchBuilder::marker(ProducerId(producer), ProducerEpoch(0), marker, now_ms()),
            Origin::Coordinator,
        );
    }

    pub(crate) fn compact(&self) {
        self.manager.run_task(Task::Compaction);
    }

    /// Appends records with the keys 8 and 9, and compacts until the earlier tombstones and markers are gone.
    pub(crate) fn expire(&self) {
        for _ in 0..4 {
            self.put(&[8, 9]);
            self.compact();
            self.machine.elapsed_ms.fetch_add(2 * DELETE_RETENTION_MS, Ordering::Relaxed);
        }
    }

    /// Moves the log to the other directory, and calls `meanwhile` when the first segment is copied.
    pub(crate) fn relocate(&self, meanwhile: impl FnOnce()) {
        let mut directories = self.manager.directories().into_iter().filter_map(|directory| directory.id);
        let target = directories.find(|id| *id != self.log.directory()).unwrap();
        self.manager.relocate(self.log.topic_partition(), target).unwrap();
        self.machine.run_spawned(meanwhile);
        assert_eq!(self.log.directory(), target);
    }

    pub(crate) fn folder(&self) -> PathBuf {
        let mut directories = self.manager.directories().into_iter();
        directories.find(|directory| directory.id == Some(self.log.directory())).unwrap().path.join("t-0")
    }

    /// Stops cleanly, calls `change` with the log's directory, and starts again.
    pub(crate) fn restart(&mut self, change: impl FnOnce(&Path)) {
        let (folder, config) = (self.folder(), self.log.config().unwrap());
        let topic_partition = self.log.topic_partition().clone();
        let id = TopicIdPartition { topic_id: self.log.topic_id(), topic_partition };
        ready(self.manager.stop(None));
        self.machine.is_dead.store(false, Ordering::Relaxed);
        change(&folder);
        (self.manager, self.log) = open(self.home.path(), &id, config);
    }

    /// Like `restart`, but the stop writes nothing.
    pub(crate) fn crash(&mut self, change: impl FnOnce(&Path)) {
        self.machine.is_dead.store(true, Ordering::Relaxed);
        self.restart(change);
    }

    /// Restarts without these files, each given by its offset and its extension.
    pub(crate) fn lose(&mut self, files: &[(i64, &str)]) {
        self.restart(|folder| remove(folder, files));
    }

    /// Removes files under the running log, which notices that.
    pub(crate) fn remove(&self, files: &[(i64, &str)]) {
        self.manager.run_task(Task::WatchFiles);
        remove(&self.folder(), files);
        self.manager.run_task(Task::WatchFiles);
        assert!(self.log.detached_reason().is_some());
    }

    /// Changes the batch at `offset` after a checkpoint, so that it cannot be taken for a torn write.
    pub(crate) fn corrupt(&self, offset: i64, change: impl FnOnce(&mut [u8])) {
        self.manager.run_task(Task::Checkpoint);
        edit(&self.folder(), offset, change);
    }

    /// Zeroes the batches at `offsets`, and lets the scrubber find that.
    pub(crate) fn zero(&self, offsets: &[i64]) {
        offsets.iter().rev().for_each(|offset| self.corrupt(*offset, |batch| batch.fill(0)));
        self.manager.run_task(Task::Scrub);
        assert!(offsets.iter().all(|offset| self.damaged().contains(offset)), "{:?}", self.damaged());
    }

    pub(crate) fn damaged(&self) -> Vec<i64> {
        self.log.damage().iter().flat_map(|damage| damage.offsets.start.0..damage.offsets.end.0).collect()
    }

    /// Repairs all damage, of which there must be some. Returns the offsets that were dropped.
    pub(crate) fn repair(&self, sources: &[&Self], unsupplied: Unsupplied) -> Result<Vec<i64>, RepairError> {
        assert!(self.log.has_holes());
        let mut repairer = Repairer::new(&self.log, Others(sources), unsupplied);
        for damage in self.log.damage_in_repair_order() {
            ready(repairer.repair(&damage.offsets))?;
        }
        assert_eq!(self.damaged(), [0; 0]);
        Ok(repairer.dropped().iter().flat_map(|offsets| offsets.start.0..offsets.end.0).collect())
    }

    /// Repairs all damage from `source`, and asserts that nothing is dropped.
    pub(crate) fn repair_from(&self, source: &Self) {
        assert_eq!(self.repair(&[source], Unsupplied::Drop).unwrap(), [0; 0]);
    }

    /// The offsets of the local records that a `read_committed` consumer gets, and those that it is refused.
    pub(crate) fn consume(&self) -> (Vec<i64>, Vec<i64>) {
        let (mut from, end) = (self.log.local_start_offset(), self.log.last_stable_offset());
        let (mut visible, mut refused) = (Vec::new(), Vec::new());
        while from < end {
            let (records, mut aborted) = match ready(self.log.read_decided(from, 1 << 20, end)) {
                Err(PartitionError::Read(ReadError::Damaged(damage))) => {
                    refused.extend(from.0..damage.offsets.end.0);
                    from = damage.offsets.end;
                    continue;
                }
                read => read.unwrap(),
            };
            let mut aborting = HashSet::new();
            let start = std::mem::replace(&mut from, end);
            for batch in Batches::new(records.into_bytes()).map(Result::unwrap) {
                let (header, records) = (batch.header, batch.records(1 << 20).unwrap());
                let begun = aborted.extract_if(.., |it| it.first_offset <= header.last_offset());
                aborting.extend(begun.map(|it| it.producer_id));
                if header.attributes.is_control() {
                    if records.first().and_then(Marker::from_record).is_some_and(|it| !it.committed) {
                        aborting.remove(&header.producer_id);
                    }
                } else if !aborting.contains(&header.producer_id) {
                    visible.extend(records.iter().map(|record| record.offset.0).filter(|it| *it >= start.0));
                }
                from = header.next_offset();
            }
        }
        (visible, refused)
    }

    /// The offsets before `end` that `read_committed` gets from a log without damage or open transactions.
    pub(crate) fn visible(&self, end: i64) -> Vec<i64> {
        let (visible, refused) = self.consume();
        assert_eq!((refused, self.log.last_stable_offset()), (vec![], self.log.high_watermark()));
        visible.into_iter().filter(|offset| *offset < end).collect()
    }
}

pub(crate) fn path(folder: &Path, offset: i64, extension: &str) -> PathBuf {
    folder.join(format!("{offset:020}.{extension}"))
}

pub(crate) fn remove(folder: &Path, files: &[(i64, &str)]) {
    files.iter().for_each(|(offset, extension)| fs::remove_file(path(folder, *offset, extension)).unwrap());
}

/// Changes the batch that begins at `offset` in place. The batches before it in its segment must be intact.
pub(crate) fn edit(folder: &Path, offset: i64, change: impl FnOnce(&mut [u8])) {
    let path = (0..=offset).rev().map(|base| path(folder, base, "log")).find(|path| path.exists()).unwrap();
    let mut position = 0;
    for batch in Batches::new(fs::read(&path).unwrap().into()).map(Result::unwrap) {
        if batch.header.base_offset == Offset(offset) {
            let mut bytes = batch.bytes.to_vec();
            change(&mut bytes);
            return fs::File::options()
                .write(true)
                .open(path)
                .unwrap()
                .write_all_at(&bytes, position)
                .unwrap();
        }
        position += batch.bytes.len() as u64;
    }
    panic!("no batch begins at {offset}");
}

struct Others<'a>(&'a [&'a Replica]);

impl Sources for Others<'_> {
    fn count(&self) -> usize {
        self.0.len()
    }

    async fn fetch(&mut self, source: usize, from: Offset, max_bytes: usize) -> Supply {
        let log = &self.0[source].log;
        match log.read(from, max_bytes, log.end_offset(), true).await {
            Err(PartitionError::Read(ReadError::Damaged(_) | ReadError::OutOfRange { .. })) => {
                Supply::Lacking
            }
            read => Supply::Batches(read.unwrap().into_bytes(), log.high_watermark()),
        }
    }

    async fn producers_at(&mut self, _: Offset) -> Option<ProducerSnapshot> {
        None
    }
}
