//! Moves a log to another log directory of the same broker while the log is in use. This works even if the source
//! directory is full.

mod pace;

use std::cell::Cell;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot::{self, error::TryRecvError};
use wire::batch::BatchHeader;
use wire::ids::{DirectoryId, LeaderEpoch, Offset, TopicPartition};

use super::create::{Claim, Steering};
use super::directory_kind::{Content, DirectoryKind};
use super::load::Unopened;
use super::logs::Logs;
use super::maintenance::MaintenanceWorker;
use super::{LogManager, checkpoints, delete, parallel};
use crate::clock::now_ms;
use crate::directory::{Access, LogDirectory, State, Statuses};
use crate::log::{LastStop, Log, LogReader, Offsets, TombstoneHold, io};
use crate::partition::Partition;
use crate::{DirectoryUnavailable, FileError, PartitionError, PartitionLog};
pub use pace::Pace;
use pace::{PaceGuard, Paces};

/// The reason why a move between log directories could not start.
#[derive(Debug, thiserror::Error)]
pub enum RelocateError {
    /// This broker has no such log.
    #[error("this broker has no log of {0}")]
    UnknownPartition(TopicPartition),
    /// This broker has no such directory.
    #[error("no log directory has the id {0}")]
    UnknownDirectory(DirectoryId),
    /// The target log directory is cordoned, so it accepts no new replicas.
    #[error("log directory {} is cordoned", .0.display())]
    Cordoned(PathBuf),
    /// The target log directory cannot be written, for example because it is full or offline.
    #[error(transparent)]
    Unavailable(#[from] DirectoryUnavailable),
    /// The log is already being moved.
    #[error("the log of {0} is already moving to another directory")]
    InProgress(TopicPartition),
    /// The manager has stopped.
    #[error("the log directories are closed")]
    Stopped,
    /// A thread could not be spawned.
    #[error("cannot start a thread: {0}")]
    Thread(#[source] std::io::Error),
}

/// Why a move ended early.
#[derive(Debug, thiserror::Error)]
enum MoveError {
    #[error(transparent)]
    Log(#[from] PartitionError),
    #[error("the future log belongs to another topic")]
    OtherTopic,
    #[error("the target already has a directory with the partition's name")]
    NameTaken,
    #[error("the log has no record at its end; it can move once it is written again")]
    NoLastRecord,
    #[error("the target has too little free space for the {0} bytes that are left to copy")]
    TargetFull(u64),
    #[error("it was cancelled")]
    Cancelled,
    /// The broker is shutting down. The move resumes after the restart.
    #[error("the broker stops")]
    Stopped,
}

impl From<DirectoryUnavailable> for MoveError {
    fn from(error: DirectoryUnavailable) -> Self {
        Self::Log(error.into())
    }
}

/// The size of one copy step.
const CHUNK_BYTES: usize = 1024 * 1024;

/// The interval at which a paused or throttled move checks whether it may continue.
const PACE_CHECK: Duration = Duration::from_millis(10);

/// The moves that are under way, and the preferences for where logs go.
#[derive(Debug, Default)]
pub(super) struct Moves {
    stopping: Arc<AtomicBool>,
    running: Mutex<Vec<oneshot::Receiver<()>>>,
    paces: Paces,
    pub(super) steering: Mutex<Steering>,
    /// The directories that were requested for logs that do not exist yet.
    pub(super) requested: Mutex<HashMap<TopicPartition, DirectoryId>>,
}

impl Moves {
    /// Interrupts the moves and waits for their threads.
    pub(super) async fn stop(&self, timeout: Duration) {
        self.stopping.store(true, Ordering::Relaxed);
        let running = std::mem::take(&mut *self.running.lock());
        let ended = async {
            for running in running {
                let _ = running.await;
            }
        };
        // Stop waiting for a move that hangs. The next start-up resumes or removes its future log.
        let _ = tokio::time::timeout(timeout, ended).await;
    }

    fn start(&self, relocation: Relocation, claim: Claim) -> Result<(), RelocateError> {
        let mut running = self.running.lock();
        if self.stopping.load(Ordering::Relaxed) {
            return Err(RelocateError::Stopped);
        }
        running.retain_mut(|running| matches!(running.try_recv(), Err(TryRecvError::Empty)));
        let work = move || {
            relocation.run();
            // Release the claim first. Dropping `relocation` makes the move appear finished, and a new move must
            // then be able to claim the partition.
            drop(claim);
            drop(relocation);
        };
        running.push(parallel::start_interleaved("relocate", work).map_err(RelocateError::Thread)?);
        Ok(())
    }
}

impl LogManager {
    /// Starts moving a log to the log directory `to`. A dedicated thread copies it into a future log, which
    /// [`futures`](Self::futures) lists until it replaces the original. Existing [`PartitionLog`] handles stay valid.
    /// If the move fails, the log stays where it was. If a shutdown interrupts it, it resumes at the next start-up.
    ///
    /// # Errors
    /// When the log does not exist or the target directory cannot take it.
    pub fn relocate(&self, partition: &TopicPartition, to: DirectoryId) -> Result<(), RelocateError> {
        self.relocate_at(partition, to, Pace::Unlimited)
    }

    /// Sets the rate that all moves share: `replica.alter.log.dirs.io.max.bytes.per.second`.
    pub fn limit_relocations(&self, bytes_per_second: u64) {
        self.moves.paces.limit(bytes_per_second);
    }

    /// Throttles, pauses, resumes or cancels a log's move between directories. Returns false if the log is not being
    /// moved.
    pub fn pace_relocation(&self, partition: &TopicPartition, pace: Pace) -> bool {
        self.moves.paces.set(partition, pace)
    }

    /// The partitions that are being moved between log directories but are not listed in [`futures`](Self::futures),
    /// typically because the move has not created its future log yet.
    #[must_use]
    pub fn relocations_without_future(&self) -> Vec<TopicPartition> {
        let mut moving = self.moves.paces.partitions();
        let futures = self.logs.future.read();
        moving.retain(|partition| !futures.contains_key(partition));
        moving
    }

    /// As [`relocate`](Self::relocate), at the given pace.
    ///
    /// # Errors
    /// When the log does not exist or the target directory cannot take it.
    pub fn relocate_at(
        &self,
        partition: &TopicPartition,
        to: DirectoryId,
        pace: Pace,
    ) -> Result<(), RelocateError> {
        let target = self.directories.iter().find(|directory| directory.id == Some(to));
        let target = Arc::clone(target.ok_or(RelocateError::UnknownDirectory(to))?);
        let dir = target.path.join(DirectoryKind::future(partition));
        self.begin(partition, target, dir, None, pace)
    }

    /// Resumes the interrupted move whose future log is `copy`.
    pub(super) fn resume(&self, copy: &Unopened) -> Result<(), RelocateError> {
        let target = Arc::clone(&copy.directory);
        self.begin(&copy.partition, target, copy.dir.clone(), Some(copy.last_stop), Pace::Unlimited)
    }

    fn begin(
        &self,
        partition: &TopicPartition,
        target: Arc<LogDirectory>,
        dir: PathBuf,
        begun: Option<LastStop>,
        pace: Pace,
    ) -> Result<(), RelocateError> {
        let log = self.get(partition).ok_or_else(|| RelocateError::UnknownPartition(partition.clone()))?;
        if log.is_in(&target) {
            return Ok(());
        }
        if target.is_cordoned() {
            return Err(RelocateError::Cordoned(target.path.clone()));
        }
        target.admit(Access::Append)?;

        let source = Arc::clone(&log.place().directory);
        let claim =
            self.in_progress.claim(partition).ok_or_else(|| RelocateError::InProgress(partition.clone()))?;
        let relocation = Relocation {
            dir,
            begun,
            is_renamed: Cell::new(false),
            repair_count: Cell::new(log.place().reader().repair_count()),
            pace: self.moves.paces.register(partition, pace),
            _tombstones: log.place().reader().hold_tombstones(),
            logs: Arc::clone(&self.logs),
            statuses: Arc::clone(&self.statuses),
            source_maintenance: self.maintenance(&source).cloned(),
            stopping: Arc::clone(&self.moves.stopping),
            log,
            target,
        };
        self.moves.start(relocation, claim)
    }

    /// The future logs of moves in progress.
    #[must_use]
    pub fn futures(&self) -> Vec<PartitionLog> {
        self.logs.future.read().values().cloned().collect()
    }
}

struct Relocation {
    log: PartitionLog,
    target: Arc<LogDirectory>,
    /// The directory of the future log.
    dir: PathBuf,
    /// The checkpointed state of a future log from before the restart.
    begun: Option<LastStop>,
    /// Whether the future log's directory has been renamed to its final name.
    is_renamed: Cell<bool>,
    /// The source's count of repairs when the copy began.
    repair_count: Cell<u64>,
    pace: PaceGuard,
    _tombstones: TombstoneHold,
    logs: Arc<Logs>,
    statuses: Arc<Statuses>,
    source_maintenance: Option<Arc<MaintenanceWorker>>,
    stopping: Arc<AtomicBool>,
}

impl Relocation {
    fn run(&self) {
        let partition = self.log.topic_partition();
        let to = self.target.path.display();
        tracing::info!(%partition, %to, "moving a log to another directory");

        let moved = self.copy_and_swap();
        if matches!(moved, Err(MoveError::Stopped)) {
            // Keep the future log registered, so that shutdown closes it with the other logs.
            return;
        }

        self.logs.future.write().remove(partition);
        match moved {
            Ok(()) => {
                tracing::info!(%partition, %to, "the log has moved");
                // Wake the replica manager, which reports the log's new directory to the controller.
                self.statuses.send_modify(|_| {});
            }
            Err(error) => {
                tracing::warn!(%partition, %to, %error, "the move failed; the log stays in its directory");
                // Remove the future log. Ignore errors, because the next start-up handles a leftover copy.
                let _ = self.target.attempt(Access::Administer, || {
                    // Delete the directory with the final `topic-N` name only if this move renamed the future log to
                    // it. Otherwise that directory belongs to something else.
                    let copy = if self.is_renamed.get() { &self.final_dir() } else { &self.dir };
                    delete::remove_dir(copy)
                });
            }
        }
        self.target.outdate_checkpoints();
    }

    fn copy_and_swap(&self) -> Result<(), MoveError> {
        let future = self.create()?;
        let copy = future.place();
        self.copy_until(&self.log.place(), &copy, Until::Near)?;
        copy.flush()?;
        let mut old = None;
        self.log.relocate(|source| {
            self.copy_until(source, &copy, Until::End)?;
            let moved = self.complete(source, &copy)?;
            old = self.retire(source);
            Ok::<_, MoveError>(moved)
        })?;
        if let (Some((dir, delay)), Some(maintenance)) = (old, &self.source_maintenance) {
            maintenance.remove(dir, delay);
        }
        Ok(())
    }

    fn final_dir(&self) -> PathBuf {
        self.target.path.join(self.log.topic_partition().to_string())
    }

    /// Creates an empty future log, or opens the one that an interrupted move has left.
    fn create(&self) -> Result<PartitionLog, MoveError> {
        let name = self.log.topic_partition();
        let config =
            self.log.place().log().as_ref().map(|log| log.config().clone()).ok_or(PartitionError::Closed)?;
        let topic_id = self.log.topic_id();
        let start_offset = self.log.local_start_offset();
        let create = || {
            let config = config.clone();
            let log = match self.begun {
                Some(last_stop) => Log::open(&self.dir, config, last_stop, now_ms()),
                None => {
                    // Rewrite stale checkpoints first, because they may hold the offsets of a deleted log with the
                    // same name.
                    self.target.renew_checkpoints(|| checkpoints::offsets(&self.target, &self.logs))?;
                    Log::create(&self.dir, topic_id, start_offset, config, now_ms())
                }
            };
            log.map_err(FileError::from)
        };
        let log = self.target.attempt(Access::Append, create)?;
        if log.topic_id().unwrap_or_default() != topic_id {
            return Err(MoveError::OtherTopic);
        }
        let future = PartitionLog::new(name.clone(), Arc::clone(&self.target), log, false);
        self.logs.future.write().insert(name.clone(), future.clone());
        Ok(future)
    }

    /// Appends the records that `copy` lacks, and truncates those that the source no longer has.
    fn copy_until(&self, source: &Partition, copy: &Partition, until: Until) -> Result<(), MoveError> {
        let mut unexpired_count = 0;
        loop {
            if self.stopping.load(Ordering::Relaxed) {
                return Err(MoveError::Stopped);
            }
            if source.is_closed() {
                return Err(PartitionError::Closed.into());
            }

            // A repair can remove records that are already copied, together with the tombstones that delete them.
            if self.is_repaired(source) {
                self.repair_count.set(source.reader().repair_count());
                let start = source.reader().start_offset();
                copy.with(copy.log().as_mut(), Access::Append, |log| {
                    log.truncate_fully_and_start_at(start, now_ms())
                })?;
            }
            let from = agree(source, copy)?;
            let began = Instant::now();
            let end = source.reader().end_offset();
            if from == end {
                return Ok(begin_copy(source, copy, from)?);
            }

            let left_bytes = source.reader().size_bytes().saturating_sub(copy.reader().size_bytes());
            if self.target.state() == State::Online && self.target.is_filled_by_move(left_bytes) {
                return Err(MoveError::TargetFull(left_bytes));
            }
            let batches = source.read(|reader| Ok(reader.read(from, CHUNK_BYTES, end)?.read()?))?;
            if batches.is_empty() && source.reader().end_offset() == end {
                return Err(MoveError::NoLastRecord);
            }
            // Start the copy at the first batch's base offset, since the log start offset may be inside that
            // batch.
            begin_copy(
                source,
                copy,
                BatchHeader::parse(&batches).map_or(from, |first| first.base_offset.min(from)),
            )?;
            let gaps = copy.reader().epoch_gaps_in(source.reader(), &batches);
            copy.with(copy.log().as_mut(), Access::Append, |log| {
                log.expire_producers_if_doubled(&mut unexpired_count, now_ms());
                // Skip the leader epoch check, since the source log has already accepted these batches.
                log.append_fetched(batches.clone(), &gaps, LeaderEpoch(i32::MAX), now_ms())
            })?;

            // The copy remembers every transaction that ends above its high watermark.
            copy.reader().set_high_watermark(source.reader().high_watermark());

            // Throttle only the catch-up phase, because appends are blocked during the final phase of the copy.
            if until == Until::Near {
                crate::simulation::pause();
                self.wait_for_pace(source, batches.len(), began)?;
                // End the catch-up phase after a short read, which suggests that few records are left. A read is also
                // short at the end of any segment, so check that the copy has reached the source's end offset too.
                if batches.len() < CHUNK_BYTES / 2 && copy.reader().end_offset() >= end {
                    return Ok(());
                }
            }
        }
    }

    fn is_repaired(&self, source: &Partition) -> bool {
        source.reader().repair_count() != self.repair_count.get()
    }

    fn wait_for_pace(&self, source: &Partition, bytes: usize, began: Instant) -> Result<(), MoveError> {
        loop {
            match self.pace.get() {
                _ if self.stopping.load(Ordering::Relaxed) => return Err(MoveError::Stopped),
                _ if source.is_closed() => return Err(PartitionError::Closed.into()),
                Pace::Cancelled => return Err(MoveError::Cancelled),
                _ if self.is_repaired(source) => return Ok(()),
                pace if pace.allows(bytes, began) && self.pace.take_shared(bytes) => return Ok(()),
                _ => std::thread::sleep(PACE_CHECK),
            }
        }
    }

    /// Renames the caught-up future log to its final name, and reopens it. Both log directories briefly have the
    /// partition; after a crash, the one that is further ahead is used. The source is not synced, because a failed sync
    /// can drop records that are not copied yet.
    fn complete(&self, source: &Partition, copy: &Partition) -> Result<Arc<Partition>, MoveError> {
        let config = source.log().as_ref().map(|log| log.config().clone()).ok_or(PartitionError::Closed)?;
        let history = source.reader().history();
        copy.with(copy.log().as_mut(), Access::Append, |log| log.inherit_history(&history))?;
        debug_assert_eq!(copy.reader().end_offset(), history.end, "an incomplete copy would replace the log");
        let recovery_point = copy.flush()?;
        drop(copy.close());
        let dir = self.final_dir();
        if self.target.attempt(Access::Append, || Content::of(&dir))? != Content::Nothing {
            return Err(MoveError::NameTaken);
        }
        self.target.attempt(Access::Append, || io::rename(&self.dir, &dir))?;
        self.is_renamed.set(true);
        self.target.attempt(Access::Append, || io::sync_dir(&self.target.path))?;
        let known = source.reader().offsets();
        // Reset the first dirty offset to 0, so that the cleaner compacts the whole copy again. Some batches may have
        // been copied before the source log was last compacted.
        let offsets = Offsets { recovery_point, first_dirty: Offset(0), ..known };
        let last_stop = LastStop { clean: false, offsets };
        let open = || Log::open(&dir, config.clone(), last_stop, now_ms()).map_err(FileError::from);
        let mut log = self.target.attempt(Access::Append, open)?;
        let producers = source.log().as_ref().ok_or(PartitionError::Closed)?.producers_at_end();
        if let Some(producers) = producers {
            self.target.attempt(Access::Append, || log.inherit_producers(&producers, now_ms()))?;
        }
        // Carry over the latest leader epoch explicitly: if it has no records yet, no copied batch contains it.
        source.reader().latest_epoch().into_iter().for_each(|epoch| log.begin_epoch(epoch));
        Ok(Partition::new(Arc::clone(&self.target), log))
    }

    /// Deletes the source log after a move. Its directory is removed after `file.delete.delay.ms`, or immediately if
    /// the log directory is full.
    fn retire(&self, source: &Partition) -> Option<(PathBuf, Duration)> {
        let name = self.log.topic_partition();
        let delay_ms = source.close().map_or(0, |log| log.config().file_delete_delay_ms);
        let directory = &source.directory;
        let from = directory.path.join(name.to_string());
        let to = directory.path.join(DirectoryKind::deleted(name));
        let renamed = directory.attempt(Access::Administer, || delete::mark_deleted(directory, &from, &to));
        if let Err(error) = &renamed {
            tracing::warn!(path = %from.display(), %error, "cannot delete a log that has moved; the next start-up does");
        }
        directory.outdate_checkpoints();
        let delay = if directory.state() == State::Saturated { 0 } else { delay_ms.try_into().unwrap_or(0) };
        renamed.ok().map(|()| (to, Duration::from_millis(delay)))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Until {
    /// Until the copy has nearly caught up. It cannot catch up fully while appends continue.
    Near,
    /// Until the log end offset.
    End,
}

/// If `copy` is empty, starts it at `offset` with the source log's producer state and remote records before that offset.
fn begin_copy(source: &Partition, copy: &Partition, offset: Offset) -> Result<(), PartitionError> {
    if copy.reader().size_bytes() > 0 {
        return Ok(());
    }
    let producers = source.read(|reader| reader.producers_at(offset))?;
    let history = source.reader().history();
    copy.with(copy.log().as_mut(), Access::Append, |log| {
        log.begin_copy(offset, &history, &producers, now_ms())
    })
}

/// Truncates `copy` where it diverges from the log, as a follower does; returns its end.
fn agree(source: &Partition, copy: &Partition) -> Result<Offset, PartitionError> {
    let ours = copy.reader();
    let theirs = source.reader();
    let cut = |work: fn(&mut Log, Offset) -> Result<(), FileError>, to| {
        copy.with(copy.log().as_mut(), Access::Append, |log| work(log, to))
    };
    loop {
        let end = ours.end_offset();
        let common = divergence(ours, theirs);
        let start = theirs.start_offset();
        if common < start {
            // Restart the copy at the source's log start offset, because retention has overtaken the copy or the
            // source was fully truncated.
            cut(|log, to| log.truncate_fully_and_start_at(to, now_ms()), start)?;
        } else if common < end {
            cut(|log, to| log.truncate_to(to, now_ms()).map(drop), common)?;
        } else {
            return Ok(end);
        }
    }
}

/// Returns the offset at which the future log `copy` diverges from the source `log`, by comparing where the copy's
/// latest leader epoch ends in each. Epoch start offsets can differ without divergence: a copy that an earlier
/// release began has each epoch start at its first batch that compaction has left.
fn divergence(copy: &LogReader, log: &LogReader) -> Offset {
    let end = copy.end_offset().min(log.end_offset());
    match copy.latest_epoch().and_then(|epoch| log.end_offset_for_epoch(epoch)) {
        Some((epoch, theirs)) => {
            copy.end_offset_for_epoch(epoch).map_or(end, |(_, ours)| ours.min(theirs).min(end))
        }
        None => copy.common_end(log),
    }
}

/// Renames a log's directory durably.
pub(super) fn rename_synced(from: &Path, to: &Path) -> Result<(), FileError> {
    io::rename(from, to)?;
    io::sync_dir(to.parent().unwrap_or(to))
}
