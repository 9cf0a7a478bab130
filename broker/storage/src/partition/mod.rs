//! One partition's log, as the broker's async tasks use it.

mod condition;
mod copy;
mod decided;
mod error;
mod offsets;
mod permit;
mod place;
mod queue;
mod queued;
mod records;
mod repair;
mod repairer;
mod reserve;
mod stall;
mod steps;
#[cfg(test)]
mod tests;
mod tiering;
mod transfer;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::{RwLock as Gate, oneshot};
use wire::ids::{DirectoryId, LeaderEpoch, Offset, ProducerId, TopicId, TopicPartition};

pub(crate) use condition::Condition;
pub(crate) use error::LogError;
pub use error::PartitionError;
pub use permit::AppendPermit;
pub(crate) use place::Partition;
pub use queued::{Queued, QueuedAppend};
pub use records::{Records, StoredRecords};
pub use repair::Repair;
pub use repairer::{Prepared, RepairError, Repairer, Sources, Supply, Unsupplied};
pub use tiering::{Edition, ProducerSnapshot};
pub use transfer::{Piece, Transfer};

use crate::clock::now_ms;
use crate::directory::{Access, LogDirectory};
use crate::log::{
    AbortedTransaction, Appended, EpochGap, Incoming, Log, LogConfig, LogReader, Origin, Producer, ReadError,
    TimedOffset,
};

/// A cheaply cloneable handle to a partition's log. Methods that may touch the disk are async and run on the log
/// directory's I/O threads, so a busy disk never blocks the async runtime. Writes run in the order in which they were
/// queued.
#[derive(Clone, Debug)]
pub struct PartitionLog(Arc<Handle>);

/// The state that survives a move to another directory.
#[derive(Debug)]
struct Handle {
    name: TopicPartition,
    topic_id: RwLock<TopicId>,
    place: RwLock<Arc<Partition>>,
    /// Lets a move between log directories block writes during its last step. Every in-flight write holds this lock
    /// in shared mode, and the move takes it exclusively.
    gate: Arc<Gate<()>>,
    /// Whether the topic's config has been applied. Retention does not run until then, because the broker's defaults
    /// could delete records that the topic is configured to keep.
    is_configured: AtomicBool,
    /// The topic's latest config, kept here even while it cannot be applied to the log.
    config: RwLock<Option<LogConfig>>,
}

impl PartitionLog {
    /// Wraps an open log. If `configured` is false, no records are deleted until [`configure`](Self::configure) is
    /// called.
    pub(crate) fn new(
        name: TopicPartition,
        directory: Arc<LogDirectory>,
        log: Log,
        configured: bool,
    ) -> Self {
        if !configured {
            log.reader().assume_compacted();
        }
        Self(Arc::new(Handle {
            name,
            topic_id: log.topic_id().unwrap_or_default().into(),
            config: RwLock::new(configured.then(|| log.config().clone())),
            place: RwLock::new(Partition::new(directory, log)),
            gate: Arc::default(),
            is_configured: AtomicBool::new(configured),
        }))
    }

    /// Returns the log's state in its current log directory. A move between directories replaces that state.
    pub(crate) fn place(&self) -> Arc<Partition> {
        Arc::clone(&self.at())
    }

    /// Whether the log is in `directory`.
    pub(crate) fn is_in(&self, directory: &Arc<LogDirectory>) -> bool {
        Arc::ptr_eq(&self.at().directory, directory)
    }

    /// Prevents the log from moving to another directory while the guard is held.
    pub(crate) async fn stay(&self) -> tokio::sync::RwLockReadGuard<'_, ()> {
        self.0.gate.read().await
    }

    fn at(&self) -> RwLockReadGuard<'_, Arc<Partition>> {
        self.0.place.read()
    }

    /// Blocks writes while `work` produces the log in its new directory, then switches to it.
    pub(crate) fn relocate<E>(
        &self,
        work: impl FnOnce(&Partition) -> Result<Arc<Partition>, E>,
    ) -> Result<(), E> {
        let _gate = self.0.gate.blocking_write();
        let place = work(&self.place())?;
        *self.0.place.write() = place;
        Ok(())
    }

    /// The topic name and partition index.
    #[must_use]
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.0.name
    }

    /// The topic id.
    #[must_use]
    pub fn topic_id(&self) -> TopicId {
        *self.0.topic_id.read()
    }

    /// Replaces a missing or damaged topic id, and rewrites `partition.metadata`.
    ///
    /// # Errors
    /// When the file cannot be written. The new id then still applies in memory, until the broker stops.
    pub async fn set_topic_id(&self, topic_id: TopicId) -> Result<(), PartitionError> {
        *self.0.topic_id.write() = topic_id;
        self.write(Access::Administer, move |log| log.set_topic_id(topic_id)).await
    }

    /// The log directory that holds it.
    #[must_use]
    pub fn directory(&self) -> DirectoryId {
        self.at().directory.id.unwrap_or(DirectoryId::LOST)
    }

    /// The topic's settings, once they are known.
    #[must_use]
    pub fn config(&self) -> Option<LogConfig> {
        self.0.config.read().clone()
    }

    pub(crate) fn is_configured(&self) -> bool {
        self.0.is_configured.load(Ordering::Relaxed)
    }

    /// Queues an operation that modifies the log, and waits for its result.
    async fn write<T, E>(
        &self,
        access: Access,
        work: impl FnMut(&mut Log) -> Result<T, E> + Send + 'static,
    ) -> Result<T, PartitionError>
    where
        T: Send + 'static,
        E: Into<LogError>,
    {
        let queued = self.write_permit(access).await?.queue(work, |_| {});
        queued.await
    }

    /// Runs `work` on a read thread, concurrently with writes. It is run again if a segment is replaced or the log is
    /// moved during the read.
    async fn read_with<T: Send + 'static>(
        &self,
        work: impl Fn(&LogReader) -> Result<T, ReadError> + Clone + Send + 'static,
    ) -> Result<T, PartitionError> {
        self.on_read_thread(move |reader| reader.consistently(&work)).await
    }

    async fn on_read_thread<T: Send + 'static>(
        &self,
        work: impl Fn(&LogReader) -> Result<T, ReadError> + Clone + Send + 'static,
    ) -> Result<T, PartitionError> {
        let place = self.place();
        let result = Self::read_at(&place, work.clone()).await;
        if matches!(result, Err(PartitionError::Closed)) {
            // Wait for any switch to another log directory to finish, and retry the read there if the log has
            // moved.
            let _arrived = self.0.gate.read().await;
            let now = self.place();
            if !Arc::ptr_eq(&place, &now) {
                return Self::read_at(&now, work).await;
            }
        }
        result
    }

    async fn read_at<T: Send + 'static>(
        place: &Arc<Partition>,
        work: impl Fn(&LogReader) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, PartitionError> {
        let partition = Arc::clone(place);
        let directory = &place.directory;
        directory.admit(Access::Administer)?;
        directory.check_responsive()?;
        let slot = directory.unless_stalled(directory.reads.slot()).await?.ok_or(PartitionError::Closed)?;
        let (sender, receiver) = oneshot::channel();
        directory.reads.push(Box::new(move || {
            if sender.is_closed() {
                return;
            }
            let result = partition.read(work);
            drop(slot);
            let _ = sender.send(result);
        }));
        directory.unless_stalled(receiver).await?.unwrap_or(Err(PartitionError::Closed))
    }

    /// Appends batches as the leader: validates them according to their `origin`, assigns offsets, and sets their
    /// leader epoch to `epoch`.
    ///
    /// # Errors
    /// When a batch is rejected, or the log directory does not accept appends. No part of that batch is left in the
    /// log.
    pub async fn append_leader(
        &self,
        batches: impl Into<Incoming>,
        epoch: LeaderEpoch,
        origin: Origin,
    ) -> Result<Appended, PartitionError> {
        self.queue_leader(batches, epoch, origin, |_| {}).await?.await
    }

    /// Like [`append_leader`](Self::append_leader), but returns as soon as the batches are queued, which fixes their
    /// order in the log. The callback `then` is called with the result on the I/O thread before the returned future
    /// completes, and must not block.
    ///
    /// # Errors
    /// When the log directory does not accept appends. All other errors are reported by the returned future.
    pub async fn queue_leader(
        &self,
        batches: impl Into<Incoming>,
        epoch: LeaderEpoch,
        origin: Origin,
        then: impl FnOnce(&Result<Appended, PartitionError>) + Send + 'static,
    ) -> Result<Queued<Appended>, PartitionError> {
        let batches = batches.into();
        let access = reserve::leader_access(&batches, origin);
        Ok(self.write_permit(access).await?.queue_append(batches, epoch, origin, then))
    }

    /// Starts leader epoch `epoch` at the log end offset.
    ///
    /// # Errors
    /// When its directory is offline.
    pub async fn begin_epoch(&self, epoch: LeaderEpoch) -> Result<(), PartitionError> {
        self.write(Access::Administer, move |log| {
            log.begin_epoch(epoch);
            Ok::<_, LogError>(())
        })
        .await
    }

    /// Appends batches fetched from the leader of `epoch`, as they are.
    ///
    /// # Errors
    /// As [`append_leader`](Self::append_leader).
    pub async fn append_follower(
        &self,
        batches: Bytes,
        epoch: LeaderEpoch,
    ) -> Result<Appended, PartitionError> {
        self.append_fetched(batches, Vec::new(), epoch).await
    }

    /// The gaps that compaction has left in the leader's `batches`, and in which the leader epoch changes.
    #[must_use]
    pub fn epoch_gaps(&self, batches: &Bytes) -> Vec<EpochGap> {
        self.at().reader.epoch_gaps(batches)
    }

    /// Like [`append_follower`](Self::append_follower), with the leader's answers in the batches'
    /// [`gaps`](Self::epoch_gaps).
    ///
    /// # Errors
    /// As [`append_leader`](Self::append_leader).
    pub async fn append_fetched(
        &self,
        batches: Bytes,
        gaps: Vec<EpochGap>,
        epoch: LeaderEpoch,
    ) -> Result<Appended, PartitionError> {
        self.write(Access::Append, move |log| log.append_fetched(batches.clone(), &gaps, epoch, now_ms()))
            .await
    }

    /// Whole batches from the one that holds `from`, up to `upto` and at most `max_bytes`. With
    /// `at_least_one`, an oversized first batch is returned too, so that a reader always makes progress.
    ///
    /// # Errors
    /// When `from` is not in the log, or it cannot be read.
    pub async fn read(
        &self,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
        at_least_one: bool,
    ) -> Result<Records, PartitionError> {
        self.read_with(move |reader| {
            let slice = reader.read(from, max_bytes, upto)?;
            let fits = at_least_one || slice.size_bytes() <= max_bytes;
            Ok(Records(if fits { slice.read()? } else { Bytes::new() }))
        })
        .await
    }

    /// Like [`read`](Self::read), but returns a large result as a range of the segment file instead of loading it
    /// into memory, so that a [`Transfer`] can send it with `sendfile`.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub async fn find(
        &self,
        from: Offset,
        max_bytes: usize,
        upto: Offset,
        at_least_one: bool,
    ) -> Result<StoredRecords, PartitionError> {
        // Results up to this size are read into memory, because the copy is cheaper than a second hand-off to an I/O
        // thread for `sendfile`.
        const READ_MAX: usize = 64 << 10;
        let place = self.place();
        place.admit(Access::Administer)?;
        let tail_cache = place.reader().read_recent(from, max_bytes, upto, at_least_one);
        if !tail_cache.is_empty() {
            return Ok(StoredRecords::Read(tail_cache));
        }

        let log = self.clone();
        self.read_with(move |reader| {
            let slice = reader.read(from, max_bytes, upto)?;
            reader.note_fetched(&slice, upto);
            Ok(match slice.size_bytes() {
                size if size > max_bytes && !at_least_one => StoredRecords::default(),
                size if size > READ_MAX && slice.begin_sending() => StoredRecords::Slice(slice, log.clone()),
                size if size > StoredRecords::COPIED_BYTES_MAX => StoredRecords::Read(vec![
                    reader.read(from, StoredRecords::COPIED_BYTES_MAX, upto)?.read()?,
                ]),
                _ => StoredRecords::Read(vec![slice.read()?]),
            })
        })
        .await
    }

    /// Finds the first record whose timestamp is at least `timestamp_ms`.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub async fn offset_for_timestamp(
        &self,
        timestamp_ms: i64,
    ) -> Result<Option<TimedOffset>, PartitionError> {
        self.read_with(move |reader| reader.offset_for_timestamp(timestamp_ms)).await
    }

    /// The record with the largest timestamp.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub async fn max_timestamp(&self) -> Result<Option<TimedOffset>, PartitionError> {
        self.read_with(LogReader::latest_record).await
    }

    /// The aborted transactions that have records from `from` up to `upto`.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub async fn aborted_transactions(
        &self,
        from: Offset,
        upto: Offset,
    ) -> Result<Vec<AbortedTransaction>, PartitionError> {
        self.read_with(move |reader| reader.aborted_transactions(from, upto)).await
    }

    /// The aborted transactions among `records`, which were found from `from` up to `upto`.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub async fn aborted_among(
        &self,
        records: &StoredRecords,
        from: Offset,
        upto: Offset,
    ) -> Result<Vec<AbortedTransaction>, PartitionError> {
        match records.transactional_end(upto) {
            Some(end) => self.aborted_transactions(from, end).await,
            None => Ok(Vec::new()),
        }
    }

    /// The producers that the log knows.
    ///
    /// # Errors
    /// When its directory is offline.
    pub async fn active_producers(&self) -> Result<Vec<(ProducerId, Producer)>, PartitionError> {
        let producers =
            |log: &mut Log| log.active_producers().map(|(id, producer)| (id, producer.clone())).collect();
        self.write(Access::Administer, move |log| Ok::<_, LogError>(producers(log))).await
    }

    /// Truncates the log to `offset`, or to the start of the batch that contains it, and returns the new log end
    /// offset.
    ///
    /// # Errors
    /// When its directory is offline.
    pub async fn truncate_to(&self, offset: Offset) -> Result<Offset, PartitionError> {
        let end_offset = self.write(Access::Administer, move |log| log.truncate_to(offset, now_ms())).await?;
        self.at().directory.outdate_checkpoints();
        Ok(end_offset)
    }

    /// Drops all records and continues at `offset`.
    ///
    /// # Errors
    /// When its directory is offline.
    pub async fn truncate_fully_and_start_at(&self, offset: Offset) -> Result<(), PartitionError> {
        self.write(Access::Administer, move |log| log.truncate_fully_and_start_at(offset, now_ms())).await?;
        self.at().directory.outdate_checkpoints();
        Ok(())
    }

    /// Advances the log start offset, at most to the high watermark, and returns the new value. Earlier records become
    /// unreadable, and the next retention run deletes them. The new value is durable from the next checkpoint that
    /// fits, which follows shortly or [on request](crate::LogManager::save_start_offsets).
    ///
    /// # Errors
    /// When its directory is offline.
    pub async fn set_start_offset(&self, offset: Offset) -> Result<Offset, PartitionError> {
        let move_start = move |log: &mut Log| log.save_start_offset(offset);
        let start_offset = self.write(Access::Administer, move_start).await?;
        self.at().directory.outdate_checkpoints();
        Ok(start_offset)
    }

    /// Applies the topic's config, which also enables retention.
    ///
    /// # Errors
    /// When its directory is offline.
    pub async fn configure(&self, config: LogConfig) -> Result<(), PartitionError> {
        *self.0.config.write() = Some(config.clone());
        self.write(Access::Administer, move |log| {
            log.configure(config.clone());
            Ok::<_, LogError>(())
        })
        .await?;
        self.0.is_configured.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Syncs the log, and returns its end offset.
    ///
    /// # Errors
    /// When its directory is offline, as it is after a sync that failed.
    pub async fn flush(&self) -> Result<Offset, PartitionError> {
        self.write(Access::Administer, Log::flush).await
    }
}
