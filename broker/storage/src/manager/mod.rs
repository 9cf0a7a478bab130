//! All log directories of a broker and the partitions in them.

mod changed_paths;
mod check;
mod checkpoints;
mod compactor;
mod create;
mod damage;
mod delete;
mod deletions;
mod directory_kind;
mod duplicates;
mod file_watcher;
mod load;
mod logs;
mod maintenance;
mod parallel;
mod relocate;
mod removal;
mod restore;
mod scrubber;
mod spare;
mod start;
mod stop;
mod stray_admin;
mod strays;
mod unopened;
mod usage;
mod vanished;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::watch;
use wire::ids::{BrokerEpoch, DirectoryId, TopicPartition};

use crate::directory::{LogDirectory, State, Statuses};
use crate::{DirectoryStatus, Inodes, IoTimes, PartitionLog};
pub use check::check;
use create::InProgress;
pub use create::{CreateError, Placement, Steering};
use logs::Logs;
use maintenance::MaintenanceWorker;
use relocate::Moves;
pub use relocate::{Pace, RelocateError};
pub use removal::{Released, RemovalError};
pub use restore::RestoredDirectory;
pub use spare::spare_files;
pub use start::StartError;
pub use stray_admin::{LogIdentity, StrayError};
pub use strays::Stray;
pub use usage::{LogUsage, OldestSegment, SegmentUsage};

/// The broker's log directories and logs.
#[derive(Debug)]
pub struct LogManager {
    statuses: Arc<Statuses>,
    directories: Vec<Arc<LogDirectory>>,
    /// One worker per log directory, in the order of the directories.
    maintenance_workers: Vec<Arc<MaintenanceWorker>>,
    logs: Arc<Logs>,
    in_progress: InProgress,
    moves: Moves,
    last_epoch: Option<BrokerEpoch>,
}

impl LogManager {
    /// The log of a partition, whatever the state of its directory.
    #[must_use]
    pub fn get(&self, partition: &TopicPartition) -> Option<PartitionLog> {
        self.logs.current.get(partition)
    }

    /// Every log.
    #[must_use]
    pub fn partitions(&self) -> Vec<PartitionLog> {
        self.logs.current.read().values().cloned().collect()
    }

    /// Lists every partition that has a log on this broker, including logs that could not be opened, for example
    /// because the disk is full.
    #[must_use]
    pub fn names(&self) -> Vec<TopicPartition> {
        let unopened = self.logs.unopened().iter().map(|log| log.partition.clone()).collect::<Vec<_>>();
        self.logs.current.read().keys().cloned().chain(unopened).collect()
    }

    /// Whether this broker has a log for `partition`, even one that could not be opened.
    #[must_use]
    pub fn contains(&self, partition: &TopicPartition) -> bool {
        // Check the unopened logs first. A log that is being opened moves from that list to the current logs, so the
        // opposite order could miss it in both.
        let is_unopened = self.logs.unopened().get(partition).is_some();
        is_unopened || self.logs.current.read().contains_key(partition)
    }

    /// The path of a log of `partition` that is on disk but not open. Another directory may have an open one as well.
    #[must_use]
    pub fn unopened_path(&self, partition: &TopicPartition) -> Option<std::path::PathBuf> {
        self.logs.unopened_log(partition).map(|log| log.dir)
    }

    /// The current status of every log directory.
    #[must_use]
    pub fn directories(&self) -> Vec<DirectoryStatus> {
        self.statuses.borrow().clone()
    }

    /// The time that each directory's I/O threads have spent on their jobs.
    #[must_use]
    pub fn io_times(&self) -> Vec<IoTimes> {
        self.directories.iter().map(|directory| directory.io_times()).collect()
    }

    /// Cordons the directories whose path satisfies `is_cordoned`, so that they get no new replicas.
    pub fn cordon(&self, is_cordoned: impl Fn(&Path) -> bool) {
        self.statuses.send_if_modified(|all| {
            let mut changed = false;
            for status in all {
                let cordoned = Some(is_cordoned(&status.path));
                changed |= std::mem::replace(&mut status.cordoned, cordoned) != cordoned;
            }
            changed
        });
    }

    /// Sets `log.dir.stall.timeout.ms`.
    pub fn set_stall_timeout(&self, timeout: Duration) {
        for directory in &self.directories {
            *directory.stall.timeout.lock() = timeout;
        }
    }

    /// Sets `log.dir.slow.threshold.ms`.
    pub fn set_slow_threshold(&self, threshold: Duration) {
        self.directories.iter().for_each(|directory| directory.latency.set_threshold(threshold));
    }

    /// The directories whose disks are persistently slow, each with [what is slow](crate::Latency::problem).
    #[must_use]
    pub fn slow_directories(&self) -> Vec<(&Path, String)> {
        self.directories.iter().filter_map(|it| Some((it.path.as_path(), it.latency.problem()?))).collect()
    }

    /// Sets `num.io.threads`, the size of each read and write pool. `None` sizes them from the CPUs.
    pub fn set_io_threads(&self, threads: Option<usize>) {
        let size = crate::directory::pool_size(threads, self.directories.len());
        for directory in &self.directories {
            if let Err(error) = directory.reads.resize(size).and(directory.writes.resize(size)) {
                tracing::warn!(path = %directory.path.display(), %error, "cannot start all of num.io.threads");
            }
        }
    }

    /// Lets each log directory's ballast file (space set aside for when the disk fills) grow beyond
    /// `log.dir.ballast.bytes`, to `bytes_per_log` times its number of logs.
    pub fn scale_ballast(&self, bytes_per_log: u64) {
        self.directories.iter().for_each(|directory| directory.scale_ballast(bytes_per_log));
    }

    /// Tells a log directory the free bytes at its low disk watermark, so that preallocation stays away from it.
    pub fn set_watermark_bytes(&self, directory: DirectoryId, free_bytes: u64) {
        if let Some(directory) = self.directory(directory) {
            directory.set_watermark_bytes(free_bytes);
        }
    }

    /// The free bytes that a saturated (full) log directory needs before it comes back online.
    #[must_use]
    pub fn return_bytes(&self, directory: DirectoryId) -> u64 {
        self.directory(directory).map_or(0, |directory| directory.return_bytes())
    }

    /// The least size of a log directory's ballast, also while that is released.
    #[must_use]
    pub fn ballast_bytes_min(&self, directory: DirectoryId) -> u64 {
        self.directory(directory).map_or(0, |directory| directory.ballast_bytes_min())
    }

    /// The free bytes on a log directory's filesystem that only root may use.
    #[must_use]
    pub fn privileged_bytes(&self, directory: DirectoryId) -> u64 {
        self.directory(directory).map_or(0, |directory| directory.last_space().privileged_bytes)
    }

    /// The inodes of a directory's filesystem, if it has a fixed number of them.
    #[must_use]
    pub fn inodes(&self, directory: DirectoryId) -> Option<Inodes> {
        self.directory(directory)?.inodes()
    }

    /// Frees disk space after a write to `path` ran out of it. The log directories that share space with `path` are
    /// marked as saturated (full), which releases their ballast files (space set aside for this case). Blocks on disk
    /// I/O. Returns whether any of those directories was online.
    pub fn release_ballast_for(&self, path: &Path, cause: &str) -> bool {
        let online = self.directories.iter().filter(|directory| directory.state() == State::Online);
        online
            .filter(|directory| directory.shares_space_with(path))
            .any(|directory| directory.saturate(cause))
    }

    /// How much of the free space at `path` the log directories need: all of it while one is saturated, and otherwise
    /// what they need beside their ballast to come back online. Blocks on disk I/O.
    #[must_use]
    pub fn needed_bytes_at(&self, path: &Path) -> u64 {
        let needed = self.directories.iter().map(|directory| match directory.state() {
            State::Online if directory.shares_space_with(path) => directory.return_margin_bytes() / 4 * 5,
            State::Saturated if directory.shares_space_with(path) => u64::MAX,
            _ => 0,
        });
        needed.fold(0, u64::saturating_add)
    }

    /// Whether a log directory is online, or has found the room for that and is recreating its ballast.
    #[must_use]
    pub fn is_online_or_returning(&self, directory: DirectoryId) -> bool {
        self.directory(directory).is_some_and(|it| it.is_online_or_returning())
    }

    /// Whether full directories are kept from coming back online.
    #[must_use]
    pub fn is_return_held(&self) -> bool {
        self.directories.iter().any(|directory| directory.is_return_held.load(Ordering::Relaxed))
    }

    /// Sets whether saturated (full) log directories are prevented from coming back online, even once they have
    /// enough free space.
    pub fn hold_return(&self, held: bool) {
        for directory in &self.directories {
            directory.is_return_held.store(held, Ordering::Relaxed);
        }
    }

    /// Subscribes to directory state changes and completed log moves, so that they can be reported to the
    /// controller at once.
    #[must_use]
    pub fn watch_directories(&self) -> watch::Receiver<Vec<DirectoryStatus>> {
        self.statuses.subscribe()
    }

    /// The broker epoch at the last shutdown, if every log directory was shut down cleanly. The broker sends it when
    /// it registers, so that the controller does not treat the restart as unclean (KIP-966).
    #[must_use]
    pub fn last_epoch(&self) -> Option<BrokerEpoch> {
        self.last_epoch
    }

    /// The device and inode of the first directory's lock file, which distinguish the directory from a copy of it.
    #[must_use]
    pub fn lock_identity(&self) -> Option<(u64, u64)> {
        self.directories.iter().find_map(|directory| directory.lock_identity())
    }

    fn directory(&self, id: DirectoryId) -> Option<&Arc<LogDirectory>> {
        self.directories.iter().find(|directory| directory.id == Some(id))
    }

    fn has(&self, state: State) -> bool {
        self.directories.iter().any(|directory| directory.state() == state)
    }

    fn maintenance(&self, directory: &Arc<LogDirectory>) -> Option<&Arc<MaintenanceWorker>> {
        let index = self.directories.iter().position(|other| Arc::ptr_eq(other, directory))?;
        self.maintenance_workers.get(index)
    }
}
