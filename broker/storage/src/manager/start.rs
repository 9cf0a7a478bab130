//! Start-up. All directories are opened concurrently before any log is loaded.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use super::create::InProgress;
use super::duplicates::{give_up, prefer_whole};
use super::load::{Loaded, Unopened, load};
use super::logs::Logs;
use super::maintenance::MaintenanceWorker;
use super::relocate::Moves;
use super::spare::holds_logs;
use super::{LogManager, parallel};
use crate::directory::{Access, LogDirectory, OpenDirectoryError, State, Statuses, link_neighbors};
use crate::log::partition_metadata;
use crate::{BallastFailure, DirectoryLocks, DirectoryStatus, PartitionLog, StorageConfig};

/// Why the storage did not start. The broker shuts down with this message.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// No log directory is configured.
    #[error("log.dirs names no directory")]
    NoDirectories,
    /// A directory cannot be used without an operator's intervention.
    #[error(transparent)]
    Directory(#[from] OpenDirectoryError),
    /// The disk of every directory failed.
    #[error("every log directory is offline: {0}")]
    AllOffline(String),
    /// A thread could not be spawned.
    #[error("cannot start a thread: {0}")]
    Threads(#[from] std::io::Error),
    /// An internal error, whose cause has been logged.
    #[error("opening a log directory failed")]
    Failed,
}

impl LogManager {
    /// Opens every log directory and its logs. Each directory stays locked until [`Self::stop`] has closed it.
    ///
    /// # Errors
    /// When a directory belongs to another node or cluster, or has no room for its ballast, or none can be
    /// used.
    pub async fn start(locks: Arc<DirectoryLocks>, config: StorageConfig) -> Result<Arc<Self>, StartError> {
        let failure = config.ballast_startup_failure;
        Self::start_limited(locks, config, failure, usize::MAX).await
    }

    /// Like [`Self::start`], but if a directory that already holds logs has no room for its ballast file, `with_logs`
    /// applies instead of `ballast_startup_failure`.
    ///
    /// It opens at most `logs_max` logs, apart from those of internal topics. The others
    /// can be deleted, and are opened when there is [room](Self::room_for_logs).
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_limited(
        locks: Arc<DirectoryLocks>,
        config: StorageConfig,
        with_logs: BallastFailure,
        logs_max: usize,
    ) -> Result<Arc<Self>, StartError> {
        if config.log_dirs.is_empty() {
            return Err(StartError::NoDirectories);
        }

        let config = Arc::new(config);
        let unknown = config.log_dirs.iter().map(|path| DirectoryStatus::unknown(path)).collect();
        let statuses = Arc::new(Statuses::new(unknown));

        let open = |(index, (path, budgets)): (usize, (PathBuf, _))| {
            let mut config = StorageConfig::clone(&config);
            let (locks, statuses) = (Arc::clone(&locks), Arc::clone(&statuses));
            move || {
                if with_logs != config.ballast_startup_failure && holds_logs(&path) {
                    config.ballast_startup_failure = with_logs;
                }
                LogDirectory::open(&locks, &config, index, &path, statuses, budgets).map(Arc::new)
            }
        };
        let budgets = crate::log::Budgets::divide(&config.log_dirs);
        let opened = each(config.log_dirs.iter().cloned().zip(budgets).enumerate().map(open)).await?;
        let directories = opened.into_iter().collect::<Result<Vec<_>, _>>()?;
        if directories.iter().all(|directory| directory.state() == State::Offline) {
            let reasons: Vec<_> =
                statuses.borrow().iter().filter_map(|status| status.reason.clone()).collect();
            return Err(StartError::AllOffline(reasons.join("; ")));
        }
        link_neighbors(&directories);

        let room = Arc::new(AtomicUsize::new(logs_max));
        let load = |directory: Arc<LogDirectory>| {
            let (config, room) = (Arc::clone(&config), Arc::clone(&room));
            move || load(&directory, &config.defaults, config.recovery_threads, &room)
        };
        let loaded = each(directories.iter().cloned().map(load)).await?;

        let (manager, copies) = Self::assemble(&config, statuses, directories, loaded, logs_max).await?;
        copies.iter().for_each(|copy| manager.resume_or_remove(copy));
        Ok(Arc::new(manager))
    }

    async fn assemble(
        config: &Arc<StorageConfig>,
        statuses: Arc<Statuses>,
        directories: Vec<Arc<LogDirectory>>,
        mut loaded: Vec<Loaded>,
        logs_max: usize,
    ) -> Result<(Self, Vec<Unopened>), StartError> {
        let logs = Arc::new(Logs::with_limit(logs_max));
        let last_epoch = loaded.first().and_then(|first| first.broker_epoch);
        let last_epoch = last_epoch.filter(|_| loaded.iter().all(|loaded| loaded.broker_epoch == last_epoch));

        let mut maintenance_workers = Vec::new();
        let mut copies = Vec::new();
        let mut duplicates = Vec::new();
        // Count the open logs of all directories before a worker can open more.
        for loaded in &mut loaded {
            duplicates.extend(logs.current.add(std::mem::take(&mut loaded.logs)));
            loaded.unopened.drain(..).for_each(|log| logs.unopened().add(log));
        }
        for double in &mut duplicates {
            prefer_whole(double, &logs.current).await;
        }
        for (directory, loaded) in directories.iter().zip(&mut loaded) {
            for (name, offsets) in std::mem::take(&mut loaded.vanished) {
                // A directory's checkpoint may still list a log that has moved to another.
                if logs.current.get(&name).is_none() && logs.unopened_log(&name).is_none() {
                    logs.vanished.add(name, offsets, directory);
                }
            }
        }
        for (directory, loaded) in directories.iter().zip(loaded) {
            logs.strays.refresh(directory);
            copies.extend(loaded.futures);
            let maintenance =
                MaintenanceWorker::start(Arc::clone(directory), Arc::clone(&logs), Arc::clone(config));
            let maintenance = Arc::new(maintenance.map_err(StartError::Threads)?);
            loaded.deleted.into_iter().for_each(|dir| maintenance.remove(dir, Duration::ZERO));
            maintenance_workers.push(maintenance);
        }

        for double in duplicates {
            let index = directories.iter().position(|directory| double.is_in(directory));
            let maintenance = index.and_then(|index| maintenance_workers.get(index));
            let used = logs.current.get(double.topic_partition());
            if let Some((used, maintenance)) = used.zip(maintenance) {
                give_up(&double, &used, maintenance, &logs).await;
            }
        }

        let in_progress = InProgress::default();
        let moves = Moves::default();
        Ok((
            Self { statuses, directories, maintenance_workers, logs, in_progress, moves, last_epoch },
            copies,
        ))
    }

    /// Resumes the interrupted move whose future log is `copy`, or removes `copy` if it is unusable.
    fn resume_or_remove(&self, copy: &Unopened) {
        let topic_id = partition_metadata::load(&copy.dir).ok().flatten();
        // The directory's name has only the beginning of a long topic name.
        let is_source = |log: &&PartitionLog| {
            let name = log.topic_partition();
            Some(log.topic_id()) == topic_id
                && name.partition == copy.partition.partition
                && name.topic.as_str().starts_with(copy.partition.topic.as_str())
        };
        let log = self.get(&copy.partition).filter(|log| is_source(&log));
        let log = log.or_else(|| self.logs.current.read().values().find(is_source).cloned());
        let log = log.or_else(|| self.get(&copy.partition));
        let mut copy = copy.clone();
        if let Some(log) = log.as_ref().filter(is_source) {
            copy.partition = log.topic_partition().clone();
        }
        let (copy, partition, path) = (&copy, &copy.partition, copy.dir.display());
        if log.is_none_or(|log| topic_id.is_some_and(|id| id != log.topic_id())) {
            tracing::error!(%path, "the log that was being moved here is missing or unreadable");
            // Rename the future log to `-stray`. If that fails, the next start-up tries again.
            let _ = copy.directory.attempt(Access::Administer, || self.logs.strays.keep_unopened(copy));
            return;
        }
        // Resume the move only if the future log's final name is not taken in the target log directory.
        if !copy.directory.path.join(partition.to_string()).exists() {
            let Err(error) = self.resume(copy) else { return };
            tracing::warn!(%path, %error, "cannot resume a log's move to this directory; request it again");
        }
        if let Some(maintenance) = self.maintenance(&copy.directory) {
            maintenance.remove(copy.dir.clone(), Duration::ZERO);
        }
    }
}

/// Runs each closure in `work` on its own thread, and returns the results in the same order.
async fn each<T: Send + 'static>(
    work: impl Iterator<Item = impl FnOnce() -> T + Send + 'static>,
) -> Result<Vec<T>, StartError> {
    let started: Vec<_> = work.map(|work| parallel::start("open", work)).collect::<Result<_, _>>()?;
    let mut results = Vec::with_capacity(started.len());
    for result in started {
        results.push(result.await.map_err(|_| StartError::Failed)?);
    }
    Ok(results)
}
