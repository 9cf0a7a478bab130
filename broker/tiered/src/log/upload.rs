//! Copies a range of the local log to the store as one segment. An upload that the store interrupts is kept, and the
//! next attempt sends only the parts that are missing.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use storage::{Edition, History};
use wire::ids::{LeaderEpoch, Offset};

use super::draft::Draft;
use super::parts::Parts;
use super::{Pace, RemoteLog};
use crate::layout::{Intent, Segment, UploadId, part_name};
use crate::manifest::{self, Manifest};
use crate::store::Ticket;
use crate::{Operation, RemoteError};

/// An upload is given up after this many attempts in a row in which the store responded, but took no part. The store
/// may be full, and the parts would keep other uploads from completing.
const FRUITLESS_ATTEMPTS_MAX: u32 = 5;

/// An upload that is under way or was interrupted.
#[derive(Debug)]
pub(super) struct Upload {
    pub(super) intent: Intent,
    pub(super) ticket: Ticket,
    pub(super) draft: Draft,
    /// The parts of `draft` that have been written and read back.
    pub(super) stored: BTreeSet<u32>,
    /// The log when the upload began.
    history: History,
    edition: Edition,
    /// The producer snapshot, once it has been sent. Like a part, it must be sent again unchanged.
    snapshot: Option<Bytes>,
    /// The segment, once its manifest has been sent. From then on the segment may exist although the write failed,
    /// and other replicas may rely on it.
    announced: Option<Segment>,
    fruitless_attempts: u32,
}

impl Upload {
    pub(super) fn missing_parts(&self) -> Vec<u32> {
        (0..self.draft.parts).filter(|part| !self.stored.contains(part)).collect()
    }

    fn segment(&self) -> Segment {
        let Self { intent, draft, history, .. } = self;
        debug_assert!(
            draft.next <= intent.end,
            "an upload exceeds its intent, and may have undecided records"
        );
        debug_assert!(
            draft.blocks.is_sorted_by(|a, b| a.end < b.end),
            "a manifest's blocks are out of order"
        );
        Segment {
            end: draft.next,
            base: intent.base,
            last_epoch: history.epoch_at(draft.next.plus(-1)),
            latest_ms: draft.latest_ms(),
            size_bytes: draft.blocks.iter().map(|block| u64::from(block.bytes)).sum(),
            id: intent.id,
        }
    }
}

impl RemoteLog {
    /// Returns the interrupted upload if it is one of `offsets` or of their first part, and otherwise a new one. Writes
    /// the intent object that announces it, which is empty, so even a full store accepts it.
    pub(super) async fn begin_upload(
        &self,
        offsets: Range<Offset>,
        epoch: LeaderEpoch,
    ) -> Result<Upload, RemoteError> {
        debug_assert!(offsets.start <= offsets.end, "the name of {offsets:?} could not be listed");
        let interrupted = self.interrupted.lock().take_if(|upload| {
            let Intent { base, end, id } = upload.intent;
            base == offsets.start && end <= offsets.end && id.epoch == epoch && self.is_unchanged(upload)
        });
        if let Some(mut upload) = interrupted {
            if let Err(error) = self.resume(&mut upload).await {
                *self.interrupted.lock() = Some(upload);
                return Err(error);
            }
            return Ok(upload);
        }
        self.abandon_interrupted().await;

        // Sync first, so that a power loss cannot leave the local log shorter than the remote one.
        self.log.sync_records().await?;
        let intent = Intent { end: offsets.end, base: offsets.start, id: UploadId::new(epoch) };
        self.tier.store.put(&self.paths.intent(&intent), Vec::new()).await?;
        Ok(Upload {
            intent,
            ticket: self.tier.store.link.ticket(),
            draft: Draft::starting_at(intent.base),
            stored: BTreeSet::new(),
            history: self.log.history(),
            edition: self.log.edition(),
            snapshot: None,
            announced: None,
            fruitless_attempts: 0,
        })
    }

    /// Finds out which parts the store still has. The leader may have deleted the upload as abandoned.
    async fn resume(&self, upload: &mut Upload) -> Result<(), RemoteError> {
        let store = &self.tier.store;
        store.put(&self.paths.intent(&upload.intent), Vec::new()).await?;
        let present =
            store.list(&self.paths.data(upload.intent.id), None, |name, _| Some(name.to_owned())).await?;
        let present = BTreeSet::from_iter(present);
        upload.stored.retain(|part| present.contains(&part_name(*part)));
        Ok(())
    }

    /// Gives up the interrupted upload, if there is one.
    pub(super) async fn abandon_interrupted(&self) {
        let interrupted = self.interrupted.lock().take();
        if let Some(upload) = interrupted {
            self.abandon(upload).await;
        }
    }

    /// Deletes an upload's objects, unless its segment may exist. What stays is found by its intent object, and is
    /// left to the leader's cleanup.
    async fn abandon(&self, upload: Upload) {
        if upload.announced.is_none() {
            let _ = self.discard(upload.intent).await;
        }
    }

    /// Uploads the offset range of the upload's intent, or a prefix of it, and adds the segment to the catalog. Calls
    /// `on_recovery` once the store has taken the parts at which an earlier attempt failed.
    pub(super) async fn upload(
        &self,
        mut upload: Upload,
        pace: Pace<'_>,
        on_recovery: impl FnOnce(),
    ) -> Result<(), RemoteError> {
        let stored_before = upload.stored.len();
        let Err(mut error) = self.try_upload(&mut upload, pace, on_recovery).await else { return Ok(()) };
        // If the records have meanwhile been deleted or uploaded by another replica, the upload may have failed
        // because the leader deleted its objects as abandoned. Return `Truncated`, which is not reported as a store
        // failure.
        if self.is_unnecessary(&upload.intent).await {
            error = RemoteError::Truncated;
        }
        let is_fruitless = upload.stored.len() == stored_before;
        upload.fruitless_attempts = if is_fruitless { upload.fruitless_attempts + 1 } else { 0 };
        if matches!(error, RemoteError::Unavailable(_)) && upload.fruitless_attempts < FRUITLESS_ATTEMPTS_MAX
        {
            *self.interrupted.lock() = Some(upload);
        } else {
            self.abandon(upload).await;
        }
        Err(error)
    }

    async fn is_unnecessary(&self, intent: &Intent) -> bool {
        if self.tier.store.health.counts(Operation::List).failure.is_some()
            || self.list_from(intent.base).await.is_err()
        {
            return false;
        }
        let history = self.log.history();
        intent.base < intent.end
            && self.catalog.read().copied_end(intent.base.max(history.start), &history) >= intent.end
    }

    /// Whether the log still has the records that it had when the upload began.
    fn is_unchanged(&self, upload: &Upload) -> bool {
        let end = upload.intent.end;
        self.log.history().ends_with(end, upload.history.epoch_at(end.plus(-1)))
            && !self.log.was_rewritten_since(&upload.edition)
    }

    /// The manifest marks the segment as complete, so it is written only after every other object has been read back
    /// and verified.
    async fn try_upload(
        &self,
        upload: &mut Upload,
        pace: Pace<'_>,
        on_recovery: impl FnOnce(),
    ) -> Result<(), RemoteError> {
        let store = &self.tier.store;
        if self.catalog.read().recorded_start.is_none() {
            // Another replica may have stored a later start since the last listing.
            match self.tier.read_start(&self.paths).await? {
                Some(stored) => self.catalog.write().recorded_start = Some(stored),
                None => self.record_start(self.log.start_offset()).await?,
            }
        }
        if !upload.missing_parts().is_empty() {
            self.send_parts(upload, Parts::Missing, pace).await?;
            on_recovery();
        }
        self.send_parts(upload, Parts::Remaining, pace).await?;

        let snapshot = match upload.snapshot.take() {
            Some(snapshot) => snapshot,
            None => self.log.producer_snapshot(upload.draft.next).await?,
        };
        let snapshot_bytes = snapshot.len() as u64;
        upload.snapshot = Some(snapshot.clone());
        store.put_verified(&self.paths.snapshot(upload.intent.id), vec![snapshot]).await?;
        if !self.is_unchanged(upload) {
            return Err(RemoteError::Truncated);
        }

        let segment = upload.announced.unwrap_or_else(|| upload.segment());
        upload.announced = Some(segment);
        let name = self.log.topic_partition();
        let epochs = upload.history.epochs.iter().filter(|(_, start)| *start < segment.end);
        let manifest = Manifest {
            segment: segment.to_string(),
            topic: name.topic.to_string(),
            partition: name.partition,
            epochs: epochs.map(|(epoch, start)| (epoch.0, start.0)).collect(),
            blocks: upload.draft.blocks.clone(),
            aborted: upload.draft.aborted.iter().copied().collect(),
            snapshot_bytes,
        };
        store.put_verified(&self.paths.manifest(&segment), vec![manifest::encode(&manifest)]).await?;
        if let Err(error) = self.confirm(&segment).await {
            if error.is_loss() {
                self.delete_segment(segment).await?;
            }
            return Err(error);
        }
        self.catalog.write().insert(segment);
        tracing::debug!(partition = %name, %segment, "copied a segment to remote storage");
        Ok(())
    }
}
