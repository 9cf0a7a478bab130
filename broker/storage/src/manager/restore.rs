//! Restores files that someone has deleted or replaced while the broker had them open.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use wire::ids::TopicPartition;

use super::file_watcher::FileWatcher;
use super::{LogManager, parallel};
use crate::clock::now_ms;
use crate::directory::{Access, LogDirectory, State};
use crate::log::{OpenError, Restored};
use crate::partition::Condition;
use crate::{PartitionLog, RestoreError};

/// The result of restoring a log directory and its logs.
#[derive(Debug)]
pub struct RestoredDirectory {
    /// The directory.
    pub path: PathBuf,
    /// The error, if the log directory could not be restored.
    pub error: Option<RestoreError>,
    /// The result for each log in the directory that had lost files.
    pub logs: Vec<(TopicPartition, Result<Restored, OpenError>)>,
}

/// How long one disk operation may block before [`LogManager::check_files`] gives up on its directory.
const BLOCKED_MAX: Duration = Duration::from_secs(5);
/// Its overall limit, because not every disk operation is tracked.
const CHECK_TIMEOUT: Duration = Duration::from_mins(1);

impl LogManager {
    /// Looks for deleted files now, so that the directories' statuses do not depend on when the periodic check ran.
    pub async fn check_files(&self) {
        let watchers =
            self.directories.iter().zip(&self.maintenance_workers).map(|(directory, maintenance)| {
                FileWatcher {
                    directory: Arc::clone(directory),
                    logs: Arc::clone(&self.logs),
                    mailbox: Arc::clone(&maintenance.mailbox),
                }
            });
        join_all(watchers.map(check_now)).await;
    }

    /// Restores externally deleted files in all log directories concurrently. A log that gets all its records back
    /// accepts appends again immediately. Use [`PartitionLog::has_holes`] to find the logs that still lack records.
    pub async fn restore(&self) -> Vec<RestoredDirectory> {
        let mut results = Vec::new();
        for directory in &self.directories {
            let logs = self.logs.current.within(directory);
            let directory = Arc::clone(directory);
            results.push(parallel::start("restore", move || restore(&directory, logs)));
        }
        let mut restored = Vec::new();
        for (directory, result) in self.directories.iter().zip(results) {
            let result = match result {
                Ok(result) => result.await.ok(),
                Err(_) => None,
            };
            restored.push(result.unwrap_or_else(|| {
                let failed = std::io::Error::other("the restore thread failed");
                let error = crate::FileError::of("restore", &directory.path)(failed).into();
                RestoredDirectory { path: directory.path.clone(), error: Some(error), logs: Vec::new() }
            }));
        }
        restored
    }
}

async fn check_now(watcher: FileWatcher) {
    let directory = Arc::clone(&watcher.directory);
    let check = move || {
        // The periodic check may hang in this call untracked, with the lock that this one needs.
        let _ = watcher.directory.stall.activity.track(|| watcher.directory.displacement());
        watcher.run_once();
    };
    let is_checked = tokio::select! {
        biased;
        checked = async { parallel::start("check-files", check).ok()?.await.ok() } => checked.is_some(),
        () = directory.stall.activity.blocked_for(BLOCKED_MAX) => false,
        () = tokio::time::sleep(CHECK_TIMEOUT) => false,
    };
    if !is_checked {
        tracing::warn!(path = %directory.path.display(), "cannot check a log directory for deleted files");
    }
}

fn restore(directory: &Arc<LogDirectory>, logs: Vec<PartitionLog>) -> RestoredDirectory {
    let _restoring = directory.restoring.lock();
    let mut result = RestoredDirectory { path: directory.path.clone(), error: None, logs: Vec::new() };
    if directory.state() == State::Offline {
        return result;
    }
    if let Err(error) = directory.restore_dir().and_then(|()| directory.repair_files().map(drop)) {
        return RestoredDirectory { error: Some(error), ..result };
    }
    for log in logs {
        if let Some(restored) = restore_log(&log) {
            result.logs.push((log.topic_partition().clone(), restored));
        }
    }
    directory.outdate_checkpoints();
    directory.note_path(None);
    directory.note_detached(result.logs.iter().filter(|(_, restored)| restored.is_err()).count());
    directory.announce();
    result
}

/// Restores a log whose segment files were deleted externally, or returns `None` if there is nothing to restore. The
/// log's writer is taken out of its mutex meanwhile, so that requests fail at once instead of waiting for a long
/// restore.
fn restore_log(log: &PartitionLog) -> Option<Result<Restored, OpenError>> {
    let place = log.place();
    let mut writer = {
        let mut writer = place.log();
        let missing = writer.as_ref()?.missing();
        if missing.is_ok_and(|missing| missing.records.is_empty()) {
            return None;
        }
        writer.take()?
    };

    let partition = log.topic_partition();
    let restored = place.directory.charged(Access::Administer, || writer.restore(now_ms()));
    match &restored {
        Ok(restored) => {
            let bytes = restored.bytes;
            let lost = &restored.lost;
            let put_aside = &restored.put_aside;
            tracing::info!(%partition, bytes, ?lost, ?put_aside, "restored a log's files");
            place.set_condition(Condition::Whole);
        }
        Err(error) => tracing::error!(%partition, %error, "a log's files could not be restored"),
    }
    if !place.is_closed() {
        *place.log() = Some(writer);
    }
    Some(restored)
}
