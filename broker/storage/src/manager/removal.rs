//! Drops segments whose files an operator deleted on purpose, which releases their disk space.

use std::ops::Range;
use std::path::PathBuf;

use wire::ids::{Offset, TopicPartition};

use super::{LogManager, parallel};
use crate::clock::now_ms;
use crate::directory::Access;
use crate::partition::Condition;
use crate::{DirectoryUnavailable, FileError, PartitionLog};

/// The result of dropping the segments whose files were deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Released {
    /// The space that was freed.
    pub bytes: u64,
    /// The log's start offset now.
    pub start_offset: Offset,
    /// Deleted ranges that were not at the start of the log. They leave holes, which are reported as damage.
    pub lost: Vec<Range<Offset>>,
}

/// The reason why a log's externally deleted segments could not be dropped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RemovalError {
    /// This broker has no such log, or it is being restored or deleted.
    #[error("this broker has no open log of {0}")]
    UnknownPartition(TopicPartition),
    /// The log has all its files.
    #[error("no segment file of {0} was removed")]
    NothingRemoved(TopicPartition),
    /// A segment file was replaced by a different file.
    #[error("{} was replaced, not removed: `plimsoll log-dirs --restore` keeps both files", .0.display())]
    Replaced(PathBuf),
    /// The whole log directory is unusable.
    #[error(transparent)]
    Unavailable(#[from] DirectoryUnavailable),
    /// A file cannot be changed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The thread that drops the segments could not be spawned, or did not finish.
    #[error("the thread that releases the segments failed")]
    Thread,
}

impl LogManager {
    /// Permanently drops the segments whose files were deleted externally, and brings the log back online.
    ///
    /// # Errors
    /// See [`RemovalError`]. After [`RemovalError::File`], some segments may already have been dropped. The other
    /// errors leave the log unchanged.
    pub async fn confirm_removal(&self, partition: &TopicPartition) -> Result<Released, RemovalError> {
        self.release_removed(partition, None).await
    }

    /// Like `confirm_removal`, for a tiered log whose records before `copied_end` are in remote storage. The log
    /// start offset is unchanged: deleted leading segments with a remote copy count as offloaded, and all other
    /// deleted segments as damage.
    ///
    /// # Errors
    /// As [`confirm_removal`](Self::confirm_removal).
    pub async fn confirm_removal_of_copies(
        &self,
        partition: &TopicPartition,
        copied_end: Offset,
    ) -> Result<Released, RemovalError> {
        self.release_removed(partition, Some(copied_end)).await
    }

    async fn release_removed(
        &self,
        partition: &TopicPartition,
        copied_end: Option<Offset>,
    ) -> Result<Released, RemovalError> {
        let log = self.get(partition).ok_or_else(|| RemovalError::UnknownPartition(partition.clone()))?;
        let directory = log.place().directory.clone();
        directory.check_responsive().and_then(|()| directory.admit(Access::Administer))?;
        let release = parallel::start("release", move || release(&log, copied_end))
            .map_err(|_| RemovalError::Thread)?;
        let released = release.await.map_err(|_| RemovalError::Thread)??;
        let logs = self.logs.current.within(&directory);
        directory.note_detached(logs.iter().filter(|log| log.detached_reason().is_some()).count());
        directory.outdate_checkpoints();
        directory.announce();
        Ok(released)
    }
}

fn release(log: &PartitionLog, copied_end: Option<Offset>) -> Result<Released, RemovalError> {
    let place = log.place();
    let partition = log.topic_partition();
    let _restoring = place.directory.restoring.lock();
    let mut writer = place.log();
    let writer = writer.as_mut().ok_or_else(|| RemovalError::UnknownPartition(partition.clone()))?;
    let missing = writer.missing()?;
    if missing.records.is_empty() {
        return Err(RemovalError::NothingRemoved(partition.clone()));
    }
    if let Some(replaced) = missing.first_replaced()? {
        return Err(RemovalError::Replaced(replaced));
    }
    let released = writer.give_up_removed(&missing, copied_end, now_ms()).map_err(FileError::from)?;
    let Released { bytes, start_offset, lost } = &released;
    tracing::warn!(%partition, bytes, %start_offset, ?lost, "gave up removed segments at an operator's request");
    place.set_condition(Condition::Whole);
    Ok(released)
}
