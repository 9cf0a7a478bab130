//! The blocking interface to a partition's log, used by the threads of its log directory.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use wire::ids::Offset;

use super::condition::Kept;
use super::queue::Queue;
use super::{LogError, PartitionError};
use crate::activity::TrackedGuard;
use crate::clock::now_ms;
use crate::directory::{Access, LogDirectory, PlacementGuard};
use crate::log::{Log, LogReader, ReadError};

/// A partition's log in one particular log directory. A move to another directory creates a new `Partition`.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) directory: Arc<LogDirectory>,
    /// Keeps this log in its log directory's partition count, which guides the placement of new logs. It is released
    /// on close rather than on drop, because handles may outlive the log.
    placement_guard: Mutex<Option<PlacementGuard>>,
    pub(super) reader: LogReader,
    /// The log's writer; `None` once the log is deleted, moved or closed. Only the log directory's threads lock
    /// it.
    log: Mutex<Option<Log>>,
    pub(super) queue: Queue,
    pub(super) condition: Kept,
    /// Whether the log was deleted, moved or closed. It is set before the files are removed, so that a reader does
    /// not mistake a missing file for a disk failure.
    is_closed: AtomicBool,
    /// Whether the latest queued operation ended with a sync, as every append does with `flush.messages=1`.
    pub(super) was_flushed: AtomicBool,
    /// The log's producer count, cached so that it can be read without the log's lock.
    pub(super) producer_count: AtomicUsize,
    /// The first offset of the oldest open transaction, and the time at which it was first seen to be the oldest.
    held_back: Mutex<Option<(Offset, Instant)>>,
}

impl Partition {
    pub(crate) fn new(directory: Arc<LogDirectory>, log: Log) -> Arc<Self> {
        note_timed_flush(&directory, &log);
        Arc::new(Self {
            placement_guard: Mutex::new(Some(PlacementGuard::take(&directory))),
            directory,
            reader: log.reader(),
            producer_count: AtomicUsize::new(log.producer_count()),
            held_back: Mutex::default(),
            log: Mutex::new(Some(log)),
            queue: Queue::default(),
            condition: Kept::default(),
            is_closed: AtomicBool::new(false),
            was_flushed: AtomicBool::new(false),
        })
    }

    pub(crate) fn log(&self) -> TrackedGuard<'_, Option<Log>> {
        self.directory.stall.activity.lock(&self.log)
    }

    pub(crate) fn reader(&self) -> &LogReader {
        &self.reader
    }

    /// Whether the log was deleted, moved or closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Marks the partition as closed, and returns its log.
    pub(crate) fn close(&self) -> Option<Log> {
        self.is_closed.store(true, Ordering::Release);
        self.reader.retire();
        self.placement_guard.lock().take();
        self.log().take()
    }

    /// Runs `work` on the log, after recovering the log if a failed rollback or a panic has poisoned it. Call this
    /// only on one of the log directory's threads.
    pub(crate) fn with<T, E: Into<LogError>>(
        &self,
        log: Option<&mut Log>,
        access: Access,
        mut work: impl FnMut(&mut Log) -> Result<T, E>,
    ) -> Result<T, PartitionError> {
        let log = log.ok_or(PartitionError::Closed)?;
        self.admit(access)?;
        let result = self.directory.attempt(access, || {
            if !log.is_writable() {
                log.reopen(now_ms())?;
            }
            let worked = std::panic::catch_unwind(AssertUnwindSafe(|| work(log)));
            worked.map_or_else(
                |_| {
                    log.poison();
                    Ok(Err(PartitionError::Internal))
                },
                sort,
            )
        });
        note_timed_flush(&self.directory, log);
        self.producer_count.store(log.producer_count(), Ordering::Relaxed);
        self.announce_damage();
        result?
    }

    /// The time for which the same open transaction has been seen to hold back the last stable offset.
    pub(crate) fn observe_open_transaction(&self) -> Option<Duration> {
        let mut held_back = self.held_back.lock();
        let first_open = self.reader.first_open_transaction();
        if held_back.map(|(offset, _)| offset) != first_open {
            *held_back = first_open.map(|offset| (offset, Instant::now()));
        }
        held_back.map(|(_, since)| since.elapsed())
    }

    /// Notifies the directory's watchers if damage was found or repaired.
    pub(crate) fn announce_damage(&self) {
        if self.reader.take_damage_change() {
            self.directory.announce();
        }
    }

    /// Syncs the log, mostly without blocking appends.
    pub(crate) fn flush(&self) -> Result<Offset, PartitionError> {
        self.read(LogReader::sync)?;
        self.with(self.log().as_mut(), Access::Administer, Log::flush)
    }

    /// Syncs the log if its `flush.ms` has passed.
    pub(crate) fn flush_if_due(&self) -> Result<(), PartitionError> {
        let is_due = self.log().as_ref().is_some_and(|log| {
            note_timed_flush(&self.directory, log);
            log.is_flush_due(now_ms())
        });
        if is_due { self.flush().map(drop) } else { Ok(()) }
    }

    /// Runs a read on the current thread, which must be one of the log directory's threads.
    pub(crate) fn read<T>(
        &self,
        work: impl Fn(&LogReader) -> Result<T, ReadError>,
    ) -> Result<T, PartitionError> {
        self.admit(Access::Administer)?;
        let read = || match work(&self.reader) {
            Err(_) if self.is_closed() => Ok(Err(PartitionError::Closed)),
            result => sort(result),
        };
        let result = self.directory.attempt(Access::Administer, read);
        self.announce_damage();
        result?
    }
}

fn note_timed_flush(directory: &LogDirectory, log: &Log) {
    if log.has_timed_flush() {
        directory.has_timed_flush.store(true, Ordering::Release);
    }
}

/// Separates I/O errors (outer), which the directory handles, from the caller's errors (inner).
fn sort<T, E: Into<LogError>>(result: Result<T, E>) -> Result<Result<T, PartitionError>, crate::FileError> {
    match result.map_err(Into::into) {
        Ok(done) => Ok(Ok(done)),
        Err(LogError::Refused(error)) => Ok(Err(error)),
        Err(LogError::Disk(error)) => Err(error),
    }
}
