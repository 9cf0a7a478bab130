//! Admits a write to a log's queue. The wait for a permit is separate from queuing, so that its future is small: it
//! holds neither the operation nor its callback.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::{OwnedRwLockReadGuard, oneshot};
use wire::ids::LeaderEpoch;

use super::queue::Task;
use super::reserve::leader_access;
use super::{LogError, Partition, PartitionError, PartitionLog, Queued, QueuedAppend};
use crate::clock::now_ms;
use crate::directory::{Access, JobLength, Slot};
use crate::log::{Appended, Incoming, Log, Origin};

/// The size up to which an append is a [short](JobLength::Short) job.
const SHORT_BYTES_MAX: usize = 8 << 10;

/// The right to queue one operation that modifies a log.
#[derive(Debug)]
pub(super) struct WritePermit {
    place: Arc<Partition>,
    access: Access,
    length: JobLength,
    slot: Slot,
    move_guard: OwnedRwLockReadGuard<()>,
}

/// The right to queue one leader append. Use it at once, because it delays a move of the log to another directory.
#[derive(Debug)]
pub struct AppendPermit<'a> {
    permit: WritePermit,
    batches: &'a Incoming,
    origin: Origin,
}

impl PartitionLog {
    pub(super) async fn write_permit(&self, access: Access) -> Result<WritePermit, PartitionError> {
        let move_guard = Arc::clone(&self.0.gate).read_owned().await;
        let place = self.place();
        place.directory.check_responsive()?;
        place.admit(access)?;

        let slot = place.directory.writes.slot().await.ok_or(PartitionError::Closed)?;
        Ok(WritePermit { place, access, length: JobLength::Unknown, slot, move_guard })
    }

    /// Waits until the log directory's queue has room for a leader append of `batches`.
    ///
    /// # Errors
    /// When the log directory does not accept the append, or stalls first.
    pub async fn append_permit<'a>(
        &self,
        batches: &'a Incoming,
        origin: Origin,
    ) -> Result<AppendPermit<'a>, PartitionError> {
        // Pass the future by reference, because each async function that took it by value would store a copy.
        let permit = pin!(self.write_permit(leader_access(batches, origin)));
        Ok(AppendPermit { permit: self.unless_stalled(permit).await??, batches, origin })
    }
}

impl WritePermit {
    /// Queues `work` in FIFO order, and returns a future for its result. The callback `then` is called with the
    /// result on the I/O thread before the future completes, even if the future was dropped.
    pub(super) fn queue<T, E>(
        self,
        work: impl FnMut(&mut Log) -> Result<T, E> + Send + 'static,
        then: impl FnOnce(&Result<T, PartitionError>) + Send + 'static,
    ) -> Queued<T>
    where
        T: Send + 'static,
        E: Into<LogError>,
    {
        let Self { place, access, length, slot, move_guard } = self;
        let (sender, receiver) = oneshot::channel();
        let task: Task = Box::new(move |partition, mut log| {
            let mut result = partition.with(log.as_deref_mut(), access, work);
            let must_flush = result.is_ok() && log.as_ref().is_some_and(|log| log.is_flush_due(now_ms()));
            partition.was_flushed.store(must_flush, Ordering::Relaxed);
            if must_flush {
                let flushed = partition.with(log, Access::Administer, Log::flush);
                result = flushed.and(result);
            }
            drop((slot, move_guard));
            then(&result);
            // Ignore a send error, which only means that the caller has stopped waiting.
            let _ = sender.send(result);
        });
        place.push(task, length);
        Queued(receiver)
    }

    pub(super) fn queue_append(
        self,
        batches: Incoming,
        epoch: LeaderEpoch,
        origin: Origin,
        then: impl FnOnce(&Result<Appended, PartitionError>) + Send + 'static,
    ) -> Queued<Appended> {
        self.queue(move |log| log.append_leader(batches.clone(), epoch, origin, now_ms()), then)
    }
}

impl AppendPermit<'_> {
    /// Queues the append, as [`PartitionLog::queue_leader`] does. A small append might not start until the calling
    /// task yields, so do not block the thread on its result.
    pub fn queue(
        mut self,
        epoch: LeaderEpoch,
        then: impl FnOnce(&Result<Appended, PartitionError>) + Send + 'static,
    ) -> QueuedAppend {
        self.permit.length = self.job_length();
        let directory = Arc::clone(&self.permit.place.directory);
        let result = self.permit.queue_append(self.batches.clone(), epoch, self.origin, then);
        QueuedAppend { directory, result }
    }

    pub(super) fn job_length(&self) -> JobLength {
        let expects_flush = self.permit.place.was_flushed.load(Ordering::Relaxed);
        let is_short = self.batches.size_bytes() <= SHORT_BYTES_MAX && !expects_flush;
        if is_short { JobLength::Short } else { JobLength::Unknown }
    }
}
