//! Serves reads from a replica whose oldest records may exist only in remote storage.

use std::ops::Range;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use storage::{AbortedTransaction, PartitionError, TimedOffset};
use tiered::{RemoteError, RemoteLog, RemoteRecords, Tier};
use tokio::time::Instant;
use wire::ids::Offset;

use super::partition::Partition;
use super::throttle::Throttle;
use crate::config::TieringConfig;

/// The maximum time that a throttled fetch waits before it checks the remote read quota again.
const QUOTA_CHECK: Duration = Duration::from_millis(500);

/// A broker's remote storage, and the limits on reads from it.
#[derive(Debug)]
pub(crate) struct RemoteStorage {
    pub(crate) tier: Arc<Tier>,
    quota: Throttle,
    waits: Mutex<Waits>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Waits {
    fetch: Duration,
    search: Duration,
}

/// A replica's tiered storage state.
#[derive(Debug)]
pub(super) struct RemotePart {
    /// `None` on a broker without tiered storage.
    storage: Option<Arc<RemoteStorage>>,
    log: OnceLock<Arc<RemoteLog>>,
    /// Locked by the task that resets a follower's log to the leader's local log start offset.
    pub(super) restarting: Arc<tokio::sync::Mutex<()>>,
    /// Whether the log was created for a partition that may have had records, and has not been complete since.
    pub(super) is_replacement: AtomicBool,
}

/// Whole batches, and the aborted transactions among them.
#[derive(Debug)]
pub(crate) struct CommittedRecords {
    pub(crate) batches: Bytes,
    pub(crate) aborted: Vec<AbortedTransaction>,
}

/// The place from which a read is served.
pub(super) enum Source {
    /// The records fetched from remote storage.
    Remote(RemoteRecords),
    /// The local log, from this offset on.
    Local(Offset),
}

impl RemoteStorage {
    pub(crate) fn new(tier: Arc<Tier>) -> Self {
        Self { tier, quota: Throttle::default(), waits: Mutex::default() }
    }

    pub(crate) fn configure(&self, config: &TieringConfig) {
        self.quota.set_rate(
            (config.fetch_bytes_per_second < i64::MAX)
                .then_some(config.fetch_bytes_per_second.unsigned_abs()),
        );
        *self.waits.lock() = Waits {
            fetch: Duration::from_millis(config.fetch_max_wait_ms.unsigned_abs().into()),
            search: Duration::from_millis(config.list_offsets_timeout_ms.unsigned_abs()),
        };
    }
}

impl RemotePart {
    pub(super) fn new(storage: Option<Arc<RemoteStorage>>) -> Self {
        Self {
            storage,
            log: OnceLock::new(),
            restarting: Arc::default(),
            is_replacement: AtomicBool::new(false),
        }
    }
}

impl Partition {
    /// The remote part of the log; `None` on a broker without tiered storage.
    pub(crate) fn remote_log(&self) -> Option<&Arc<RemoteLog>> {
        let storage = self.remote.storage.as_ref()?;
        Some(self.remote.log.get_or_init(|| storage.tier.log(self.log().clone())))
    }

    /// The remote part of the log, if it has been opened.
    pub(crate) fn used_remote_log(&self) -> Option<&Arc<RemoteLog>> {
        self.remote.log.get()
    }

    /// The first offset without a remote copy, once that is known.
    pub(crate) fn copied_end(&self) -> Option<Offset> {
        self.used_remote_log()?.copied_end()
    }

    /// Returns whether the record at `offset` exists only in remote storage. Callers check this after a local read
    /// and discard the result if it is true, because the local segment may have been deleted during the read.
    pub(super) fn is_offloaded(&self, offset: Offset) -> bool {
        offset < self.log().local_start_offset() && offset >= self.log().start_offset()
    }

    /// `remote.fetch.max.wait.ms`, if a fetch from this offset needs remote storage.
    pub(super) fn remote_wait(&self, from: Offset) -> Option<Duration> {
        Some(self.remote.storage.as_ref().filter(|_| self.is_offloaded(from))?.waits.lock().fetch)
    }

    fn reading_remote(&self) -> Result<(&RemoteStorage, &Arc<RemoteLog>), ResponseError> {
        let found = self.remote.storage.as_deref().zip(self.remote_log());
        found.ok_or_else(|| {
            tracing::error!(partition = %self.name(), "cannot read remote records: remote.log.storage.system.enable is off");
            ResponseError::KafkaStorageError
        })
    }

    /// Decides whether a read at `from` is served locally or remotely. Returns `None` while a remote read is
    /// pending.
    pub(super) fn locate(&self, from: Offset, bytes_max: usize) -> Result<Option<Source>, ResponseError> {
        if from >= self.log().local_start_offset() {
            return Ok(Some(Source::Local(from)));
        }
        Ok(self.poll_remote(from, bytes_max)?.map(|remote| {
            if remote.batches.is_empty() { Source::Local(remote.next_offset) } else { Source::Remote(remote) }
        }))
    }

    /// The remote records starting at `from`, if they are in memory and the read quota allows. Otherwise returns
    /// `None`, and wakes this partition's delayed requests when they should retry.
    fn poll_remote(&self, from: Offset, bytes_max: usize) -> Result<Option<RemoteRecords>, ResponseError> {
        let ((storage, remote), purgatory, now) =
            (self.reading_remote()?, Arc::clone(self.purgatory()), Instant::now());
        if let Some(until) = storage.quota.closed_until(now) {
            if until < now + QUOTA_CHECK {
                tokio::spawn(async move {
                    tokio::time::sleep_until(until).await;
                    purgatory.wake_all();
                });
            }
            return Ok(None);
        }
        let Poll::Ready(read) = remote.poll_read(from, bytes_max, move || purgatory.wake_all()) else {
            return Ok(None);
        };
        let records = read.map_err(|error| error.response_error())?;
        storage.quota.pass(records.batches.len(), now);
        Ok(Some(records))
    }

    /// Reads at least one batch from the local log or remote storage. Returns `None` while a remote read is
    /// pending.
    pub(crate) async fn read_committed(
        &self,
        offsets: Range<Offset>,
        bytes_max: usize,
        with_aborted: bool,
    ) -> Result<Option<CommittedRecords>, ResponseError> {
        let log = self.log();
        let upto = offsets.end;
        let from = match self.locate(offsets.start, bytes_max)? {
            None => return Ok(None),
            Some(Source::Local(from)) => from,
            Some(Source::Remote(remote)) => {
                let aborted = if with_aborted { remote.aborted } else { Vec::new() };
                return Ok(Some(CommittedRecords { batches: remote.batches, aborted }));
            }
        };
        let read = async {
            let (batches, aborted) = match with_aborted {
                true => log.read_decided(from, bytes_max, upto).await?,
                false => (log.read(from, bytes_max, upto, true).await?, Vec::new()),
            };
            let batches = batches.into_bytes();
            Ok::<_, PartitionError>(CommittedRecords { batches, aborted })
        };
        let read = read.await;
        (!self.is_offloaded(from)).then_some(read).transpose().map_err(|error| error.response_error())
    }

    /// Finds the first record, local or remote, whose timestamp is at least `timestamp_ms`.
    pub(crate) async fn offset_for_timestamp(
        &self,
        timestamp_ms: i64,
        timeout: Option<Duration>,
    ) -> Result<Option<TimedOffset>, ResponseError> {
        let local =
            self.log().offset_for_timestamp(timestamp_ms).await.map_err(|error| error.response_error())?;
        let search =
            |remote: Arc<RemoteLog>, end| async move { remote.offset_for_timestamp(timestamp_ms, end).await };
        Ok(self.search_remote(timeout, search).await?.or(local))
    }

    /// The first record with the largest timestamp.
    pub(crate) async fn max_timestamp(
        &self,
        timeout: Option<Duration>,
    ) -> Result<Option<TimedOffset>, ResponseError> {
        let local = self.log().max_timestamp().await.map_err(|error| error.response_error())?;
        let least_ms = local.map_or(0, |found| found.timestamp_ms);
        let search = |remote: Arc<RemoteLog>, end| async move { remote.max_timestamp(least_ms, end).await };
        Ok(self.search_remote(timeout, search).await?.or(local))
    }

    /// Runs `search` on the part of the log that is in remote storage. Search the local log first: in the opposite
    /// order, a segment that is offloaded between the two searches would be missed by both.
    async fn search_remote<F: Future<Output = Result<Option<TimedOffset>, RemoteError>>>(
        &self,
        timeout: Option<Duration>,
        search: impl FnOnce(Arc<RemoteLog>, Offset) -> F,
    ) -> Result<Option<TimedOffset>, ResponseError> {
        let local_start = self.log().local_start_offset();
        if self.log().start_offset() >= local_start {
            return Ok(None);
        }
        let (storage, remote) = self.reading_remote()?;
        let timeout = timeout.unwrap_or_else(|| storage.waits.lock().search);
        let found = tokio::time::timeout(timeout, search(Arc::clone(remote), local_start)).await;
        found.map_err(|_| ResponseError::RequestTimedOut)?.map_err(|error| error.response_error())
    }
}
