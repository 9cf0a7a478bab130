//! Timestamp lookups in remote storage. The max timestamps in object names and manifests avoid most downloads.

use std::cmp::Reverse;

use storage::TimedOffset;
use wire::batch::Batches;
use wire::ids::Offset;

use super::RemoteLog;
use crate::RemoteError;
use crate::catalog::Span;

impl RemoteLog {
    /// Finds the first record before `end` with a timestamp of at least `timestamp_ms`. `end` must not exceed the
    /// local log start offset.
    ///
    /// # Errors
    /// When the store fails, or has lost a range of records that could contain the match.
    pub async fn offset_for_timestamp(
        &self,
        timestamp_ms: i64,
        end: Offset,
    ) -> Result<Option<TimedOffset>, RemoteError> {
        self.ensure_listed().await?;
        let mut from = self.log.start_offset();
        loop {
            from = {
                let history = self.log.history();
                let catalog = self.catalog.read();
                let older =
                    catalog.contiguous(from, &history).take_while(|it| it.segment.latest_ms < timestamp_ms);
                older.last().map_or(from, |span| span.offsets.end)
            };
            if from >= end {
                return Ok(None);
            }
            match self.with_copy(from, |span| self.search(span, timestamp_ms)).await {
                Ok((Some(found), _)) => return Ok(Some(found)),
                Ok((None, searched_end)) => from = searched_end,
                Err(RemoteError::Deleted(_)) => from = self.log.start_offset(),
                Err(error) => return Err(error),
            }
        }
    }

    /// Finds the first record with the highest timestamp before offset `end`, if that timestamp is at least
    /// `least_ms`.
    ///
    /// # Errors
    /// As [`offset_for_timestamp`](Self::offset_for_timestamp).
    pub async fn max_timestamp(
        &self,
        least_ms: i64,
        end: Offset,
    ) -> Result<Option<TimedOffset>, RemoteError> {
        self.ensure_listed().await?;
        let mut spans: Vec<_> = {
            let history = self.log.history();
            let catalog = self.catalog.read();
            let spans = catalog.spans(history.start, &history).take_while(|span| span.offsets.start < end);
            spans.filter(|span| span.segment.latest_ms >= least_ms).collect()
        };
        spans.sort_by_key(|span| Reverse(span.segment.latest_ms));
        let mut latest = None;
        for Span { segment, offsets } in spans {
            if latest >= Some(segment.latest_ms) {
                break;
            }
            let manifest = self.manifest(&segment).await?;
            let blocks = manifest.blocks.iter().take(manifest.block_at(offsets.end.plus(-1)) + 1);
            latest =
                latest.max(blocks.skip(manifest.block_at(offsets.start)).map(|it| it.max_timestamp).max());
        }
        match latest.filter(|latest| *latest >= least_ms.max(0)) {
            Some(latest) => self.offset_for_timestamp(latest, end).await,
            None => Ok(None),
        }
    }

    /// Finds the first record in `span` with a timestamp of at least `timestamp_ms`. Also returns the span's end
    /// offset.
    async fn search(
        &self,
        span: Span,
        timestamp_ms: i64,
    ) -> Result<(Option<TimedOffset>, Offset), RemoteError> {
        let Span { segment, offsets } = span;
        let manifest = self.manifest(&segment).await?;
        let indexes = manifest.block_at(offsets.start)..=manifest.block_at(offsets.end.plus(-1));
        for index in indexes {
            let Some(block) = manifest.blocks.get(index).filter(|it| it.max_timestamp >= timestamp_ms) else {
                continue;
            };
            let (mut stored, _) = self.read_blocks(&segment, &manifest, index, false).await?;
            self.tier.blocks.mark_read(segment.id, index);
            stored.truncate(block.bytes as usize);
            let damaged = |error| RemoteError::damaged(self.paths.part(segment.id, block.part), error);
            for batch in Batches::new(stored).map_while(Result::ok) {
                let found = TimedOffset::first_in(&batch, offsets.clone(), |time| time >= timestamp_ms);
                if let Some(found) = found.map_err(damaged)? {
                    return Ok((Some(found), offsets.end));
                }
            }
        }
        Ok((None, offsets.end))
    }
}
