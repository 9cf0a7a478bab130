//! Prepares a log directory at start-up, before its logs are loaded.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize};

use directory_lock::{DirectoryLock, InUse};
use parking_lot::Mutex;
use wire::ids::{BrokerId, DirectoryId};

use super::ballast::{self, Ballast};
use super::capacity::Capacity;
use super::health::{event_of, retrying};
use super::io_pool::{IoPool, pool_size};
use super::locks::{DirectoryLocks, LockFailure, create_lock_file};
use super::meta_properties::append_id;
use super::metadata_files::MetadataFiles;
use super::sharing::Sharing;
use super::stall::Stall;
use super::{DirectoryStatus, Event, LogDirectory, MetaProperties, MetaPropertiesError, State, Statuses};
use crate::FileError;
use crate::config::{BallastFailure, StorageConfig};
use crate::log::{Budgets, io};
use crate::space::Space;

/// The maximum number of queued or running operations in an I/O pool. Further callers wait.
const SLOTS: usize = 1024;

/// A log directory error that prevents the broker from starting. A disk failure is not such an error: it only
/// leaves the directory offline.
#[derive(Debug, thiserror::Error)]
pub enum OpenDirectoryError {
    /// Another process holds the directory's lock.
    #[error(transparent)]
    InUse(#[from] InUse),
    /// Two entries of `log.dirs` lead to one directory.
    #[error("log.dirs has one directory twice: as {} and as {}", .0.display(), .1.display())]
    Twice(PathBuf, PathBuf),
    /// The directory has no `meta.properties`, and cannot be formatted because the cluster id is unknown.
    #[error("log directory {} is not formatted: run `plimsoll format` first", .0.display())]
    NotFormatted(PathBuf),
    /// The directory's `meta.properties` is damaged.
    #[error(transparent)]
    MetaProperties(MetaPropertiesError),
    /// The directory belongs to another cluster or node.
    #[error("{} has {key}={found}, but this broker has {expected}: the directory belongs elsewhere", path.display())]
    Foreign {
        /// The directory's `meta.properties`.
        path: PathBuf,
        /// `cluster.id` or `node.id`.
        key: &'static str,
        /// The directory's value.
        found: String,
        /// The broker's value.
        expected: String,
    },
    /// The directory has too little free space for its ballast file.
    #[error(
        "no room for the ballast in log directory {}: it needs {needed_bytes} bytes, {free_bytes} are free. Free some space \
         there, or set log.dir.ballast.startup.failure=saturate to start with the directory saturated",
        path.display()
    )]
    Ballast {
        /// The directory.
        path: PathBuf,
        /// `log.dir.ballast.bytes`.
        needed_bytes: u64,
        /// The filesystem's free bytes.
        free_bytes: u64,
    },
    /// A thread could not be spawned.
    #[error("cannot start the threads of a log directory: {0}")]
    Threads(#[source] std::io::Error),
}

impl LogDirectory {
    /// Checks a directory's identity, and writes its ballast or saturation marker. It keeps the directory's lock.
    pub(crate) fn open(
        locks: &DirectoryLocks,
        config: &StorageConfig,
        index: usize,
        path: &Path,
        statuses: Arc<Statuses>,
        budgets: Arc<Budgets>,
    ) -> Result<Self, OpenDirectoryError> {
        let ballast = Ballast::new(path, config.ballast_bytes);
        let (lock, identity, state, reason) = match prepare(locks, config, path, &ballast) {
            Ok((lock, identity, None)) => (Some(lock), Some(identity), State::Online, None),
            Ok((lock, identity, Some(full))) => (Some(lock), Some(identity), State::Saturated, Some(full)),
            Err(PrepareError::Disk(error)) => {
                tracing::error!(path = %path.display(), %error, "log directory is offline: its disk failed");
                (None, None, State::Offline, Some(error.to_string()))
            }
            Err(PrepareError::Fatal(error)) => return Err(error),
        };
        let (id, unwritten) = identity.map_or((None, None), |found| (Some(found.id), found.unwritten));

        statuses.send_modify(|all| {
            if let Some(status) = all.get_mut(index) {
                *status = DirectoryStatus { id, state, reason: reason.map(Into::into), ..status.clone() };
            }
        });

        let threads = pool_size(None, config.log_dirs.len());
        let io_pool = |kind| {
            IoPool::start(&format!("{kind}-{index}"), threads, SLOTS).map_err(OpenDirectoryError::Threads)
        };
        let directory = Self {
            path: path.to_owned(),
            id,
            writes: io_pool("write")?,
            reads: io_pool("read")?,
            stall: Stall::default(),
            latency: crate::Latency::default(),
            is_probing: AtomicBool::new(false),
            budgets,
            index,
            statuses,
            log_count: AtomicUsize::new(0),
            state: AtomicU8::new(state as u8),
            is_impaired: AtomicBool::new(state != State::Online),
            is_closing: AtomicBool::new(false),
            is_return_held: AtomicBool::new(false),
            is_returning: AtomicBool::new(false),
            has_timed_flush: AtomicBool::new(false),
            space: Mutex::default(),
            sharing: Sharing::of(path),
            changing: Mutex::new(()),
            unwritten: Mutex::new(unwritten),
            ballast,
            is_release_due: AtomicBool::new(false),
            reserve: super::reserve::Reserve::default(),
            capacity: Capacity::load(path),
            watermark_bytes: AtomicU64::new(0),
            preallocating: Mutex::new(()),
            checkpointing: Mutex::new(()),
            has_old_checkpoints: AtomicBool::new(false),
            metadata_files: Mutex::new(if lock.is_some() {
                MetadataFiles::of(path)
            } else {
                MetadataFiles::default()
            }),
            lock: Mutex::new(lock),
            restoring: Mutex::new(()),
        };
        directory.refresh_space();
        Ok(directory)
    }
}

enum PrepareError {
    /// The directory starts offline.
    Disk(FileError),
    /// The broker does not start.
    Fatal(OpenDirectoryError),
}

impl From<FileError> for PrepareError {
    fn from(error: FileError) -> Self {
        Self::Disk(error)
    }
}

/// The identity of a directory.
struct Identity {
    id: DirectoryId,
    /// The `meta.properties` still to be written, if the directory is new and was too full for the file.
    unwritten: Option<MetaProperties>,
}

/// A directory's lock, its identity, and the reason why it starts saturated, if it does.
type Prepared = (DirectoryLock, Identity, Option<String>);

fn prepare(
    locks: &DirectoryLocks,
    config: &StorageConfig,
    path: &Path,
    ballast: &Ballast,
) -> Result<Prepared, PrepareError> {
    // Fail start-up if there is no space even to create the directory and its lock file. Without that file, the next
    // start could take the directory for the mount point of a missing disk.
    let refused = |failure| match failure {
        LockFailure::InUse(error) => PrepareError::Fatal(error.into()),
        LockFailure::File(error) => refuse(path, ballast, error),
    };
    let lock = locks.get_or_create(path).map_err(refused)?;
    let mut others = config.log_dirs.iter().filter(|other| *other != path);
    if let Some(other) = others.find(|other| lock.at(other).is_some()) {
        return Err(PrepareError::Fatal(OpenDirectoryError::Twice(path.to_owned(), other.clone())));
    }
    create_lock_file(&lock).map_err(refused)?;
    let identity = identify(config, path, ballast)?;
    Ok((lock, identity, hold_ballast(config, path, ballast)?))
}

/// Classifies a start-up I/O error: lack of space is fatal, and any other error leaves the directory offline.
fn refuse(path: &Path, ballast: &Ballast, error: FileError) -> PrepareError {
    let free_bytes = Space::of(path).map_or(0, |space| space.writable_bytes);
    match event_of(&error) {
        Event::NoSpace => PrepareError::Fatal(OpenDirectoryError::Ballast {
            path: path.to_owned(),
            needed_bytes: ballast.size_bytes,
            free_bytes,
        }),
        _ => PrepareError::Disk(error),
    }
}

/// Reads and validates `meta.properties`, or formats a new directory for this broker.
fn identify(config: &StorageConfig, path: &Path, ballast: &Ballast) -> Result<Identity, PrepareError> {
    let found = MetaProperties::read(path).map_err(|error| match error {
        MetaPropertiesError::Io(error) => PrepareError::Disk(error),
        damaged => PrepareError::Fatal(OpenDirectoryError::MetaProperties(damaged)),
    })?;
    let formatted = match (&found, &config.cluster_id) {
        (Some(found), _) => found.clone(),
        (None, Some(cluster_id)) => {
            MetaProperties { cluster_id: cluster_id.clone(), node_id: config.node_id, directory_id: None }
        }
        (None, None) => return Err(PrepareError::Fatal(OpenDirectoryError::NotFormatted(path.to_owned()))),
    };

    formatted.check(path, config.node_id, config.cluster_id.as_deref()).map_err(PrepareError::Fatal)?;
    if let Some(id) = formatted.directory_id {
        return Ok(Identity { id, unwritten: None });
    }

    let id = DirectoryId::random();
    let properties = MetaProperties { directory_id: Some(id), ..formatted };
    let Err(error) = retrying(|| properties.write(path)) else { return Ok(Identity { id, unwritten: None }) };
    if found.is_some() && io::is_full(&error) {
        append_id(path, id)?;
        return Ok(Identity { id, unwritten: None });
    }
    match refuse(path, ballast, error) {
        // The disk is full, so start the directory as saturated and write `meta.properties` once there is room.
        PrepareError::Fatal(_) if config.ballast_startup_failure == BallastFailure::Saturate => {
            Ok(Identity { id, unwritten: Some(properties) })
        }
        refusal => Err(refusal),
    }
}

impl MetaProperties {
    fn check(
        &self,
        path: &Path,
        node_id: BrokerId,
        cluster_id: Option<&str>,
    ) -> Result<(), OpenDirectoryError> {
        let foreign = |key, found: &dyn ToString, expected: &dyn ToString| OpenDirectoryError::Foreign {
            path: path.join("meta.properties"),
            key,
            found: found.to_string(),
            expected: expected.to_string(),
        };
        match cluster_id {
            Some(expected) if expected != self.cluster_id => {
                Err(foreign("cluster.id", &self.cluster_id, &expected))
            }
            _ if node_id != self.node_id => Err(foreign("node.id", &self.node_id, &node_id)),
            _ => Ok(()),
        }
    }
}

/// Creates the ballast file. If the directory must start as saturated (full) instead, returns the reason.
fn hold_ballast(
    config: &StorageConfig,
    path: &Path,
    ballast: &Ballast,
) -> Result<Option<String>, PrepareError> {
    if ballast.is_marked_saturated()? {
        io::unless_full(ballast.release())?;
        tracing::warn!(path = %path.display(), "log directory was full when the broker stopped, and starts saturated");
        return Ok(Some("it was full when the broker stopped".to_owned()));
    }
    let may_saturate = config.ballast_startup_failure == BallastFailure::Saturate || ballast.is_truncated();
    let Err(error) = retrying(|| ballast.hold(ballast.size_bytes)) else { return Ok(None) };
    let lacks_inodes = error.operation == ballast::RESERVE_INODE;
    if lacks_inodes && io::is_full(&error) && !may_saturate {
        tracing::error!(path = %path.display(), "the filesystem has too few free inodes for the ballast");
    }
    match refuse(path, ballast, error) {
        PrepareError::Fatal(_) if may_saturate => {
            let room = if lacks_inodes { "too few inodes" } else { "no room" };
            tracing::warn!(path = %path.display(), "log directory has {room} for its ballast, and starts saturated");
            // Ignore a failure to write the saturation marker: the next start detects the full disk without it.
            let _ = ballast.mark_missing();
            Ok(Some(format!("it had {room} for its ballast at start-up")))
        }
        refusal => Err(refusal),
    }
}
