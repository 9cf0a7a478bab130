//! Compares a stale or restored log with what the store still has of its trimmed records.

use std::ops::Range;

use storage::History;
use wire::batch::Batches;
use wire::ids::{LeaderEpoch, Offset};

use super::RemoteLog;
use crate::RemoteError;
use crate::catalog::{Catalog, Span};

impl RemoteLog {
    /// Whether `spans`, which begin at or after the log's end, belong to another history than its last record.
    ///
    /// That is no reason to truncate the log: after a restore, it may have committed records in the lower epoch.
    pub(super) async fn has_diverged_from(&self, spans: &[Span]) -> Result<bool, RemoteError> {
        let Some(first) = spans.first() else { return Ok(false) };
        Ok(self.differs_at(first, self.log.end_offset().plus(-1)).await? || self.overlaps(spans).await?)
    }

    /// Whether taking over `later` could cost a record that the log has committed in another history.
    pub(super) async fn conflicts_with(&self, later: &[Span]) -> Result<bool, RemoteError> {
        let Some(first) = later.first() else { return Ok(false) };
        let end = self.log.end_offset();
        // That whole segment would count as a copy of the log, and offloading would replace the log's own records.
        if first.segment.base < end && self.differs_at(first, end.plus(-1)).await? {
            return Ok(true);
        }
        // The transaction would be aborted, although its coordinator may still commit it. Records of an epoch that
        // the store also has are no loss: a later leader has replaced them, as after any crash of a leader.
        for last in self.open_producers().await?.iter().filter_map(|(_, producer)| producer.last_offset()) {
            let epoch = self.log.history().epoch_at(last);
            let theirs = self.manifest(&first.segment).await?.epochs();
            if self.differs_at(first, last).await? && theirs.iter().all(|(other, _)| *other != epoch) {
                return Ok(true);
            }
        }
        self.overlaps(later).await
    }

    /// Whether the manifest of `span` has another epoch at `offset` than the log. The partition's history may begin
    /// after that offset, but a manifest from before the trim still has its epoch.
    async fn differs_at(&self, span: &Span, offset: Offset) -> Result<bool, RemoteError> {
        let theirs = self.manifest(&span.segment).await?.epochs();
        let entry = theirs.iter().rfind(|(_, start)| *start <= offset);
        Ok(entry.is_some_and(|(epoch, _)| *epoch != self.log.history().epoch_at(offset)))
    }

    /// Whether the first batch of `spans` begins before the log's end.
    async fn overlaps(&self, spans: &[Span]) -> Result<bool, RemoteError> {
        let Some(first) = spans.iter().find(|span| !span.offsets.is_empty()) else { return Ok(false) };
        let batches = match self.read_span(first.clone(), 1).await {
            Err(error) if error.is_loss() => return Ok(false),
            records => records?.batches,
        };
        let first_batch = Batches::new(batches).find_map(Result::ok);
        Ok(first_batch.is_some_and(|batch| batch.header.base_offset < self.log.end_offset()))
    }

    /// The spans of the `deleted` records that the store still has, without any of an earlier epoch than `epoch`.
    ///
    /// A trim leaves the segment that it ends in, and the deletion of the others may be unfinished. They count as copies
    /// of the log once it has the later records, so the log must not differ from them.
    pub(super) async fn undeleted_spans(
        &self,
        catalog: &mut Catalog,
        stored: &History,
        deleted: Range<Offset>,
        epoch: LeaderEpoch,
    ) -> Result<Vec<Span>, RemoteError> {
        let mut spans = Vec::new();
        let Some(&(_, known_from)) = stored.epochs.first().filter(|_| !deleted.is_empty()) else {
            return Ok(spans);
        };
        // The store's history may begin at a trim.
        let mut epochs = self.log.history().epochs;
        epochs.retain(|(_, start)| *start < known_from);
        epochs.extend(&stored.epochs);
        let history = History { start: deleted.start, epochs, ..*stored };
        self.tier.load_doubtful_epochs(&self.paths, catalog, &history).await?;

        let mut from = deleted.start;
        loop {
            let next = catalog.spans(from, &history).next();
            from = next.map_or(deleted.end, |span| span.offsets.start);
            if from >= deleted.end {
                return Ok(spans);
            }
            for Span { segment, offsets } in self.intact_spans(catalog, &history, from..deleted.end).await? {
                from = offsets.end;
                let epochs = self.manifest(&segment).await?.epochs();
                if let Some(&(_, start)) = epochs.iter().find(|(other, _)| *other >= epoch) {
                    spans.push(Span {
                        segment,
                        offsets: offsets.start.max(start)..offsets.end.min(deleted.end),
                    });
                }
            }
        }
    }
}
