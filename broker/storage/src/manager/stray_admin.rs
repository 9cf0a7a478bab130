//! Admin operations on stray logs, which are on disk but belong to no replica: marking a log as stray, adopting it as
//! a partition's log, and deleting it.

use std::sync::Arc;

use wire::ids::{LeaderEpoch, Offset, TopicId, TopicPartition};

use super::delete::remove_dir;
use super::directory_kind::Content;
use super::load::Unopened;
use super::relocate::rename_synced;
use super::{LogManager, Stray, checkpoints};
use crate::clock::now_ms;
use crate::directory::{Access, LogDirectory, checkpoint};
use crate::log::{LastStop, Log, OpenError, has_remote_records, io, partition_metadata};
use crate::{DirectoryUnavailable, FileError, LogConfig, PartitionLog};

/// The topic id and leader epoch that are used to match a local log against the cluster metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogIdentity {
    /// The id in its `partition.metadata`, if that is readable.
    pub topic_id: Option<TopicId>,
    /// Its highest leader epoch, if it is open and has one.
    pub latest_epoch: Option<LeaderEpoch>,
}

impl From<&PartitionLog> for LogIdentity {
    fn from(log: &PartitionLog) -> Self {
        Self { topic_id: Some(log.topic_id()).filter(|id| !id.0.is_nil()), latest_epoch: log.latest_epoch() }
    }
}

/// A failed operation on a stray log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StrayError {
    /// The log directory cannot be used.
    #[error(transparent)]
    Unavailable(#[from] DirectoryUnavailable),
    /// The stray cannot be opened.
    #[error(transparent)]
    Unreadable(#[from] OpenError),
    /// The partition already has a directory.
    #[error("a directory named {0} already exists")]
    NameTaken(TopicPartition),
    /// Another operation is using the stray or its partition.
    #[error("another operation on {0} is in progress")]
    InProgress(TopicPartition),
    /// The stray has records in remote storage. They are keyed by topic id, so changing the id would lose them.
    #[error("{0} has records in remote storage under its topic id: it can be adopted only with that id")]
    HasRemoteRecords(TopicPartition),
}

impl LogManager {
    /// Identifies the log of a partition, open or not; `None` if there is none.
    ///
    /// # Errors
    /// When the log is not open and its directory cannot be read.
    pub async fn identify(
        &self,
        partition: &TopicPartition,
    ) -> Result<Option<LogIdentity>, DirectoryUnavailable> {
        // Check the unopened logs first. A log that is being opened moves from that list to the current logs, so the
        // opposite order could miss it in both.
        let unopened = self.logs.unopened_log(partition);
        if let Some(log) = self.get(partition) {
            return Ok(Some((&log).into()));
        }
        let Some(Unopened { directory, dir, .. }) = unopened else { return Ok(None) };
        let topic_id = administer(&directory, move || partition_metadata::load(&dir)).await?;
        Ok(Some(LogIdentity { topic_id, latest_epoch: None }))
    }

    /// Closes the log of a partition and renames it `-stray`.
    ///
    /// # Errors
    /// When its directory is unavailable.
    pub async fn mark_stray(&self, partition: &TopicPartition) -> Result<(), DirectoryUnavailable> {
        let logs = Arc::clone(&self.logs);
        if let Some(log) = self.get(partition) {
            let _move_guard = log.stay().await;
            let stray = log.clone();
            administer(&log.place().directory, move || logs.strays.keep_open(&stray)).await?;
            self.logs.current.write().remove(partition);
            log.place().directory.outdate_checkpoints();
        } else if let Some(log) = self.logs.unopened_log(partition) {
            let stray = log.clone();
            administer(&log.directory, move || logs.strays.keep_unopened(&stray)).await?;
            self.logs.unopened().remove(&log);
            log.directory.outdate_checkpoints();
        }
        Ok(())
    }

    /// The stray logs that `filter` accepts, ordered by path.
    #[must_use]
    pub fn strays(&self, filter: impl Fn(&Stray) -> bool) -> Vec<Stray> {
        self.logs.strays.matching(filter)
    }

    /// Recovers a stray as at start-up, and returns its latest leader epoch and its end offset.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub async fn stray_end(&self, stray: &Stray) -> Result<(Option<LeaderEpoch>, Offset), StrayError> {
        self.with_stray_log(stray, |log| {
            let reader = log.reader();
            Ok((reader.latest_epoch(), reader.end_offset()))
        })
        .await
    }

    /// Whether a stray has records that exist only in remote storage, under its current topic id.
    ///
    /// # Errors
    /// When its directory cannot be read.
    pub async fn stray_has_remote_records(&self, stray: &Stray) -> Result<bool, StrayError> {
        self.with_stray(stray, |stray| has_remote_records(&stray.path)).await
    }

    /// Advances a stray log's start offset to its first local record. The log then no longer depends on remote
    /// segments, which are keyed by topic id, so its topic id can be changed. Remote storage is not modified.
    ///
    /// # Errors
    /// When it cannot be opened or written.
    pub async fn forget_stray_remote_records(&self, stray: &Stray) -> Result<(), StrayError> {
        self.with_stray_log(stray, Log::forget_remote_records).await
    }

    /// Assigns a stray to another topic.
    ///
    /// # Errors
    /// When it has remote records of its present topic, or its `partition.metadata` cannot be written.
    pub async fn set_stray_topic_id(&self, stray: &Stray, topic_id: TopicId) -> Result<(), StrayError> {
        let assign = move |stray: &Stray| {
            if stray.topic_id.is_some_and(|id| id != topic_id) && has_remote_records(&stray.path)? {
                return Ok(Err(StrayError::HasRemoteRecords(stray.partition.clone())));
            }
            partition_metadata::save(&stray.path, topic_id).map(Ok)
        };
        self.with_stray(stray, assign).await??;
        self.logs.strays.insert(Stray { topic_id: Some(topic_id), ..stray.clone() });
        // Notify the subscribers to log directory changes. A replica may be waiting for an operator to resolve this
        // stray log, and should check it again now that its topic id has changed.
        stray.directory.announce();
        Ok(())
    }

    /// Deletes a stray with its records.
    ///
    /// # Errors
    /// When its directory is unavailable.
    pub async fn delete_stray(&self, stray: &Stray) -> Result<(), StrayError> {
        self.with_stray(stray, |stray| remove_dir(&stray.path)).await?;
        self.logs.strays.remove(&stray.path);
        stray.directory.announce();
        Ok(())
    }

    /// Makes a stray the log of `partition`.
    ///
    /// # Errors
    /// When the partition has a directory there already, or the log directory is unavailable.
    pub async fn adopt_stray(
        &self,
        stray: &Stray,
        partition: &TopicPartition,
        config: LogConfig,
    ) -> Result<(), StrayError> {
        let logs = Arc::clone(&self.logs);
        let partition = partition.clone();
        let adopt = move |stray: &Stray| {
            let directory = &stray.directory;
            let path = directory.path.join(partition.to_string());
            if Content::of(&path)? != Content::Nothing {
                return Ok(Err(StrayError::NameTaken(partition.clone())));
            }

            // Rewrite stale checkpoints first, because they may hold the offsets of a deleted log with the same
            // name.
            directory.renew_checkpoints(|| checkpoints::offsets(directory, &logs))?;
            rename_synced(&stray.path, &path)?;
            logs.strays.remove(&stray.path);

            let last_stop = LastStop { clean: false, offsets: stray.offsets };
            let unopened = Unopened::new(partition.clone(), Arc::clone(directory), path.clone(), last_stop);
            match unopened.open(&config) {
                Some(log) => drop(logs.current.add(vec![log])),
                None => logs.unopened().add(unopened),
            }
            // Without its offsets, recovery would take damage in the log's last batch for an unfinished write.
            directory.outdate_checkpoints();
            io::unless_full(directory.renew_checkpoints(|| checkpoints::offsets(directory, &logs)))?;
            checkpoint::remove(&path).map(Ok)
        };
        self.with_stray(stray, adopt).await?
    }

    /// Recovers a stray as at start-up, and runs `work` on its log.
    async fn with_stray_log<T: Send + 'static>(
        &self,
        stray: &Stray,
        work: fn(&mut Log) -> Result<T, FileError>,
    ) -> Result<T, StrayError> {
        let open = move |stray: &Stray| {
            let last_stop = LastStop { clean: false, offsets: stray.offsets };
            match Log::open_replica(&stray.path, LogConfig::default(), last_stop, now_ms()) {
                Ok(mut log) => work(&mut log).map(Ok),
                // Return the error as the inner result, so that an unreadable stray log does not take its log
                // directory offline.
                Err(error) => Ok(Err(error)),
            }
        };
        Ok(self.with_stray(stray, open).await??)
    }

    /// Runs `work` on the directory's threads, with exclusive use of the stray.
    async fn with_stray<T: Send + 'static>(
        &self,
        stray: &Stray,
        work: impl Fn(&Stray) -> Result<T, FileError> + Send + 'static,
    ) -> Result<T, StrayError> {
        // Exclude other operations on this stray log. Use its path instead of its partition name as the key, so that
        // a live replica of the same partition can still be created or moved meanwhile.
        let claim = self.in_progress.claim(&TopicPartition::new(stray.path.to_string_lossy(), 0));
        let claim = claim.ok_or_else(|| StrayError::InProgress(stray.partition.clone()))?;
        let mut claim = Some(claim);
        let claimed = stray.clone();
        let work = move || work(&claimed).inspect(|_| drop(claim.take()));
        Ok(administer(&stray.directory, work).await?)
    }
}

async fn administer<T: Send + 'static>(
    directory: &Arc<LogDirectory>,
    work: impl FnMut() -> Result<T, FileError> + Send + 'static,
) -> Result<T, DirectoryUnavailable> {
    directory.run(Access::Administer, work).await.unwrap_or_else(|| Err(directory.unavailable()))
}
