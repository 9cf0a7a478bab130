//! Runs the real storage code deterministically, for tests.
//!
//! On a thread that has [entered](enter) an [`Environment`], the environment supplies the clock and the free disk
//! space, and can fail any file operation that makes a change. A [`LogManager`](crate::LogManager) started on such a
//! thread spawns no threads: its async functions complete in their first poll, and its background work runs only when
//! [`run_task`](crate::LogManager::run_task) is called. The real broker never enters an environment.

use std::cell::RefCell;
use std::io;
use std::marker::PhantomData;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use rustix::io::Errno;

/// The clock, the disks and the scheduler of a simulation.
pub trait Environment: Send + Sync {
    /// The wall clock, in milliseconds since 1970.
    fn now_ms(&self) -> i64;

    /// The free bytes and the free inodes of the filesystem that holds `path`.
    fn free_space(&self, path: &Path) -> (u64, u64);

    /// Called before each change to `path`.
    ///
    /// # Errors
    /// Return an error to make the file operation fail with it.
    fn admit(&self, path: &Path, change: Change<'_>) -> io::Result<()>;

    /// Spawns a long-running job. The job must run on another thread that has entered this environment.
    fn spawn(&self, work: Box<dyn FnOnce() + Send>);

    /// Called between the steps of a long-running job, while the job holds no lock, so that the simulation can
    /// interleave other operations.
    fn pause(&self);

    /// The maximum size of one step of a compaction, split or repair. Lower it to make even a small log take several
    /// steps.
    fn step_bytes_max(&self) -> u64 {
        u64::MAX
    }

    /// The maximum number of open segment files per log directory, not counting those pinned open so that they can be
    /// restored after a deletion. With `None`, the maximum is derived from the process's descriptor limit.
    fn closable_files_max(&self) -> Option<usize> {
        None
    }
}

/// A change to a file, a directory or a remote object.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Change<'a> {
    /// A file or a directory is created, or an existing file is emptied.
    Create,
    /// Bytes are written to a file.
    Write {
        /// The file, which may have been renamed since it was opened.
        file: BorrowedFd<'a>,
        /// The position of the first byte.
        position: u64,
        /// The number of bytes.
        size_bytes: u64,
    },
    /// A file's content is made durable.
    Sync(BorrowedFd<'a>),
    /// A rename, a removal, a truncation or the sync of a directory.
    Metadata,
    /// An object of this size is written to remote storage that is backed by a local directory.
    Put(u64),
}

/// One round of the work that a log directory's background threads do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Task {
    /// The maintenance that normally runs twice a second. It includes bringing a full log directory back online once
    /// it has space.
    Maintenance,
    /// A maintenance round that also applies retention and removes deleted files.
    Retention,
    /// A maintenance round that also syncs and checkpoints all logs.
    Checkpoint,
    /// Compacts the logs that are due, or frees space in a saturated directory.
    Compaction,
    /// One pass of the scrubber, if it is [configured](crate::LogManager::configure_scrubber).
    Scrub,
    /// Checks for log files that were deleted or replaced externally.
    WatchFiles,
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn Environment>>> = const { RefCell::new(None) };
}

/// Leaves the environment when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Entered(PhantomData<*const ()>);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.take();
    }
}

/// Makes the current thread use `environment`.
pub fn enter(environment: Arc<dyn Environment>) -> Entered {
    CURRENT.set(Some(environment));
    Entered(PhantomData)
}

/// The environment that the current thread has entered.
#[must_use]
pub fn current() -> Option<Arc<dyn Environment>> {
    CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
}

pub(crate) fn is_active() -> bool {
    current().is_some()
}

pub(crate) fn admit(path: &Path, change: Change<'_>) -> Result<(), Errno> {
    let Some(environment) = current() else { return Ok(()) };
    environment.admit(path, change).map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))
}

pub(crate) fn pause() {
    if let Some(environment) = current() {
        environment.pause();
    }
}
