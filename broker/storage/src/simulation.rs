//! Runs the real storage code deterministically, for model tests.
//!
//! On a thread that has [entered](enter) an [`Environment`], the time and the free space come from it, and it
//! may refuse every change to a file. A [`LogManager`](crate::LogManager) that is started there has no
//! threads: its async functions complete in their first poll, and its background work runs only when
//! [`run_task`](crate::LogManager::run_task) is called. The broker never enters an environment.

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
    /// When the change is to fail with that error.
    fn admit(&self, path: &Path, change: Change<'_>) -> io::Result<()>;

    /// Spawns a long-running job. The job must run on another thread that has entered this environment.
    fn spawn(&self, work: Box<dyn FnOnce() + Send>);

    /// Called between two steps of long work, while that holds no lock.
    fn pause(&self);

    /// Limits each step of a compaction, a split or a repair, so that a small log takes several.
    fn step_bytes_max(&self) -> u64 {
        u64::MAX
    }

    /// Limits each log directory's open segment files, apart from those that are kept for a restore. By default the
    /// process's limit decides.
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
    /// The maintenance that is done twice a second, including the return from saturation.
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
