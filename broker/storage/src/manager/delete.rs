//! Deleting a replica's log.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use wire::ids::TopicPartition;

use super::LogManager;
use super::directory_kind::DirectoryKind;
use crate::directory::{Access, LogDirectory, State};
use crate::log::{PARTITION_METADATA, io};
use crate::{DirectoryUnavailable, FileError};

impl LogManager {
    /// Deletes a replica's log, and returns whether it existed. The partition directory is renamed now and removed
    /// after `file.delete.delay.ms`. If the log directory is saturated (full), the files are removed before this
    /// returns.
    ///
    /// # Errors
    /// When the log directory is offline. After a restart, the log is either gone or can be deleted again.
    pub async fn delete(&self, partition: &TopicPartition) -> Result<bool, DirectoryUnavailable> {
        let Some(log) = self.get(partition) else { return self.delete_unopened(partition).await };
        let _move_guard = log.stay().await;
        let deleting = log.place();
        let directory = &Arc::clone(&deleting.directory);
        let dir = directory.path.join(DirectoryKind::deleted(partition));

        let delay = directory.run(Access::Administer, {
            let name = partition.to_string();
            let dir = dir.clone();
            move || {
                let log = deleting.close();
                mark_deleted(&deleting.directory, &deleting.directory.path.join(&name), &dir)?;
                if deleting.directory.state() == State::Saturated {
                    remove_dir(&dir)?;
                    return Ok(None);
                }
                let delay_ms = log.map_or(0, |log| log.config().file_delete_delay_ms);
                Ok(Some(Duration::from_millis(delay_ms.try_into().unwrap_or(0))))
            }
        });

        let Some(delay) = delay.await else { return Err(directory.unavailable()) };
        if let (Some(delay), Some(maintenance)) = (delay?, self.maintenance(directory)) {
            maintenance.remove(dir, delay);
        }
        self.logs.current.write().remove(partition);
        directory.outdate_checkpoints();
        Ok(true)
    }
}

impl LogManager {
    async fn delete_unopened(&self, partition: &TopicPartition) -> Result<bool, DirectoryUnavailable> {
        let Some(unopened) = self.logs.unopened_log(partition) else { return Ok(false) };
        let directory = &unopened.directory;
        let deleting = unopened.clone();
        let removed = directory.run(Access::Administer, move || deleting.delete()).await;
        removed.unwrap_or_else(|| Err(directory.unavailable()))?;
        self.logs.unopened().remove(&unopened);
        directory.outdate_checkpoints();
        Ok(true)
    }
}

/// Durably renames the closed log at `path` to `deleted`, for a later [`remove_dir`].
pub(super) fn mark_deleted(directory: &LogDirectory, path: &Path, deleted: &Path) -> Result<(), FileError> {
    match io::rename(path, deleted) {
        // The directory was already removed externally.
        Err(error) if io::is_not_found(&error) => {}
        // Delete in place if even the rename fails for lack of space, as it can on a copy-on-write filesystem.
        Err(error) if io::is_full(&error) && directory.state() == State::Saturated => remove_dir(path)?,
        renamed => renamed?,
    }
    io::sync_dir(&directory.path)
}

/// Removes a deleted log's directory, if it exists. Its files are truncated first, because an open descriptor
/// would keep their space allocated.
pub(super) fn remove_dir(path: &Path) -> Result<(), FileError> {
    let is_gone = |error: &FileError| error.source.kind() == ErrorKind::NotFound;
    let names = match io::list(path) {
        Err(error) if is_gone(&error) => return Ok(()),
        names => names?,
    };
    // Remove `partition.metadata` last: after a crash, its topic id identifies the remaining files as deletable.
    let files: Vec<_> =
        names.iter().filter(|name| *name != PARTITION_METADATA).map(|name| path.join(name)).collect();
    files.iter().try_for_each(|file| io::release_space(file))?;
    files.iter().filter(|file| file.is_file()).try_for_each(|file| io::remove(file))?;
    std::fs::remove_dir_all(path).map_err(FileError::of("remove", path))
}
