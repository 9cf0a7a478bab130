//! Creates a replica's log and chooses its directory.

use std::collections::{HashMap, HashSet};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use wire::ids::{DirectoryId, Offset, TopicId, TopicIdPartition, TopicPartition};

use super::directory_kind::Content;
use super::load::Unopened;
use super::{LogManager, checkpoints};
use crate::clock::now_ms;
use crate::directory::{Access, LogDirectory, PlacementGuard, ReserveUse, State};
use crate::log::{Log, io};
use crate::{DirectoryUnavailable, FileError, LogConfig, PartitionLog};

/// Where a new replica's log goes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Placement {
    /// The online directory with the fewest partitions.
    #[default]
    Any,
    /// The directory that the controller assigned. A reserved id, such as `UNASSIGNED`, means any directory.
    Directory(DirectoryId),
}

/// Preferences for choosing the log directory of a new log that is not assigned to a specific one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Steering {
    /// The directories that are short of space. One with a higher rank is avoided more.
    pub avoided: HashMap<DirectoryId, u8>,
    /// The directories in which space is reserved for a partition.
    pub reserved: HashMap<TopicPartition, DirectoryId>,
}

/// Why a log was not created.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CreateError {
    /// The directory that was asked for takes no new logs.
    #[error(transparent)]
    Unavailable(#[from] DirectoryUnavailable),
    /// No directory of this broker takes new logs.
    #[error("no log directory is online")]
    NoneOnline,
    /// The assigned directory is not one of this broker's, or could not be read at start-up.
    #[error("no log directory has the id {0}")]
    UnknownDirectory(DirectoryId),
    /// The log already exists, but its files cannot be opened.
    #[error("{0}")]
    Unopenable(Arc<str>),
    /// Another task is creating or moving the log.
    #[error("the log is being created")]
    InProgress,
    /// The manager has stopped.
    #[error("the log directories are closed")]
    Stopped,
}

/// The reserved directory ids, which do not identify a real log directory.
const RESERVED: [DirectoryId; 3] = [DirectoryId::UNASSIGNED, DirectoryId::LOST, DirectoryId::MIGRATING];

/// The partitions whose logs are being created or moved, which only one task may do at a time.
#[derive(Clone, Debug, Default)]
pub(super) struct InProgress(Arc<Mutex<HashSet<TopicPartition>>>);

/// Held while a log is created or moved.
pub(super) struct Claim(InProgress, TopicPartition);

impl InProgress {
    pub(super) fn claim(&self, partition: &TopicPartition) -> Option<Claim> {
        let claimed = self.0.lock().insert(partition.clone());
        claimed.then(|| Claim(self.clone(), partition.clone()))
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

impl LogManager {
    /// Sets the preferences for the logs that are created from now on.
    pub fn steer(&self, steering: Steering) {
        *self.moves.steering.lock() = steering;
    }

    /// Asks for the log of `partition` to be created in `directory`, unless that takes no new logs by then. The request
    /// is kept only in memory.
    pub fn request_directory(&self, partition: &TopicPartition, directory: DirectoryId) {
        self.moves.requested.lock().insert(partition.clone(), directory);
    }

    /// Forgets the [requested directories](Self::request_directory) of the partitions that `keep` rejects.
    pub fn retain_requested_directories(&self, keep: impl Fn(&TopicPartition) -> bool) {
        self.moves.requested.lock().retain(|partition, _| keep(partition));
    }

    /// How many more logs fit within the [limit](Self::start_limited). [`create`](Self::create) does not check this.
    #[must_use]
    pub fn room_for_logs(&self) -> usize {
        let in_progress = self.in_progress.0.lock().len();
        self.logs.room().saturating_sub(in_progress)
    }

    /// Whether the log of `partition` exists, but was left closed because of that limit.
    #[must_use]
    pub fn is_waiting_for_room(&self, partition: &TopicPartition) -> bool {
        let is_excess = |log: Unopened| log.is_excess && log.failure.get().is_none();
        self.logs.unopened_log(partition).is_some_and(is_excess) && self.get(partition).is_none()
    }

    /// Creates a replica's log, or returns the existing one with the new config.
    ///
    /// # Errors
    /// When no log directory can accept the new log. See [`CreateError`] for the other causes.
    pub async fn create(
        &self,
        partition: &TopicIdPartition,
        placement: Placement,
        config: LogConfig,
    ) -> Result<PartitionLog, CreateError> {
        let name = &partition.topic_partition;
        let claim = self.in_progress.claim(name);
        if let Some(log) = self.get(name) {
            // Ignore errors: a saturated or offline log directory applies the config when it is back online.
            let _ = log.configure(config).await;
            return Ok(log);
        }
        let _claim = claim.ok_or(CreateError::InProgress)?;
        if let Some(unopened) = self.logs.unopened_log(name) {
            let failure = unopened.failure.get().cloned().map(CreateError::Unopenable);
            return Err(failure.unwrap_or_else(|| unopened.directory.unavailable().into()));
        }

        // Let internal topics use the reserved space, so that `__consumer_offsets` can be created even if every
        // disk is full.
        let access = match name.topic.is_internal() {
            true => Access::Reserve(ReserveUse::NewLog),
            false => Access::Append,
        };
        let directory = self.choose(name, access, placement)?;
        let _placement_guard = PlacementGuard::take(&directory);

        let topic_id = partition.topic_id;
        let dir = directory.path.join(name.to_string());
        let path = dir.clone();
        let content = directory.run(Access::Administer, move || Content::of(&path)).await;
        if content.ok_or(CreateError::Stopped)?? == Content::Foreign {
            let reason =
                "it exists but is not a readable Kafka log: fix its permissions or move it, then restart"
                    .into();
            return Err(DirectoryUnavailable { path: dir, state: State::Offline, reason }.into());
        }

        self.logs.vanished.unlist_unless_of(partition);
        let target = Arc::clone(&directory);
        let logs = Arc::clone(&self.logs);
        let create = move || {
            // Rewrite stale checkpoints first, so that recovery cannot apply the offsets of a deleted log with the
            // same name to the new log.
            target.renew_checkpoints(|| checkpoints::offsets(&target, &logs))?;
            create_log(&dir, topic_id, config.clone())
        };
        let log = directory.run(access, create).await.ok_or(CreateError::Stopped)??;

        let log = PartitionLog::new(name.clone(), directory, log, true);
        self.logs.current.write().insert(name.clone(), log.clone());
        self.moves.requested.lock().remove(name);
        Ok(log)
    }

    fn choose(
        &self,
        name: &TopicPartition,
        access: Access,
        placement: Placement,
    ) -> Result<Arc<LogDirectory>, CreateError> {
        match placement {
            // Do not create an empty log while a log directory is offline: that directory may come back with the
            // replica's records.
            Placement::Directory(id @ DirectoryId::LOST) if self.has(State::Offline) => {
                Err(CreateError::UnknownDirectory(id))
            }
            Placement::Directory(id) if !RESERVED.contains(&id) => {
                let directory = self.directories.iter().find(|directory| directory.id == Some(id));
                let directory = directory.ok_or(CreateError::UnknownDirectory(id))?;
                directory.admit(access)?;
                Ok(Arc::clone(directory))
            }
            _ => {
                let online = self
                    .directories
                    .iter()
                    .filter(|directory| directory.admit(access).is_ok() && !directory.is_stalled());
                // Rank cordoned directories last instead of excluding them. An operator can explicitly assign a
                // replica to this broker even if all its directories are cordoned, and the log must then be created
                // somewhere.
                let requested = self.moves.requested.lock().get(name).copied();
                let steering = self.moves.steering.lock();
                let emptiest = online.min_by_key(|directory| {
                    let is_reserved = steering.reserved.get(name) == directory.id.as_ref();
                    let avoided = directory.id.and_then(|id| steering.avoided.get(&id));
                    (
                        directory.state() != State::Online,
                        directory.is_cordoned(),
                        !is_reserved,
                        requested != directory.id,
                        avoided,
                        directory.log_count(),
                    )
                });
                emptiest.cloned().ok_or(CreateError::NoneOnline)
            }
        }
    }
}

/// Creates a log, and leaves no new directory if that fails. The next attempt may choose another log directory, and
/// nothing would delete the first one's files.
fn create_log(dir: &Path, topic_id: TopicId, config: LogConfig) -> Result<Log, FileError> {
    let is_new = dir.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound);
    let created = Log::create(dir, topic_id, Offset(0), config, now_ms());
    if is_new
        && created.is_err()
        && let Err(error) = remove_empty_log(dir)
        && !io::is_not_found(&error)
    {
        tracing::warn!(%error, "cannot remove a log that was created in part");
    }
    created.map_err(FileError::from)
}

fn remove_empty_log(dir: &Path) -> Result<(), FileError> {
    let files: Vec<_> = io::list(dir)?.iter().map(|name| dir.join(name)).collect();
    for file in &files {
        // An operator may have moved a log here meanwhile.
        if file.extension() == Some("log".as_ref()) && io::size_bytes(file)? > 0 {
            return Ok(());
        }
    }
    files.iter().try_for_each(|file| io::remove(file))?;
    io::remove_empty_dir(dir)
}
