//! Opening the logs of one directory at start-up, several at a time.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use wire::ids::{BrokerEpoch, TopicPartition};

use super::delete::remove_dir;
use super::directory_kind::{Content, DirectoryKind};
use super::parallel;
use crate::clock::now_ms;
use crate::directory::{Access, LogDirectory, checkpoint, clean_stop};

use crate::log::{Closed, LastStop, Log, PARTITION_METADATA};
use crate::{FileError, LogConfig, PartitionLog};

/// The logs found in a directory.
#[derive(Debug, Default)]
pub(super) struct Loaded {
    pub(super) logs: Vec<PartitionLog>,
    /// The future logs of interrupted moves.
    pub(super) futures: Vec<Unopened>,
    /// Logs whose recovery is waiting for free disk space or memory.
    pub(super) unopened: Vec<Unopened>,
    /// Directories of deleted logs.
    pub(super) deleted: Vec<PathBuf>,
    /// The checkpointed offsets of partitions that have no directory.
    pub(super) vanished: checkpoint::Checkpointed,
    /// The previous broker epoch, if the directory was shut down cleanly.
    pub(super) broker_epoch: Option<BrokerEpoch>,
}

/// A log that was found on disk but is not open yet.
#[derive(Clone, Debug)]
pub(super) struct Unopened {
    pub(super) partition: TopicPartition,
    pub(super) directory: Arc<LogDirectory>,
    pub(super) dir: PathBuf,
    pub(super) last_stop: LastStop,
    /// The error in the log's files that keeps it offline until the next restart.
    pub(super) failure: Arc<OnceLock<Arc<str>>>,
    /// Whether start-up left it closed because too many logs were open.
    pub(super) is_excess: bool,
    /// Whether the log was deleted. The lock is held while the log is being opened or deleted.
    is_deleted: Arc<Mutex<bool>>,
}

/// The interval between progress messages.
const PROGRESS: Duration = Duration::from_secs(10);
/// Opens all logs in a log directory. If the disk fails, the directory goes offline and no logs are returned. `room`
/// counts how many more logs all directories together may open.
pub(super) fn load(
    directory: &Arc<LogDirectory>,
    defaults: &LogConfig,
    threads: usize,
    room: &AtomicUsize,
) -> Loaded {
    let survey = directory.attempt(Access::Administer, || survey(directory));
    let Ok((mut loaded, is_clean)) = survey else { return Loaded::default() };
    let mut found = std::mem::take(&mut loaded.unopened);
    let count = found.len();
    // If not all fit, open whole topics, and first those that coordinators need.
    found.sort_by_cached_key(|log| (!log.partition.topic.is_internal(), log.partition.clone()));
    let take = |room: usize| Some(room.saturating_sub(count));
    let (Ok(fitting) | Err(fitting)) = room.try_update(Ordering::Relaxed, Ordering::Relaxed, take);
    let internal = found.partition_point(|log| log.partition.topic.is_internal());
    loaded.unopened = found.split_off(fitting.clamp(internal, count));
    loaded.unopened.iter_mut().for_each(|log| log.is_excess = true);
    let started = Instant::now();
    let loaded = directory
        .keeping_reserve(|| open_all(found, loaded, defaults, threads), |loaded| loaded.unopened.is_empty());
    if let Some(space) = directory.refresh_space() {
        directory.measure_capacity(&space, || super::usage::in_topics(&loaded.logs));
    }
    let path = directory.path.display();
    let opened = count - loaded.unopened.len();
    let elapsed_ms = started.elapsed().as_millis();
    tracing::info!(%path, opened, count, is_clean, elapsed_ms, "loaded the log directory's logs");
    loaded
}

/// Lists the directory's logs, and returns whether the last shutdown was clean.
fn survey(directory: &Arc<LogDirectory>) -> Result<(Loaded, bool), FileError> {
    let path = &directory.path;
    let mut loaded = Loaded::default();
    let stop = clean_stop::take(path)?;
    loaded.broker_epoch = stop.and_then(|stop| stop.broker_epoch);
    let clean = stop.is_some_and(|stop| stop.closed == Closed::Complete);

    let mut checkpointed = checkpoint::read(path)?;
    let mut found = |partition, dir| {
        let offsets = checkpointed.remove(&partition).unwrap_or_default();
        Unopened::new(partition, Arc::clone(directory), dir, LastStop { clean, offsets })
    };
    let mut without_files = Vec::new();
    for dir in dirs(path)? {
        match DirectoryKind::of(&dir) {
            DirectoryKind::Future(partition) => loaded.futures.push(found(partition, dir)),
            DirectoryKind::Log(partition) if !is_log(&dir)? => {
                without_files.push(partition);
                tracing::warn!(path = %dir.display(), "ignoring a directory without readable log files");
            }
            DirectoryKind::Log(partition) => loaded.unopened.push(found(partition, dir)),
            DirectoryKind::Deleted => loaded.deleted.push(dir),
            DirectoryKind::Stray(_) | DirectoryKind::Other => {}
        }
    }

    // A power loss can take the files of a log that was never synced. That needs no operator.
    for partition in without_files {
        if !clean
            && let Some(offsets) = checkpointed.get_mut(&partition)
            && offsets.recovery_point <= offsets.start
        {
            offsets.high_watermark = offsets.start;
        }
    }
    if !checkpointed.is_empty() {
        // They may list logs that have moved to another directory.
        directory.outdate_checkpoints();
    }
    loaded.vanished = checkpointed;
    Ok((loaded, clean))
}

/// Whether `dir` has files of a log. Nearly every log has a `partition.metadata`, which saves listing it.
fn is_log(dir: &Path) -> Result<bool, FileError> {
    Ok(dir.join(PARTITION_METADATA).exists() || Content::of(dir)? == Content::Log)
}

fn dirs(path: &Path) -> Result<Vec<PathBuf>, FileError> {
    let error = || FileError::of("list", path);
    let mut dirs = Vec::new();
    for entry in std::fs::read_dir(path).map_err(error())? {
        let entry = entry.map_err(error())?;
        let kind = entry.file_type().map_err(error())?;
        if kind.is_dir() || kind.is_symlink() && entry.path().is_dir() {
            dirs.push(entry.path());
        }
    }
    Ok(dirs)
}

fn open_all(found: Vec<Unopened>, loaded: Loaded, defaults: &LogConfig, threads: usize) -> Loaded {
    let loaded = Mutex::new((loaded, Instant::now()));
    parallel::for_each(&found, threads, |unopened| {
        let log = unopened.open(defaults);
        let mut guard = loaded.lock();
        let (loaded, last_report) = &mut *guard;
        // A log that ends before its recovery point may have lost records. Forget the previous broker epoch, so
        // that the controller treats this restart as unclean (KIP-966).
        if log.as_ref().is_some_and(|log| log.end_offset() < unopened.last_stop.offsets.recovery_point) {
            tracing::warn!(partition = %unopened.partition, "the log ends before its checkpointed recovery point");
            loaded.broker_epoch = None;
        }
        match log {
            None => loaded.unopened.push(unopened.clone()),
            Some(log) => loaded.logs.push(log),
        }
        if last_report.elapsed() > PROGRESS {
            *last_report = Instant::now();
            let path = unopened.directory.path.display();
            tracing::info!(%path, opened = loaded.logs.len(), count = found.len(), "opening the directory's logs");
        }
    });
    let (loaded, _) = loaded.into_inner();
    sync_recovered(&loaded.logs);
    loaded
}

/// Makes the records that recovery has kept durable, before any of them is served.
fn sync_recovered(logs: &[PartitionLog]) {
    let is_unsynced = |log: &&PartitionLog| log.place().reader().offsets().recovery_point < log.end_offset();
    let unsynced: Vec<_> = logs.iter().filter(is_unsynced).collect();
    parallel::for_each(&unsynced, parallel::SYNCING_THREADS, |log| {
        let place = log.place();
        // An error shows in the directory's state.
        let _ = place.with(place.log().as_mut(), Access::Administer, Log::flush);
    });
}

impl Unopened {
    pub(super) fn new(
        partition: TopicPartition,
        directory: Arc<LogDirectory>,
        dir: PathBuf,
        last_stop: LastStop,
    ) -> Self {
        Self {
            partition,
            directory,
            dir,
            last_stop,
            failure: Arc::default(),
            is_excess: false,
            is_deleted: Arc::default(),
        }
    }

    /// Prevents the log from being opened, and waits for any attempt in progress.
    pub(super) fn close(&self) {
        *self.is_deleted.lock() = true;
    }

    /// Opens the log. Returns `None` if it was deleted, its files are unusable, or its log directory is full or
    /// offline.
    pub(super) fn open(&self, defaults: &LogConfig) -> Option<PartitionLog> {
        let is_deleted = self.is_deleted.lock();
        if *is_deleted || self.failure.get().is_some() {
            return None;
        }
        let log = self.directory.attempt(Access::Administer, || self.try_open(defaults)).ok()??;
        Some(PartitionLog::new(self.partition.clone(), Arc::clone(&self.directory), log, false))
    }

    /// Opens the log. Returns `Ok(None)` for a failure that affects only this log, such as a corrupt or unreadable
    /// file, and `Err` for a disk failure.
    fn try_open(&self, defaults: &LogConfig) -> Result<Option<Log>, FileError> {
        use ErrorKind::{InvalidData, IsADirectory, PermissionDenied};
        match Log::open_replica(&self.dir, defaults.clone(), self.last_stop, now_ms())
            .map_err(FileError::from)
        {
            Err(error) if matches!(error.source.kind(), InvalidData | IsADirectory | PermissionDenied) => {
                tracing::error!(partition = %self.partition, %error, "the replica is offline: its log cannot be opened");
                self.failure.get_or_init(|| error.to_string().into());
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// Deletes the log and its files.
    pub(super) fn delete(&self) -> Result<(), FileError> {
        self.close();
        remove_dir(&self.dir)
    }
}
