//! Reads records from remote segments.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use storage::AbortedTransaction;
use wire::batch::Batches;
use wire::ids::Offset;

use super::RemoteLog;
use crate::RemoteError;
use crate::cache::{Need, Run};
use crate::catalog::Span;
use crate::layout::Segment;
use crate::manifest::{Block, Manifest};

/// The minimum interval between full segment listings that are triggered by a read finding no intact remote copy.
const RELIST_AFTER: Duration = Duration::from_secs(5);
/// The polling interval of a read that is waiting for space in the block cache.
const ROOM_CHECK: Duration = Duration::from_millis(5);
/// The number of segment parts (data objects) to prefetch for a reader.
const PARTS_AHEAD: usize = 3;

/// Verified batches from remote storage.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RemoteRecords {
    /// Whole batches. Empty only if compaction removed all records between the fetch offset and the local log
    /// start.
    pub batches: Bytes,
    /// The aborted transactions that overlap `batches`.
    pub aborted: Vec<AbortedTransaction>,
    /// The offset at which the next read continues.
    pub next_offset: Offset,
}

/// Selects the batches of `stored` whose last offset is in `offsets`, up to `max_bytes`. The first batch may
/// exceed that limit. Also returns the offset after the last selected batch.
pub(super) fn select(stored: &Bytes, offsets: &Range<Offset>, max_bytes: usize) -> (Bytes, Option<Offset>) {
    let mut selected = 0..0;
    let mut next_offset = None;
    for header in Batches::new(stored.clone()).map_while(Result::ok).map(|batch| batch.header) {
        let end = selected.end + header.size_bytes();
        if header.next_offset() <= offsets.start {
            selected = end..end;
        } else if header.next_offset() > offsets.end
            || next_offset.is_some() && end - selected.start > max_bytes
        {
            break;
        } else {
            (selected.end, next_offset) = (end, Some(header.next_offset()));
        }
    }
    (stored.slice(selected), next_offset)
}

impl RemoteLog {
    /// Reads up to `max_bytes`, starting at the batch that contains `from`. The first batch may exceed that limit.
    ///
    /// # Errors
    /// When the store fails, or has no intact copy of `from`.
    pub async fn read(&self, mut from: Offset, max_bytes: usize) -> Result<RemoteRecords, RemoteError> {
        loop {
            let records = self.with_copy(from, |span| self.read_span(span, max_bytes)).await?;
            if !records.batches.is_empty() || records.next_offset >= self.log.local_start_offset() {
                return Ok(records);
            }
            from = records.next_offset;
        }
    }

    /// Repeats a read that the store refused, so that it stays a problem only while it fails.
    pub(super) async fn retry_refused_read(&self) {
        let Some((offset, RemoteError::Unavailable(_))) = self.loss.lock().clone() else { return };
        if matches!(self.read(offset, 1).await, Err(RemoteError::Deleted(_))) {
            self.loss.lock().take_if(|(noted, _)| *noted == offset);
        }
    }

    /// Calls `read` on each remote segment that contains `offset`, until it finds an intact segment.
    pub(super) async fn with_copy<T, F>(
        &self,
        offset: Offset,
        read: impl Fn(Span) -> F,
    ) -> Result<T, RemoteError>
    where
        F: Future<Output = Result<T, RemoteError>>,
    {
        self.ensure_listed().await?;
        let mut result = self.try_copies(offset, &read).await;
        if result.as_ref().is_err_and(RemoteError::is_loss) {
            // Refresh the listing and retry, because another replica may have uploaded or deleted segments.
            self.list_all(RELIST_AFTER).await?;
            self.list_from(offset).await?;
            result = self.try_copies(offset, &read).await;
        }
        match &result {
            Err(_) if offset < self.log.start_offset() => return Err(RemoteError::Deleted(offset)),
            Err(error) if error.is_loss() => self.note_loss(offset, error),
            // Other requests may succeed, as when only this object is archived.
            Err(error @ RemoteError::Unavailable(_)) => {
                self.loss.lock().get_or_insert_with(|| (offset, error.clone()));
            }
            Err(_) => {}
            Ok(_) => drop(self.loss.lock().take_if(|(lost, _)| *lost == offset)),
        }
        result
    }

    pub(super) async fn try_copies<T, F>(
        &self,
        offset: Offset,
        read: &impl Fn(Span) -> F,
    ) -> Result<T, RemoteError>
    where
        F: Future<Output = Result<T, RemoteError>>,
    {
        let copies = self.catalog.read().copies(offset, &self.log.history());
        let mut loss = RemoteError::Gap(offset);
        for span in copies {
            match read(span).await {
                Err(error) if error.is_loss() => loss = error,
                result => return result,
            }
        }
        Err(loss)
    }

    pub(super) async fn read_span(&self, span: Span, max_bytes: usize) -> Result<RemoteRecords, RemoteError> {
        let Span { segment, offsets } = span;
        let manifest = self.manifest(&segment).await?;
        let first = manifest.block_at(offsets.start);
        let (stored, run_end) = self.read_blocks(&segment, &manifest, first, true).await?;
        let (batches, next_offset) = select(&stored, &offsets, max_bytes);
        let next_offset = next_offset.unwrap_or(offsets.end);
        if manifest.block_at(next_offset) >= run_end || next_offset == offsets.end {
            self.tier.blocks.mark_read(segment.id, first);
        }
        Ok(RemoteRecords {
            batches,
            aborted: manifest.aborted_among(offsets.start..next_offset),
            next_offset,
        })
    }

    /// Reads the block at index `first`. Returns its bytes together with those of any later blocks that were
    /// downloaded in the same request, and the index of the first block not returned.
    pub(super) async fn read_blocks(
        &self,
        segment: &Segment,
        manifest: &Arc<Manifest>,
        first: usize,
        reads_ahead: bool,
    ) -> Result<(Bytes, usize), RemoteError> {
        let Some(block) = manifest.blocks.get(first) else { return Ok((Bytes::new(), first)) };
        let run = loop {
            let rest = reads_ahead
                .then(|| self.download(segment, manifest, manifest.rest_of_part(first), Need::Ahead));
            match rest.flatten().or_else(|| self.download(segment, manifest, first..first + 1, Need::Now)) {
                Some(run) => break run,
                None => tokio::time::sleep(ROOM_CHECK).await,
            }
        };
        if reads_ahead {
            self.read_ahead(segment, manifest, run.blocks.end);
        }
        let stored = match run.download.await {
            // Retry with this block alone, because the corruption may be in another block of the download.
            Err(error) if error.is_loss() && run.blocks.len() > 1 => {
                return Box::pin(self.read_blocks(segment, manifest, first, false)).await;
            }
            stored => stored?,
        };
        let begin = manifest.blocks.get(run.blocks.start).map_or(0, |block| block.position);
        let skipped = (block.position.saturating_sub(begin) as usize).min(stored.len());
        Ok((stored.slice(skipped..), run.blocks.end))
    }

    /// Prefetches `PARTS_AHEAD` data objects starting at block `next`, continuing into the next segment if needed.
    fn read_ahead(&self, segment: &Segment, manifest: &Arc<Manifest>, mut next: usize) {
        let mut segment = *segment;
        let mut manifest = Arc::clone(manifest);
        for _ in 0..PARTS_AHEAD {
            if next >= manifest.blocks.len() {
                let Some(following) = self.following(&segment) else { return };
                (segment, manifest) = following;
                next = 0;
            }
            match self.download(&segment, &manifest, manifest.rest_of_part(next), Need::Ahead) {
                Some(run) => next = run.blocks.end,
                None => return,
            }
        }
    }

    /// The remote segment after `segment`, if it starts before the local log and its manifest is cached.
    fn following(&self, segment: &Segment) -> Option<(Segment, Arc<Manifest>)> {
        let history = self.log.history();
        let next = self.catalog.read().copies(segment.end, &history).into_iter().next()?.segment;
        let manifest = self.tier.manifests.get(&next.id)?;
        (next.base == segment.end && next.base < history.local_start).then_some((next, manifest))
    }

    fn download(
        &self,
        segment: &Segment,
        manifest: &Manifest,
        indexes: Range<usize>,
        need: Need,
    ) -> Option<Run> {
        let blocks = manifest.blocks.get(indexes.clone())?;
        let first = blocks.first()?;
        let last = blocks.last()?;
        let range = first.range().start..last.range().end;
        self.tier.blocks.get_or_download(
            segment.id,
            (indexes, range.end.saturating_sub(range.start)),
            need,
            || {
                let tier = Arc::clone(&self.tier);
                let path = self.paths.part(segment.id, first.part);
                let blocks = blocks.to_vec();
                async move {
                    let stored = tier.store.get(&path, Some(range)).await?;
                    verify(&stored, &blocks).map_err(|block| {
                        RemoteError::damaged(
                            path,
                            format!("the block at byte {} fails its checksum", block.position),
                        )
                    })?;
                    Ok(stored)
                }
                .boxed()
            },
        )
    }
}

/// Verifies `stored` against `blocks`. The error is the first corrupt block.
fn verify(mut stored: &[u8], blocks: &[Block]) -> Result<(), Block> {
    for block in blocks {
        let bytes = stored.split_off(..block.bytes as usize);
        bytes.filter(|bytes| crc_fast::crc32_iscsi(bytes) == block.crc32c).ok_or(*block)?;
    }
    Ok(())
}
