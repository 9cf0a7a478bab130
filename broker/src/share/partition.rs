//! A share partition: one group's delivery state for one partition, on its leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coordinator::journal::{Millis, Reply};
use coordinator::share::{Acknowledgement, AcquireSize, Acquired, Deliveries};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use wire::ids::{LeaderEpoch, Offset};
use wire::records::share_state::SharePartitionKey;

use super::Shares;
use super::found::Found;
use super::settings::OffsetReset;
use crate::replica::{Awaited, Partition, Purgatory, Watcher};

/// The idle time after which a share partition is closed. Closing it loses nothing, because the share coordinator has
/// persisted its state.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// A member's fetch limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) bytes_max: usize,
    pub(crate) records_max: i64,
    /// Whether `records_max` applies even in the middle of a batch.
    pub(crate) is_limit_strict: bool,
    /// The request's `batch_size`: the preferred number of records in each acquired range.
    pub(crate) batch_size: i64,
}

impl Wanted {
    fn size(&self) -> AcquireSize {
        AcquireSize {
            records_max: self.records_max,
            is_limit_strict: self.is_limit_strict,
            portion: self.batch_size,
        }
    }
}

/// The records that a member has acquired.
#[derive(Clone, Debug)]
pub(crate) struct AcquiredBatches {
    pub(crate) acquired: Vec<Acquired>,
    pub(crate) records: Bytes,
}

impl AcquiredBatches {
    /// The number of acquired records.
    pub(crate) fn count(&self) -> i64 {
        self.acquired.iter().map(|acquired| acquired.last.0 - acquired.first.0 + 1).sum()
    }
}

/// A share partition.
#[derive(Debug)]
pub(crate) struct SharePartition {
    pub(super) key: SharePartitionKey,
    pub(super) replica: Arc<Partition>,
    epoch: LeaderEpoch,
    state_epoch: i32,
    /// The delivery state of the in-flight records, or `None` once the share partition is closed.
    deliveries: Mutex<Option<Deliveries>>,
    /// Held during a read, so that two members do not read the same records.
    reading: tokio::sync::Mutex<()>,
    /// Wakes [`run`](Self::run): there may be a state change to write, or an earlier deadline.
    pub(super) stepped: Notify,
    /// Wakes the dead-letter writer after a state change is persisted.
    pub(super) persisted: Notify,
    /// The fetches that wait for other members to release records.
    purgatory: Arc<Purgatory>,
}

impl SharePartition {
    /// Loads the share partition's persisted state.
    pub(super) async fn begin(
        shares: &Shares,
        key: SharePartitionKey,
        replica: Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Result<Self, ResponseError> {
        let persisted = shares.persister.read(&key, epoch).await;
        // After a restore, the state can have a leader epoch that the metadata has not reached. The controller ignores
        // any other report.
        if matches!(persisted, Err(ResponseError::FencedLeaderEpoch))
            && let Ok(summary) = shares.persister.summary(&key).await
        {
            shares.replicas.report_epoch(replica.id(), summary.leader_epoch);
        }
        let persisted = persisted.map_err(for_member)?;
        let settings = shares.settings(&key.group_id);
        let start = match persisted.start {
            Some(start) => start,
            None => first_offset(&replica, settings.begin, storage::now_ms()).await?,
        };
        let deliveries =
            Deliveries::new(settings.limits, start, persisted.start.is_none(), &persisted.batches);
        tracing::debug!(group = %key.group_id, partition = %replica.name(), %start, "a share group reads");
        Ok(Self {
            key,
            replica,
            epoch,
            state_epoch: persisted.state_epoch,
            deliveries: Mutex::new(Some(deliveries)),
            reading: tokio::sync::Mutex::default(),
            stepped: Notify::new(),
            persisted: Notify::new(),
            purgatory: Arc::default(),
        })
    }

    pub(super) fn with<T>(&self, step: impl FnOnce(&mut Deliveries) -> T) -> Result<T, ResponseError> {
        let mut deliveries = self.deliveries.lock();
        deliveries.as_mut().map(step).ok_or(ResponseError::NotLeaderOrFollower)
    }

    /// Whether the share partition is open and was loaded in leader epoch `epoch`.
    pub(super) fn is_current(&self, epoch: LeaderEpoch) -> bool {
        self.epoch == epoch && !self.is_closed()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.deliveries.lock().is_none()
    }

    /// Closes the share partition if its persisted state was reset or deleted, so that the next fetch loads
    /// it again.
    pub(crate) async fn check(&self, shares: &Shares) -> Result<(), ResponseError> {
        match shares.persister.read(&self.key, self.epoch).await {
            Ok(persisted) if persisted.state_epoch == self.state_epoch => {}
            // Close the share partition if its state epoch has changed, its state was deleted (`INVALID_REQUEST`), or
            // this leader has been fenced.
            Ok(_) | Err(ResponseError::InvalidRequest | ResponseError::FencedLeaderEpoch) => self.close(),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Closes the share partition. Waiting requests must initialize it again.
    pub(super) fn close(&self) {
        self.deliveries.lock().take();
        self.purgatory.wake_all();
    }

    /// Acquires records for a member, if any are available.
    pub(crate) async fn fetch(
        &self,
        shares: &Shares,
        member: &StrBytes,
        wanted: Wanted,
    ) -> Result<Option<AcquiredBatches>, ResponseError> {
        let settings = shares.settings(&self.key.group_id);
        let _turn = self.reading.lock().await;
        let log = self.replica.log();
        loop {
            self.replica.check_epoch(self.epoch, true).map_err(|error| error.response_error())?;
            let next = self.with(|deliveries| {
                deliveries.set_limits(settings.limits);
                deliveries.trim(log.start_offset());
                deliveries.next()
            });

            let reached = self.replica.reached();
            let upto = if settings.committed_only { reached.last_stable } else { reached.high_watermark };
            let Some(from) = next?.filter(|from| *from < upto) else { return Ok(None) };
            let Some(found) = self.read(from, upto, wanted.bytes_max, settings.committed_only).await? else {
                return Ok(None);
            };

            let offsets = found.offsets();
            let size = wanted.size();
            let (acquired, next) = self.with(|deliveries| {
                let span = (from, found.end);
                let acquired = deliveries.acquire(member, span, &offsets, size, shares.now());
                (acquired, deliveries.next())
            })?;
            self.stepped.notify_one();
            if let (Some(first), Some(last)) = (acquired.first(), acquired.last()) {
                let records = found.records(first.first, last.last);
                debug_assert!(
                    !records.is_empty(),
                    "a member gets the batches of the records that it acquires"
                );
                self.replica.traffic.add_consumed(records.len());
                return Ok(Some(AcquiredBatches { acquired, records }));
            }

            // Stop if the next fetch offset has not moved, which means that the limit on in-flight records is
            // reached. If it has moved, this read held nothing to deliver (only transaction markers, for example), so
            // read again.
            if next == Some(from) {
                return Ok(None);
            }
        }
    }

    /// Reads batches from the log. Returns `None` while a fetch from remote storage is pending.
    async fn read(
        &self,
        from: Offset,
        upto: Offset,
        bytes_max: usize,
        committed_only: bool,
    ) -> Result<Option<Found>, ResponseError> {
        let read = self.replica.read_committed(from..upto, bytes_max, committed_only).await?;
        let found = read.map(|read| Found::new(read.batches, &read.aborted));
        found.transpose().map_err(|error| {
            tracing::error!(partition = %self.replica.name(), %error, "records cannot be read");
            ResponseError::NotLeaderOrFollower
        })
    }

    /// Registers watchers that signal `notify` when new records are committed or acquired records are released.
    pub(crate) fn wait(&self, notify: &Arc<Notify>) -> [Watcher; 2] {
        let awaited = Awaited::HighWatermark(self.replica.reached().high_watermark);
        [
            self.replica.purgatory().enter(awaited, notify),
            self.purgatory.enter(Awaited::End(Offset(i64::MAX)), notify),
        ]
    }

    /// Applies a member's acknowledgements, and returns once they are persisted.
    pub(crate) async fn acknowledge(
        &self,
        shares: &Shares,
        member: &StrBytes,
        acknowledgements: &[Acknowledgement],
    ) -> Result<(), ResponseError> {
        let (reply, response) = Reply::channel();
        let settings = shares.settings(&self.key.group_id);
        self.with(|deliveries| {
            deliveries.set_dead_letter_queue(settings.has_dead_letter_queue);
            deliveries.acknowledge(member, acknowledgements, reply, shares.now());
        })?;
        self.stepped.notify_one();
        response.await.map_err(|_| ResponseError::NotLeaderOrFollower)?
    }

    /// Releases the records of a member that has left.
    pub(crate) fn abandon(&self, member: &StrBytes) {
        // Ignore the error: a closed share partition has no records to release.
        let _ = self.with(|deliveries| deliveries.abandon(member));
        self.stepped.notify_one();
    }

    /// Persists state changes and expires acquisition locks, until the share partition closes.
    pub(super) async fn run(self: Arc<Self>, shares: Arc<Shares>) {
        let mut used_at = shares.now();
        loop {
            let now = shares.now();
            let committed = self.replica.reached().high_watermark;
            let settings = shares.settings(&self.key.group_id);
            let looked = self.with(|deliveries| {
                deliveries.set_dead_letter_queue(settings.has_dead_letter_queue);
                deliveries.tick(now);
                if deliveries.next().is_some_and(|next| next < committed) {
                    self.purgatory.wake_all();
                }
                let change = deliveries
                    .take_write(now)
                    .map(|change| (deliveries.complete_count(change.start), change));
                (change, deliveries.deadline(), deliveries.is_idle())
            });
            let Ok((change, deadline, is_idle)) = looked else { return };

            if let Some((complete_count, change)) = change {
                let epochs = (self.state_epoch, self.epoch);
                let written = shares.persister.write(&self.key, epochs, change, complete_count).await;
                // Close the share partition after any of these errors. They mean that the share state was deleted or
                // reset, or that another broker is now the leader.
                let is_over = matches!(
                    written,
                    Err(ResponseError::FencedStateEpoch
                        | ResponseError::FencedLeaderEpoch
                        | ResponseError::InvalidRequest
                        | ResponseError::UnknownTopicOrPartition)
                );
                let written = written.map_err(|error| match error {
                    // As after a change of leader, the next fetch loads the state again.
                    ResponseError::InvalidRequest => ResponseError::NotLeaderOrFollower,
                    error => for_member(error),
                });
                let _ = self.with(|deliveries| deliveries.written(written, shares.now()));
                if is_over {
                    return self.close();
                }
                self.persisted.notify_one();
                continue;
            }

            let is_led = self.replica.leading(|leader| leader.epoch()) == Some(self.epoch);
            let idle_ms = Millis::try_from(IDLE_MAX.as_millis()).unwrap_or(Millis::MAX);
            if !is_led || (is_idle && now - used_at >= idle_ms) {
                return self.close();
            }

            let pause_ms = deadline.map_or(idle_ms, |at| (at - now).clamp(0, idle_ms));
            let pause = Duration::from_millis(u64::try_from(pause_ms).unwrap_or_default());
            tokio::select! {
                () = self.stepped.notified() => used_at = now,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }
}

/// Translates the share coordinator's error as Kafka does. The Java consumer fails on one that it does not expect.
const fn for_member(error: ResponseError) -> ResponseError {
    match error {
        ResponseError::FencedStateEpoch | ResponseError::FencedLeaderEpoch => {
            ResponseError::NotLeaderOrFollower
        }
        ResponseError::NotCoordinator | ResponseError::CoordinatorLoadInProgress => {
            ResponseError::CoordinatorNotAvailable
        }
        ResponseError::InvalidRequest => ResponseError::UnknownServerError,
        error => error,
    }
}

/// The start offset of a new share partition.
async fn first_offset(replica: &Partition, begin: OffsetReset, now: Millis) -> Result<Offset, ResponseError> {
    let log = replica.log();
    match begin {
        OffsetReset::Latest => Ok(replica.reached().high_watermark),
        OffsetReset::Earliest => Ok(log.start_offset()),
        OffsetReset::Since(age) => {
            let age_ms = Millis::try_from(age.as_millis()).unwrap_or(Millis::MAX);
            let found = replica.offset_for_timestamp(now.saturating_sub(age_ms), None).await?;
            Ok(found.map_or(replica.reached().high_watermark, |found| found.offset))
        }
    }
}
