//! Brings a stale or restored log up to the end of the partition's remote records, without losing a local one.

use std::ops::Range;

use bytes::Bytes;
use futures::future::join_all;
use storage::{History, ProducerSnapshot};
use wire::batch::{Batch, Batches};
use wire::ids::{LeaderEpoch, Offset};

use super::transactions::{Transactions, may_precede};
use super::{RemoteLog, Restart};
use crate::RemoteError;
use crate::catalog::{Catalog, Span};
use crate::inventory::Inventory;

const CONFIRMATIONS_AT_ONCE: usize = 16;
const READ_BYTES: usize = 1 << 20;

impl RemoteLog {
    /// Takes over the later records of this log's history that the store has, up to the first that it has lost. The
    /// replica must neither lead nor follow meanwhile.
    ///
    /// If the store also has every local record, this changes nothing, and returns the state from which the log should
    /// continue. Otherwise it appends the later records to the log, and ends their transactions in the leader epoch
    /// `epoch`. If they take more than `room_bytes`, or leave too few offsets for markers, it instead gives up the local
    /// records that the store has deleted on purpose, provided that it still knows them to be of its own history.
    ///
    /// # Errors
    /// When the store or an append fails, or the later records must be appended and cannot be. The log then has its
    /// own records, and any part of the later ones that leaves no transaction open.
    pub async fn catch_up(
        &self,
        epoch: LeaderEpoch,
        room_bytes: u64,
    ) -> Result<Option<Restart>, RemoteError> {
        let own = self.log.history();
        let Some(Inventory { stored, mut catalog, deleted_end }) = self.tier.inventory(&self.paths).await?
        else {
            return Ok(None);
        };
        let history = stored.history;
        let agrees = own.epochs.is_empty() || history.ends_with(own.end, own.epoch_at(own.end.plus(-1)));
        // Any other remote log is a history that the partition has left.
        if own.end < history.end && !agrees && !may_precede(&own, &history) {
            let partition = self.log.topic_partition();
            tracing::warn!(%partition, end = %own.end, remote_end = %history.end, "the remote records are not known to follow this log, so their offsets are used again");
            return Ok(None);
        }
        let from = own.end.max(deleted_end);
        let later = self.intact_spans(&mut catalog, &history, from..history.end).await?;
        let end = later.last().map_or(from, |span| span.offsets.end);
        if end == own.end {
            let open = self.open_transactions(&mut catalog, &history, deleted_end).await?;
            return self.end_transactions(&open, epoch).await.map(|()| None);
        }

        let kept_start = own.local_start.max(deleted_end).min(own.end);
        let copies = self.intact_spans(&mut catalog, &history, kept_start..own.end).await?;
        let has_copies = agrees && copies.last().map_or(kept_start, |span| span.offsets.end) >= own.end;
        if !has_copies || kept_start > own.local_start {
            let later_bytes: u64 = later.iter().map(Span::size_bytes).sum();
            let obstacle = if later_bytes > room_bytes {
                format!("the {later_bytes} bytes of later records do not fit on the disk")
            } else if !agrees && self.conflicts_with(&later).await? {
                "the store has had other records at their offsets".to_owned()
            } else {
                let own_epoch = own.epoch_at(own.end.plus(-1));
                let mut spans =
                    self.undeleted_spans(&mut catalog, &history, own.end..deleted_end, own_epoch).await?;
                let trimmed_bytes: u64 = spans.iter().map(Span::size_bytes).sum();
                if later.is_empty()
                    || trimmed_bytes > room_bytes - later_bytes
                    || (!agrees && self.has_diverged_from(&spans).await?)
                {
                    spans.clear();
                }
                spans.extend(later);
                let mut open = self.open_transactions(&mut catalog, &history, deleted_end).await?;
                if self.append_all(spans, deleted_end, stored.last_epoch, &mut open).await? {
                    return self.end_transactions(&open, epoch).await.map(|()| None);
                }
                "too few offsets are left before the later records to end the open transactions".to_owned()
            };
            if !has_copies {
                return Err(RemoteError::Unavailable(format!(
                    "some local records have no remote copy, and {obstacle}"
                )));
            }
        }

        self.tier.store.confirm_identity().await?;
        let mut epochs = history.epochs;
        epochs.retain(|(_, start)| *start < end);
        let history = History { start: own.start.max(deleted_end), local_start: end, end, epochs };
        // The producers' later batches are lost, so their sequences and open transactions do not apply.
        Ok(Some(Restart { history, producers: ProducerSnapshot::empty() }))
    }

    /// The spans that cover `offsets` and have all their objects, up to the first offset that has no such copy.
    pub(super) async fn intact_spans(
        &self,
        catalog: &mut Catalog,
        history: &History,
        mut offsets: Range<Offset>,
    ) -> Result<Vec<Span>, RemoteError> {
        let mut intact = Vec::new();
        loop {
            let mut spans: Vec<_> =
                catalog.contiguous(offsets.start, history).take(CONFIRMATIONS_AT_ONCE).collect();
            spans.retain(|span| span.offsets.start < offsets.end);
            if spans.is_empty() {
                return Ok(intact);
            }
            let results = join_all(spans.iter().map(|span| self.confirm(&span.segment))).await;
            for (span, result) in spans.into_iter().zip(results) {
                match result {
                    Ok(()) => offsets.start = span.offsets.end,
                    Err(error) if error.is_loss() => {
                        // Look for another copy of these records.
                        catalog.mark_broken(&span.segment);
                        break;
                    }
                    Err(error) => return Err(error),
                }
                intact.push(span);
            }
        }
    }

    /// Appends `spans`, up to any damaged record from `deleted_end` on. Returns false if the gap before that offset is
    /// too short for the markers of the open transactions.
    async fn append_all(
        &self,
        spans: Vec<Span>,
        deleted_end: Offset,
        last_epoch: LeaderEpoch,
        transactions: &mut Transactions,
    ) -> Result<bool, RemoteError> {
        for span in spans {
            let is_trimmed = span.offsets.start < deleted_end;
            match self.append(span, deleted_end, last_epoch, transactions).await {
                Ok(true) => {}
                // The gap before the next span is longer.
                Ok(false) if is_trimmed => {}
                Err(error) if error.is_loss() && is_trimmed => {}
                Err(error) if error.is_loss() => break,
                unfinished => {
                    // Markers would take the offsets of records that a later attempt can still append.
                    self.log.truncate_to(transactions.closed_end).await?;
                    return unfinished;
                }
            }
        }
        Ok(true)
    }

    /// Returns false, and stops, at a gap before `deleted_end` that is too short for the open transactions' markers.
    async fn append(
        &self,
        mut span: Span,
        deleted_end: Offset,
        last_epoch: LeaderEpoch,
        transactions: &mut Transactions,
    ) -> Result<bool, RemoteError> {
        while !span.offsets.is_empty() {
            let records = self.read_span(span.clone(), READ_BYTES).await?;
            // A segment that was uploaded after an earlier restore can have such a gap anywhere.
            for (base, batches) in split_at_gaps(&records.batches, deleted_end) {
                if self.log.end_offset() < deleted_end && !self.end_before(base, transactions).await? {
                    return Ok(false);
                }
                self.log.append_follower(batches.clone(), last_epoch).await?;
                // Only committed records are uploaded.
                self.log.set_high_watermark(self.log.end_offset());
                for batch in Batches::new(batches).map_while(Result::ok) {
                    transactions.add(&batch.header, &records.aborted);
                }
            }
            span.offsets.start = records.next_offset;
        }
        Ok(true)
    }
}

/// Splits `batches` at each gap that begins before `limit`. Each part comes with its first offset.
fn split_at_gaps(batches: &Bytes, limit: Offset) -> Vec<(Offset, Bytes)> {
    let mut parts: Vec<(Offset, Range<usize>)> = Vec::new();
    let (mut position, mut next) = (0, limit);
    for Batch { header, bytes } in Batches::new(batches.clone()).map_while(Result::ok) {
        if parts.is_empty() || next < header.base_offset.min(limit) {
            if let Some((_, previous)) = parts.last_mut() {
                previous.end = position;
            }
            parts.push((header.base_offset, position..batches.len()));
        }
        position += bytes.len();
        next = header.next_offset();
    }
    parts.into_iter().map(|(base, range)| (base, batches.slice(range))).collect()
}
