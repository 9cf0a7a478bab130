//! One log directory: its state, its ballast file (reserved disk space), its I/O threads and its metadata files.

mod back_online;
mod ballast;
mod capacity;
pub(crate) mod checkpoint;
pub(crate) mod clean_stop;
mod handle;
mod health;
mod io_pool;
mod io_times;
mod locks;
mod meta_properties;
mod metadata_files;
mod open;
mod reserve;
mod sharing;
mod slow;
mod spare;
mod stall;
mod state;
mod status;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};

use directory_lock::DirectoryLock;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{oneshot, watch};
use wire::ids::DirectoryId;

use crate::FileError;
use crate::log::Budgets;
pub(crate) use crate::log::io::account::ReserveUse;
use crate::space::Space;
pub(crate) use back_online::ReturnBackoff;
use ballast::Ballast;
pub use ballast::{ballast_bytes, remove_ballast};
pub(crate) use capacity::Room;
use checkpoint::Checkpointed;
pub use handle::{DirectoryHandle, Displacement};
pub(crate) use health::Access;
use io_pool::IoPool;
pub(crate) use io_pool::{JobLength, SharedJob, Slot, pool_size};
pub use io_times::IoTimes;
pub use locks::{DirectoryLocks, LockFailure};
pub use meta_properties::{MetaProperties, MetaPropertiesError};
use metadata_files::MetadataFiles;
pub use metadata_files::RestoreError;
pub use open::OpenDirectoryError;
pub(crate) use sharing::link_neighbors;
pub use sharing::release_ballast;
pub use state::{Event, State};
pub use status::{DirectoryStatus, DirectoryUnavailable, Inodes};

/// The status of every log directory, each at its directory's index.
pub(crate) type Statuses = watch::Sender<Vec<DirectoryStatus>>;

/// A log directory of the broker. All use of its files goes through [`attempt`](Self::attempt), which updates
/// its state on errors, and charges allocations to its reserve.
#[derive(Debug)]
pub(crate) struct LogDirectory {
    pub(crate) path: PathBuf,
    /// The id from `meta.properties`, or `None` if the directory could not be read at start-up.
    pub(crate) id: Option<DirectoryId>,
    /// The I/O threads for appends and other operations that change a log.
    pub(crate) writes: IoPool,
    /// The I/O threads for reads. They are separate so that reads do not queue behind writes.
    pub(crate) reads: IoPool,
    pub(crate) stall: stall::Stall,
    pub(crate) latency: crate::Latency,
    /// Whether a probe of the latency is queued or running. There is at most one, so it needs no slot.
    is_probing: AtomicBool,
    pub(crate) budgets: Arc<Budgets>,
    index: usize,
    statuses: Arc<Statuses>,
    /// The number of logs here, including those being created.
    log_count: AtomicUsize,
    /// A copy of the state that can be read without a lock.
    state: AtomicU8,
    /// Set while the directory is not online, or is closing. Cancels long-running work that needs space.
    pub(crate) is_impaired: AtomicBool,
    /// Set when the directory is closing. Unlike `is_impaired`, it also cancels the background work that keeps
    /// running on a full disk.
    pub(crate) is_closing: AtomicBool,
    /// Whether the directory is kept in the saturated state even if it has free space again.
    pub(crate) is_return_held: AtomicBool,
    /// Whether the saturated directory has found room, and is recreating its ballast.
    is_returning: AtomicBool,
    /// Whether any log with `flush.ms` set may have unsynced records. While false, the timed flush check is
    /// skipped.
    pub(crate) has_timed_flush: AtomicBool,
    /// The latest measurement of the filesystem's free space.
    space: Mutex<Space>,
    sharing: sharing::Sharing,
    changing: Mutex<()>,
    /// The `meta.properties` still to be written, if the directory is new and was too full for the file.
    unwritten: Mutex<Option<MetaProperties>>,
    ballast: Ballast,
    /// Set from the moment that the directory is saturated until its ballast has been released.
    is_release_due: AtomicBool,
    reserve: reserve::Reserve,
    capacity: capacity::Capacity,
    /// The free space at the low disk watermark, which preallocation stays away from.
    watermark_bytes: AtomicU64,
    /// Held from the check of the free space until a segment is preallocated.
    preallocating: Mutex<()>,
    /// Held while the checkpoints are written.
    checkpointing: Mutex<()>,
    /// Whether the checkpoint files may be stale because a log was deleted or truncated.
    has_old_checkpoints: AtomicBool,
    lock: Mutex<Option<DirectoryLock>>,
    metadata_files: Mutex<MetadataFiles>,
    /// Held while deleted files are restored.
    pub(crate) restoring: Mutex<()>,
}

/// Counts one log in a directory until dropped. New logs go to the directory with the lowest count.
#[derive(Debug)]
pub(crate) struct PlacementGuard(Arc<LogDirectory>);

impl PlacementGuard {
    pub(crate) fn take(directory: &Arc<LogDirectory>) -> Self {
        directory.log_count.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(directory))
    }
}

impl Drop for PlacementGuard {
    fn drop(&mut self) {
        let before = self.0.log_count.fetch_sub(1, Ordering::Relaxed);
        debug_assert!(before > 0, "a log leaves a directory that has none");
    }
}

impl LogDirectory {
    pub(crate) fn log_count(&self) -> usize {
        self.log_count.load(Ordering::Relaxed)
    }

    /// Marks the checkpoint files as stale.
    pub(crate) fn outdate_checkpoints(&self) {
        self.has_old_checkpoints.store(true, Ordering::Release);
    }

    pub(crate) fn has_old_checkpoints(&self) -> bool {
        self.has_old_checkpoints.load(Ordering::Acquire)
    }

    /// Writes the result of `offsets` to the checkpoint files. A failed write leaves the old file intact.
    pub(crate) fn write_checkpoints(&self, offsets: impl Fn() -> Checkpointed) -> Result<(), FileError> {
        self.replace_checkpoints(&self.checkpointing(), offsets)
    }

    /// Rewrites the checkpoint files if a log's deletion or truncation has made them stale. If another thread is
    /// already rewriting them, this first waits for it to finish.
    pub(crate) fn renew_checkpoints(&self, offsets: impl Fn() -> Checkpointed) -> Result<(), FileError> {
        let checkpointing = self.checkpointing();
        if self.has_old_checkpoints() { self.replace_checkpoints(&checkpointing, offsets) } else { Ok(()) }
    }

    fn checkpointing(&self) -> MutexGuard<'_, ()> {
        self.checkpointing.lock()
    }

    fn replace_checkpoints(
        &self,
        _: &MutexGuard<'_, ()>,
        offsets: impl Fn() -> Checkpointed,
    ) -> Result<(), FileError> {
        // Clear the stale flag before writing. If a log is deleted or truncated during the write, the flag is set
        // again, and clearing it afterwards would lose that update.
        self.has_old_checkpoints.store(false, Ordering::Release);
        checkpoint::write(&self.path, &offsets()).inspect_err(|_| self.outdate_checkpoints())
    }

    /// The device and inode of the directory's lock file.
    pub(crate) fn lock_identity(&self) -> Option<(u64, u64)> {
        self.lock.lock().as_ref()?.file_identity()
    }

    /// Releases the directory lock.
    pub(crate) fn unlock(&self) {
        self.lock.lock().take();
    }

    /// Runs a file operation on one of the directory's I/O threads; `None` if the directory is closed.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        access: Access,
        work: impl FnMut() -> Result<T, FileError> + Send + 'static,
    ) -> Option<Result<T, DirectoryUnavailable>> {
        if let Err(unavailable) = self.check_responsive().and_then(|()| self.admit(access)) {
            return Some(Err(unavailable));
        }
        let slot = self.writes.slot().await?;
        let (sender, receiver) = oneshot::channel();
        let directory = Arc::clone(self);
        self.writes.push(Box::new(move || {
            let result = directory.attempt(access, work);
            drop(slot);
            // Ignore a send error, which only means that the caller has stopped waiting.
            let _ = sender.send(result);
        }));
        receiver.await.ok()
    }
}
