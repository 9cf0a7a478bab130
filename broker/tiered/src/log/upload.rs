//! Copies a range of the local log to the store as one segment.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use storage::log::ReadError;
use storage::{PartitionError, now_ms};
use tokio_util::task::AbortOnDropHandle;
use wire::batch::{BatchHeader, Batches, NO_TIMESTAMP};
use wire::ids::{LeaderEpoch, Offset};

use super::RemoteLog;
use crate::layout::{Intent, Segment, UploadId};
use crate::manifest::{self, Block, Manifest};
use crate::{Operation, RemoteError};

const BLOCK_BYTES: usize = 1 << 20;
/// The target size of the parts into which a segment is split; a part may exceed it by one block. Parts are
/// separate objects, because an interrupted multipart upload could not be listed and cleaned up.
const PART_BYTES: usize = 7 << 19;
/// The maximum number of a segment's parts (data objects) that are uploaded concurrently.
const PARTS_AT_ONCE: usize = 4;
/// An upload ends its segment early after this many aborted transactions, to bound the manifest's size.
const ABORTED_MAX: usize = 10_000;

/// A callback that throttles uploads. It takes a number of bytes, and returns a future that completes when they may
/// be sent.
pub type Pace<'a> = &'a (dyn Fn(usize) -> BoxFuture<'static, ()> + Sync);

/// The metadata collected so far for a segment that is being uploaded.
#[derive(Debug, Default)]
struct Draft {
    /// The next offset to copy.
    next: Offset,
    parts: u32,
    blocks: Vec<Block>,
    aborted: BTreeSet<(i64, i64, i64)>,
    has_untimed: bool,
}

impl Draft {
    fn is_done(&self, end: Offset) -> bool {
        self.next >= end || self.aborted.len() >= ABORTED_MAX
    }

    /// Records `batches` as a block at byte `position` of the current data object. Returns whether any is
    /// transactional.
    fn add_block(&mut self, batches: &Bytes, position: usize) -> Result<bool, RemoteError> {
        let mut max_timestamp = NO_TIMESTAMP;
        let mut is_transactional = false;
        for batch in Batches::new(batches.clone()) {
            // Check the CRC here, because the log returns its newest batches unverified.
            let batch = batch.and_then(|batch| batch.verify_crc().map(|()| batch));
            let header = batch
                .map_err(|error| RemoteError::damaged(format!("for offset {}", self.next), error))?
                .header;
            self.next = header.next_offset();
            self.has_untimed |= header.max_timestamp_ms == NO_TIMESTAMP;
            max_timestamp = max_timestamp.max(header.max_timestamp_ms);
            is_transactional |= header.attributes.is_transactional();
        }
        let position = position as u32;
        let bytes = batches.len() as u32;
        let crc32c = crc_fast::crc32_iscsi(batches);
        self.blocks.push(Block {
            end: self.next.0,
            max_timestamp,
            part: self.parts,
            position,
            bytes,
            crc32c,
        });
        Ok(is_transactional)
    }

    fn latest_ms(&self) -> i64 {
        let latest = self.blocks.iter().map(|block| block.max_timestamp).max().unwrap_or(NO_TIMESTAMP);
        if self.has_untimed { latest.max(now_ms()) } else { latest }
    }
}

impl RemoteLog {
    /// Writes the intent object that announces an upload of `offsets`. It is empty, so even a full store accepts
    /// it.
    pub(super) async fn begin_upload(
        &self,
        offsets: Range<Offset>,
        epoch: LeaderEpoch,
    ) -> Result<Intent, RemoteError> {
        debug_assert!(offsets.start <= offsets.end, "the name of {offsets:?} could not be listed");
        // Sync first, so that a power loss cannot leave the local log shorter than the remote one.
        self.log.sync_records().await?;
        let intent = Intent { end: offsets.end, base: offsets.start, id: UploadId::new(epoch) };
        self.tier.store.put(&self.paths.intent(&intent), Vec::new()).await?;
        Ok(intent)
    }

    /// Uploads the offset range of `intent`, or a prefix of it, and adds the segment to the catalog. The manifest
    /// marks the segment as complete, so it is written only after every other object has been read back and verified.
    pub(super) async fn upload(&self, intent: Intent, pace: Pace<'_>) -> Result<(), RemoteError> {
        match self.try_upload(intent, pace).await {
            // If the records have meanwhile been deleted or uploaded by another replica, the upload may have failed
            // because the leader deleted its objects as abandoned. Return `Truncated`, which is not reported as a
            // store failure.
            Err(_) if self.is_unnecessary(&intent).await => Err(RemoteError::Truncated),
            result => result,
        }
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

    async fn try_upload(&self, intent: Intent, pace: Pace<'_>) -> Result<(), RemoteError> {
        let store = &self.tier.store;
        let history = self.log.history();
        let edition = self.log.edition();
        let uploaded = self.upload_data(&intent, pace).await.and_then(|(draft, snapshot_bytes)| {
            let is_unchanged =
                self.log.history().ends_with(intent.end, history.epoch_at(intent.end.plus(-1)))
                    && !self.log.was_rewritten_since(&edition);
            if is_unchanged { Ok((draft, snapshot_bytes)) } else { Err(RemoteError::Truncated) }
        });
        let (draft, snapshot_bytes) = match uploaded {
            Ok(uploaded) => uploaded,
            Err(error) => {
                // The upload cannot complete, so delete its objects. If the deletion fails, the upload's marker
                // object (`intent`) remains, and the leader's cleanup retries the deletion.
                let _ = self.discard(intent).await;
                return Err(error);
            }
        };
        debug_assert!(
            draft.next <= intent.end,
            "an upload exceeds its intent, and may have undecided records"
        );
        debug_assert!(
            draft.blocks.is_sorted_by(|a, b| a.end < b.end),
            "a manifest's blocks are out of order"
        );
        let segment = Segment {
            end: draft.next,
            base: intent.base,
            last_epoch: history.epoch_at(draft.next.plus(-1)),
            latest_ms: draft.latest_ms(),
            size_bytes: draft.blocks.iter().map(|block| u64::from(block.bytes)).sum(),
            id: intent.id,
        };
        let name = self.log.topic_partition();
        let epochs = history.epochs.iter();
        let manifest = Manifest {
            segment: segment.to_string(),
            topic: name.topic.to_string(),
            partition: name.partition,
            epochs: epochs
                .filter(|(_, start)| *start < segment.end)
                .map(|(epoch, start)| (epoch.0, start.0))
                .collect(),
            blocks: draft.blocks,
            aborted: draft.aborted.into_iter().collect(),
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

    /// Uploads a segment's data objects and its producer snapshot. Returns the metadata collected for the manifest,
    /// and the snapshot's size in bytes.
    async fn upload_data(&self, intent: &Intent, pace: Pace<'_>) -> Result<(Draft, u64), RemoteError> {
        if self.catalog.read().recorded_start.is_none() {
            // Another replica may have stored a later start since the last listing.
            match self.tier.read_start(&self.paths).await? {
                Some(stored) => self.catalog.write().recorded_start = Some(stored),
                None => self.record_start(self.log.start_offset()).await?,
            }
        }
        let mut draft = Draft { next: intent.base, ..Draft::default() };
        let mut uploading = VecDeque::new();
        let finish = async |upload: AbortOnDropHandle<Result<(), RemoteError>>| {
            upload.await.unwrap_or_else(|error| Err(RemoteError::Unavailable(error.to_string())))
        };
        while !draft.is_done(intent.end) {
            let permit = Arc::clone(&self.tier.uploads).acquire_owned().await;
            let pieces = self.read_part(&mut draft, intent.end).await?;
            if pieces.is_empty() {
                break;
            }
            let size_bytes = pieces.iter().map(Bytes::len).sum();
            pace(size_bytes).await;
            let (tier, log) = (Arc::clone(&self.tier), self.log.clone());
            let path = self.paths.part(intent.id, draft.parts);
            uploading.push_back(AbortOnDropHandle::new(tokio::spawn(async move {
                let _permit = permit;
                tier.store.put_verified(&path, pieces).await?;
                log.note_uploaded(size_bytes as u64);
                Ok(())
            })));
            draft.parts += 1;
            if uploading.len() >= PARTS_AT_ONCE
                && let Some(oldest) = uploading.pop_front()
            {
                finish(oldest).await?;
            }
        }
        for upload in uploading {
            finish(upload).await?;
        }
        let snapshot = self.log.producer_snapshot(draft.next).await?;
        let snapshot_bytes = snapshot.len() as u64;
        self.tier.store.put_verified(&self.paths.snapshot(intent.id), vec![snapshot]).await?;
        Ok((draft, snapshot_bytes))
    }

    async fn read_part(&self, draft: &mut Draft, end: Offset) -> Result<Vec<Bytes>, RemoteError> {
        let mut pieces = Vec::new();
        let mut position = 0;
        while position < PART_BYTES && !draft.is_done(end) {
            let from = draft.next;
            let batches = self.read_block(from, end).await?;
            if batches.is_empty() {
                draft.next = end;
                break;
            }
            if draft.add_block(&batches, position)? {
                let aborted = self.log.aborted_transactions(from, draft.next).await?;
                draft
                    .aborted
                    .extend(aborted.iter().map(|it| (it.producer_id.0, it.first_offset.0, it.last_offset.0)));
            }
            position += batches.len();
            pieces.push(batches);
        }
        Ok(pieces)
    }

    /// Reads the next block of batches from the local log. Empty if compaction removed all records in `from..end`.
    async fn read_block(&self, from: Offset, end: Offset) -> Result<Bytes, RemoteError> {
        let read = async |max_bytes, upto| match self.log.read(from, max_bytes, upto, true).await {
            Err(PartitionError::Read(ReadError::OutOfRange { .. })) => Err(RemoteError::Truncated),
            read => Ok(read?.into_bytes()),
        };
        let batches = read(BLOCK_BYTES, end).await?;
        if !batches.is_empty() {
            return Ok(batches);
        }
        // The read was empty, either because compaction removed all records in `from..end` or because the segment is
        // being truncated or split. If the next batch starts at or after `end`, the cause is compaction. Otherwise
        // fail the upload, so that it does not skip records.
        match BatchHeader::parse(&read(0, self.log.end_offset()).await?) {
            Ok(next) if next.base_offset >= end => Ok(batches),
            _ => Err(RemoteError::Truncated),
        }
    }
}
