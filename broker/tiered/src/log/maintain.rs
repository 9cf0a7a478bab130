//! The periodic work on a replica: retention, copying, and the deletion of local copies.

use std::collections::HashMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::now_ms;
use wire::ids::{LeaderEpoch, Offset};

use super::{Pace, RemoteLog};
use crate::layout::{SNAPSHOT, Segment, UploadId, part_name};
use crate::plan::Local;
use crate::{Mode, Policy, RemoteError, Situation};

/// The base delay between the replicas' turns to upload a segment, which avoids duplicate uploads. The leader uploads
/// at once. A follower waits this long, plus the estimated upload time, for each replica that is ranked ahead of it.
const TURN: Duration = Duration::from_secs(3);
/// The assumed upload rate, used to estimate how long to wait for another replica's upload.
const EXPECTED_BYTES_PER_SECOND: u64 = 20 << 20;
/// The minimum and maximum of the exponential backoff after the store refuses an upload.
const REFUSAL_PAUSES: Range<Duration> = Duration::from_secs(1)..Duration::from_secs(30);

/// The state that maintenance keeps between rounds.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The epoch in which this replica, as the leader, has listed all segments.
    listed_in: Option<LeaderEpoch>,
    /// The start offsets of the uploads for which this replica has waited for its turn, and when the wait began.
    awaited: Option<(RangeInclusive<Offset>, Instant)>,
    /// When to scan for abandoned uploads next. `None` means that a scan is due now, because an abandoned upload may
    /// exist.
    pub(super) next_cleanup: Option<Instant>,
    /// The last epoch in which this replica, as the leader, found no abandoned upload left.
    pub(super) cleaned_in: Option<LeaderEpoch>,
    /// Whether the remote records were deleted since tiering was disabled.
    pub(super) is_emptied: bool,
    /// The unfinished uploads seen by the last cleanup, each with its size and when that size was first seen.
    pub(super) unfinished: HashMap<UploadId, (u64, Instant)>,
    refusal: Option<Refusal>,
    /// Keeps the store reported as failing while it refuses a deletion, although other deletions succeed.
    undeleted: Option<Arc<str>>,
}

/// The backoff state after the store rejected an upload partway, for example because it is full.
#[derive(Debug)]
struct Refusal {
    cause: Arc<str>,
    pause: Duration,
    retry_at: Instant,
}

impl Progress {
    /// When it will be this replica's turn to upload `offsets`; `None` if it is its turn now.
    fn future_turn(&mut self, offsets: &Range<Offset>, bytes: u64, rank: u32) -> Option<Instant> {
        let now = crate::clock::now();
        let since = match &self.awaited {
            Some((starts, since)) if starts.contains(&offsets.start) => *since,
            _ => now,
        };
        let turn = since + (TURN + Duration::from_secs(bytes / EXPECTED_BYTES_PER_SECOND)) * rank;
        if now < turn {
            self.awaited = Some((offsets.start..=offsets.start, since));
            return Some(turn);
        }
        // The replica keeps its turn for the next segment, and for another attempt at this one.
        self.awaited = Some((offsets.start..=offsets.end, since));
        None
    }
}

impl RemoteLog {
    /// Whether this follower has records to upload, and first gives the replicas before it time to do so.
    #[must_use]
    pub fn is_awaiting_turn(&self) -> bool {
        self.turn.lock().is_some_and(|turn| crate::clock::now() < turn)
    }

    /// Advances the log start offset past the remote records that have exceeded retention. This sends no request to
    /// the object store, so retention keeps working while the store is down.
    ///
    /// With [`Mode::Delete`] it gives up every record that is not local. Only the leader may do that, because a
    /// follower may have offloaded records that the leader still has.
    pub async fn expire(&self, mode: Mode) {
        let local = self.local();
        let Some(config) = self.log.config().filter(|_| local.history.start < local.history.local_start)
        else {
            return;
        };
        let start = match mode {
            Mode::Delete => local.history.local_start,
            _ if config.delete && self.is_listed() => {
                let before_ms = config.retention_ms.map(|retention_ms| now_ms().saturating_sub(retention_ms));
                local.retained_start(&self.catalog.read(), before_ms, config.retention_bytes)
            }
            _ => return,
        };
        // Ignore a failure here: the log directory reports its own errors.
        if start > local.history.start && self.log.set_start_offset(start).await.is_ok() {
            tracing::info!(partition = %self.log.topic_partition(), %start, "deleting remote records before the new log start offset");
        }
    }

    /// Runs the uploads and deletions that are due. Returns `false` on failure; [`status`](Self::status) has the
    /// cause.
    pub async fn maintain(&self, policy: &Policy, situation: &Situation, pace: Pace<'_>) -> bool {
        let mut progress = self.progress.lock().await;
        let result = match policy.mode {
            Mode::Delete => {
                self.abandon_interrupted().await;
                let deleted = self.disable(situation, &mut progress).await;
                self.note_deletion(&deleted, &mut progress);
                deleted
            }
            _ => self.round(policy, situation, pace, &mut progress).await,
        };
        if result.is_ok() {
            progress.refusal = None;
        }
        // Record only errors specific to this partition. The object store and the log directory report their own
        // failures.
        let own = result.clone().err().filter(|error| match error {
            RemoteError::Local(error) => matches!(**error, storage::PartitionError::Read(_)),
            error => !matches!(error, RemoteError::Unavailable(_) | RemoteError::Truncated),
        });
        if let (None, Some(error)) = (std::mem::replace(&mut *self.failure.lock(), own.clone()), own) {
            tracing::error!(partition = %self.log.topic_partition(), %error, "cannot move records to remote storage");
        }
        result.is_ok()
    }

    async fn round(
        &self,
        policy: &Policy,
        situation: &Situation,
        pace: Pace<'_>,
        progress: &mut Progress,
    ) -> Result<(), RemoteError> {
        progress.is_emptied = false;
        if situation.is_leader && progress.listed_in != Some(situation.leader_epoch) {
            self.list_all(Duration::ZERO).await?;
            progress.listed_in = Some(situation.leader_epoch);
            progress.next_cleanup = None;
        }
        self.ensure_listed().await?;
        self.expire(policy.mode).await;
        // Delete before uploading, because a full store rejects uploads. From here on, a step that fails stops no
        // other.
        let mut deleted = self.delete_expired(situation).await;
        if deleted.is_err() {
            self.note_deletion(&deleted, progress);
        }
        let restored = self.restore_producers(situation).await;
        self.retry_refused_read().await;
        let copied = match policy.mode {
            Mode::Off => Ok(()),
            _ => self.copy_and_offload(policy, situation, pace, progress).await,
        };
        if copied.is_ok() {
            progress.refusal = None;
        }
        // Clean up even if the store refused the copy, because abandoned uploads may be filling it.
        if copied.is_ok() || progress.refusal.is_some() {
            deleted = deleted.and(self.delete_abandoned(situation, progress).await);
        }
        self.note_deletion(&deleted, progress);
        copied.and(restored).and(deleted)
    }

    fn note_deletion(&self, result: &Result<(), RemoteError>, progress: &mut Progress) {
        progress.undeleted = match result {
            Err(RemoteError::Unavailable(cause)) => Some(self.tier.store.health.refuse(cause)),
            _ => None,
        };
    }

    /// Restores the producer snapshot at the end of the offloaded records, if corruption or a full disk left the
    /// log without it.
    async fn restore_producers(&self, situation: &Situation) -> Result<(), RemoteError> {
        if let Some(offset) = self.log.offset_without_snapshot().filter(|_| !situation.is_saturated)
            && let Some(producers) = self.producers_at(offset).await
        {
            self.log.restore_snapshot(offset, producers).await?;
        }
        Ok(())
    }

    async fn copy_and_offload(
        &self,
        policy: &Policy,
        situation: &Situation,
        pace: Pace<'_>,
        progress: &mut Progress,
    ) -> Result<(), RemoteError> {
        self.undo_recorded_start(situation).await?;
        let local = self.local();
        let expired_end = self.older_until(local.history.local_start, policy.local_retention_ms).await?;
        let unwanted_end = local.unwanted_end(policy, situation, expired_end);
        let due_end = unwanted_end.max(self.lag_end(&local, policy, situation).await?);
        let copied_end = self.copied_end_of(&local);
        if copied_end < due_end {
            self.list_from(copied_end).await?;
        }
        loop {
            self.offload(unwanted_end, situation).await?;
            let next = self.next_copy(due_end, situation, progress).filter(|_| policy.mode == Mode::Copy);
            let Some(offsets) = next else {
                self.abandon_interrupted().await;
                return Ok(());
            };
            if let Some(refusal) = progress.refusal.as_ref().filter(|it| crate::clock::now() < it.retry_at) {
                return Err(RemoteError::Unavailable(refusal.cause.to_string()));
            }
            // Mark a cleanup as due during the upload, in case this round is cancelled and leaves a partial
            // upload.
            let next_cleanup = progress.next_cleanup.take();
            let upload = self.begin_upload(offsets, situation.leader_epoch).await?;
            let (intent, began) = (upload.intent, crate::clock::now());
            let uploaded = self.upload(upload, pace, || self.note_upload(&Ok(()), began, progress)).await;
            self.note_upload(&uploaded, began, progress);
            uploaded?;
            // If the marker stays, the cleanup tries again and reports the failure.
            if self.delete_intent(intent).await.is_ok() {
                progress.next_cleanup = next_cleanup;
            }
            self.expire(policy.mode).await;
        }
    }

    fn note_upload(&self, result: &Result<(), RemoteError>, began: Instant, progress: &mut Progress) {
        match result {
            Ok(()) if progress.refusal.take().is_some() => {
                tracing::info!(partition = %self.log.topic_partition(), "remote storage takes segments again");
            }
            Err(RemoteError::Unavailable(cause)) => {
                let earlier = progress.refusal.as_ref().map(|refusal| refusal.pause);
                let pause = earlier.map_or(REFUSAL_PAUSES.start, |pause| REFUSAL_PAUSES.end.min(2 * pause));
                let cause = self.tier.store.health.refuse(cause);
                progress.refusal = Some(Refusal { cause, pause, retry_at: began + pause });
            }
            _ => progress.refusal = None,
        }
    }

    fn copied_end_of(&self, local: &Local) -> Offset {
        self.catalog.read().copied_end(local.history.local_start, &local.history)
    }

    async fn older_until(&self, from: Offset, age_ms: Option<i64>) -> Result<Offset, RemoteError> {
        let Some(age_ms) = age_ms else { return Ok(from) };
        Ok(self.log.older_until(from, now_ms().saturating_sub(age_ms)).await?)
    }

    /// The offset up to which the leader should upload closed segments, even if local retention still keeps them.
    async fn lag_end(
        &self,
        local: &Local,
        policy: &Policy,
        situation: &Situation,
    ) -> Result<Offset, RemoteError> {
        let by_age = match policy.copy_lag_ms {
            _ if !situation.is_leader || policy.mode != Mode::Copy => return Ok(local.history.local_start),
            Some(0) => local.closed_end(),
            lag_ms => self.older_until(self.copied_end_of(local), lag_ms).await?,
        };
        Ok(by_age.max(local.followed_by(policy.copy_lag_bytes)).min(local.closed_end()))
    }

    fn next_copy(
        &self,
        due_end: Offset,
        situation: &Situation,
        progress: &mut Progress,
    ) -> Option<Range<Offset>> {
        let local = self.local();
        let catalog = self.catalog.read();
        let history = &local.history;
        if situation.is_leader && history.start < history.local_start && !catalog.has_restart_point(history) {
            let first_end = local.segments.first()?.offsets.end;
            return Some(history.local_start..first_end.min(local.stable).max(history.local_start));
        }
        let copied_end = catalog.copied_end(history.local_start, history);
        let offsets = local.next_copy(copied_end, due_end, situation.is_saturated)?;
        debug_assert!(offsets.end <= local.stable, "undecided records would be uploaded");
        // Let a follower upload records whose remote segment is corrupt or missing, because the leader may already
        // have deleted its local copy of them.
        let is_repair = catalog.holding(copied_end).any(|segment| catalog.is_broken(segment));
        let may_copy = situation.is_leader || situation.is_saturated || is_repair;
        if !may_copy {
            return None;
        }
        if let Some(turn) = progress.future_turn(&offsets, local.bytes_among(offsets.clone()), situation.rank)
        {
            *self.turn.lock() = Some(turn);
            return None;
        }
        Some(offsets)
    }

    /// Deletes the local records before `unwanted_end` after verifying that their remote copies exist.
    async fn offload(&self, unwanted_end: Offset, situation: &Situation) -> Result<(), RemoteError> {
        let local = self.local();
        let history = &local.history;
        // Keep the local records from the first corrupt range onward, because the producer state after it may be
        // wrong until the log is repaired. A saturated (full) log directory has no space for a repair, so it offloads
        // those records anyway.
        let damage = self.log.damage().first().filter(|_| !situation.is_saturated).map(|it| it.offsets.start);
        let unwanted_end = damage.map_or(unwanted_end, |start| start.min(unwanted_end));
        let end_with = |copied_end| local.offload_end(copied_end, unwanted_end, situation.is_saturated);
        let Some(wanted_end) = end_with(self.copied_end_of(&local)) else { return Ok(()) };
        let spans: Vec<_> = {
            let catalog = self.catalog.read();
            catalog
                .contiguous(history.local_start, history)
                .take_while(|it| it.offsets.start < wanted_end)
                .collect()
        };
        let mut confirmed_end = history.local_start;
        let mut confirmed = Ok(());
        for span in spans {
            confirmed = self.confirm(&span.segment).await;
            if let Err(error) = &confirmed {
                if error.is_loss() {
                    // Mark the segment as broken, so that the next round uploads its records again.
                    self.catalog.write().mark_broken(&span.segment);
                }
                break;
            }
            confirmed_end = span.offsets.end;
        }
        if let Some(end) = end_with(confirmed_end) {
            debug_assert!(end <= confirmed_end, "records without a confirmed copy would be deleted");
            self.tier.store.confirm_identity().await?;
            self.log.offload(end, history.epoch_at(end.plus(-1)), situation.is_urgent()).await?;
            tracing::info!(partition = %self.log.topic_partition(), local_start = %end, "deleted local records that are in remote storage");
            self.restore_producers(situation).await?;
        }
        confirmed
    }

    /// Checks that a segment's manifest exists, and that its other objects exist with the expected sizes.
    pub(super) async fn confirm(&self, segment: &Segment) -> Result<(), RemoteError> {
        let manifest = self.download_manifest(segment).await?;
        let directory = self.paths.data(segment.id);
        let present =
            self.tier.store.list(&directory, None, |name, bytes| Some((name.to_owned(), bytes))).await?;
        let parts = manifest.parts().map(|(part, bytes)| (part_name(part), bytes));
        let mut expected = parts.chain([(SNAPSHOT.to_owned(), manifest.snapshot_bytes)]);
        let absent = expected.find(|object| !present.contains(object));
        absent.map_or(Ok(()), |(name, _)| Err(RemoteError::Missing(format!("{directory}/{name}"))))
    }
}
