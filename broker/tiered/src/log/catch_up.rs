//! Brings a stale or restored log up to the end of the partition's remote records, without losing a local one.

use std::ops::Range;

use futures::future::join_all;
use storage::{History, ProducerSnapshot};
use wire::ids::{LeaderEpoch, Offset};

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
    /// continue. Otherwise it appends the later records to the log.
    ///
    /// # Errors
    /// When the store or an append fails. The log then has its own records, and any part of the later ones.
    pub async fn catch_up(&self) -> Result<Option<Restart>, RemoteError> {
        let own = self.log.history();
        let Some(Inventory { stored, mut catalog, deleted_end }) = self.tier.inventory(&self.paths).await?
        else {
            return Ok(None);
        };
        let history = stored.history;
        // Any other remote log may be a history that the partition has left.
        let agrees = own.epochs.is_empty() || history.ends_with(own.end, own.epoch_at(own.end.plus(-1)));
        if !agrees {
            return Ok(None);
        }
        let from = own.end.max(deleted_end);
        let later = self.intact_spans(&mut catalog, &history, from..history.end).await?;
        let end = later.last().map_or(from, |span| span.offsets.end);
        if end == own.end {
            return Ok(None);
        }

        let mut copied_end = own.local_start;
        if deleted_end <= own.local_start {
            let copies = self.intact_spans(&mut catalog, &history, own.local_start..own.end).await?;
            copied_end = copies.last().map_or(copied_end, |span| span.offsets.end);
        }
        if copied_end < own.end {
            for span in later {
                self.append(span, stored.last_epoch).await?;
            }
            return Ok(None);
        }

        self.tier.store.confirm_identity().await?;
        let mut epochs = history.epochs;
        epochs.retain(|(_, start)| *start < end);
        let history = History { start: own.start.max(deleted_end), local_start: end, end, epochs };
        // The producers' later batches are lost, so their sequences and open transactions do not apply.
        Ok(Some(Restart { history, producers: ProducerSnapshot::empty() }))
    }

    /// The spans that cover `offsets` and have all their objects, up to the first offset that has no such copy.
    async fn intact_spans(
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

    async fn append(&self, mut span: Span, last_epoch: LeaderEpoch) -> Result<(), RemoteError> {
        while !span.offsets.is_empty() {
            let records = self.read_span(span.clone(), READ_BYTES).await?;
            if !records.batches.is_empty() {
                self.log.append_follower(records.batches, last_epoch).await?;
                // Only committed records are uploaded.
                self.log.set_high_watermark(self.log.end_offset());
            }
            span.offsets.start = records.next_offset;
        }
        Ok(())
    }
}
