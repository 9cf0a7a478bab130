//! Ends the transactions of a stale or restored log whose markers are neither in the log nor in the store.

use std::collections::BTreeMap;
use std::ops::Range;

use storage::{AbortedTransaction, History, Origin, Producer, now_ms};
use wire::batch::{BatchBuilder, BatchHeader, Batches, Marker};
use wire::ids::{LeaderEpoch, Offset, ProducerId};

use super::RemoteLog;
use crate::RemoteError;
use crate::catalog::{Catalog, Span};

/// The log's transactions whose outcomes the store knows.
pub(super) struct Transactions {
    /// For each one whose marker has not been appended, whether it was committed.
    open: BTreeMap<ProducerId, bool>,
    /// The log's end when none was open, or before the first append.
    pub(super) closed_end: Offset,
}

impl Transactions {
    pub(super) fn add(&mut self, header: &BatchHeader, aborted: &[AbortedTransaction]) {
        if header.attributes.is_control() {
            self.open.remove(&header.producer_id);
        } else if header.attributes.is_transactional() {
            self.open
                .insert(header.producer_id, is_committed(header.producer_id, header.base_offset, aborted));
        }
        if self.open.is_empty() {
            self.closed_end = header.next_offset();
        }
    }
}

/// Only decided transactions are uploaded, so one that is not aborted is committed.
fn is_committed(producer: ProducerId, offset: Offset, aborted: &[AbortedTransaction]) -> bool {
    !aborted
        .iter()
        .any(|it| it.producer_id == producer && (it.first_offset..=it.last_offset).contains(&offset))
}

/// Whether the log `own` ends among records that were deleted before the store's last upload, so that the store does not
/// know their epochs, and has no later epoch than the first that the store knows.
pub(super) fn may_precede(own: &History, stored: &History) -> bool {
    let Some(&(first_epoch, known_from)) = stored.epochs.first() else { return false };
    own.end <= known_from && own.epoch_at(own.end.plus(-1)) <= first_epoch
}

impl RemoteLog {
    /// The log's open transactions that reach into the records that it shares with the store, which has `history`.
    pub(super) async fn open_transactions(
        &self,
        catalog: &mut Catalog,
        history: &History,
        deleted_end: Offset,
    ) -> Result<Transactions, RemoteError> {
        let own = self.log.history();
        let mut transactions = Transactions { open: BTreeMap::new(), closed_end: own.end };
        let shared_end = own.end.min(history.end);
        let shared_epoch = own.epoch_at(shared_end.plus(-1));
        if !history.ends_with(shared_end, shared_epoch) && !may_precede(&own, history) {
            return Ok(transactions);
        }

        let damage = self.log.damage();
        for (id, producer) in self.log.active_producers().await? {
            let Some((start, last)) = producer.transaction_start.zip(producer.last_offset()) else {
                continue;
            };
            // A marker may have been lost before the last batch, which then belongs to another transaction.
            let may_be_several = own.epoch_at(last) > shared_epoch
                || damage.iter().any(|it| it.offsets.start < last && start < it.offsets.end);
            if may_be_several || start >= shared_end {
                continue;
            }
            let end = shared_end.min(last.plus(1));
            let (deleted, stored) = (start..end.min(deleted_end), start.max(deleted_end)..end);
            let committed = match self.stored_outcome(catalog, history, id, stored).await {
                Ok(Some(committed)) => committed,
                // The partition had deleted all its records, or compacted them away.
                Ok(None) if last < shared_end => {
                    self.deleted_outcome(catalog, history, id, deleted).await?.unwrap_or(false)
                }
                Ok(None) => continue,
                Err(error) if error.is_loss() => continue,
                Err(error) => return Err(error),
            };
            transactions.open.insert(id, committed);
        }
        Ok(transactions)
    }

    /// Whether the first transactional record of `producer` that the store has among `offsets` is committed.
    async fn stored_outcome(
        &self,
        catalog: &Catalog,
        history: &History,
        producer: ProducerId,
        mut offsets: Range<Offset>,
    ) -> Result<Option<bool>, RemoteError> {
        while !offsets.is_empty() {
            let span =
                catalog.contiguous(offsets.start, history).next().ok_or(RemoteError::Gap(offsets.start))?;
            let span_end = span.offsets.end.min(offsets.end);
            let span = Span { offsets: offsets.start..span_end, ..span };
            if let Some(committed) = self.outcome_in(span, producer).await? {
                return Ok(Some(committed));
            }
            offsets.start = span_end;
        }
        Ok(None)
    }

    /// Like [`stored_outcome`](Self::stored_outcome), among whatever remains of the `deleted` records.
    async fn deleted_outcome(
        &self,
        catalog: &mut Catalog,
        history: &History,
        producer: ProducerId,
        deleted: Range<Offset>,
    ) -> Result<Option<bool>, RemoteError> {
        for span in self.undeleted_spans(catalog, history, deleted, LeaderEpoch::NONE).await? {
            match self.outcome_in(span, producer).await {
                Ok(None) => {}
                Err(error) if error.is_loss() => {}
                outcome => return outcome,
            }
        }
        Ok(None)
    }

    async fn outcome_in(&self, mut span: Span, producer: ProducerId) -> Result<Option<bool>, RemoteError> {
        while !span.offsets.is_empty() {
            let records = self.read_span(span.clone(), usize::MAX).await?;
            for header in Batches::new(records.batches).map_while(Result::ok).map(|batch| batch.header) {
                if header.producer_id == producer
                    && header.record_count > 0
                    && !header.attributes.is_control()
                {
                    return Ok(Some(is_committed(producer, header.base_offset, &records.aborted)));
                }
            }
            span.offsets.start = records.next_offset;
        }
        Ok(None)
    }

    /// Ends the open transactions, at offsets of the deleted records before `gap_end`. Their markers may be among those,
    /// and a producer's later commit must not apply to them. It aborts those whose outcome is unknown. Returns false,
    /// and ends none, if there are too few offsets.
    pub(super) async fn end_before(
        &self,
        gap_end: Offset,
        transactions: &mut Transactions,
    ) -> Result<bool, RemoteError> {
        let end = self.log.end_offset();
        if gap_end <= end {
            return Ok(true);
        }
        let open = self.open_producers().await?;
        if end.plus(open.len() as i64) > gap_end {
            return Ok(false);
        }
        let epoch = self.log.history().epoch_at(end.plus(-1));
        for (id, producer) in open {
            let committed = transactions.open.remove(&id).unwrap_or(false);
            self.append_marker(id, &producer, committed, epoch).await?;
        }
        transactions.closed_end = self.log.end_offset();
        Ok(true)
    }

    /// Writes the markers that were never uploaded. The coordinator has completed their transactions, or was restored
    /// and does not know them. While `epoch` is behind the log's, as after a restore, that is left to a later call.
    pub(super) async fn end_transactions(
        &self,
        transactions: &Transactions,
        epoch: LeaderEpoch,
    ) -> Result<(), RemoteError> {
        if self.log.latest_epoch() > Some(epoch) {
            return Ok(());
        }
        for (id, producer) in self.open_producers().await? {
            if let Some(&committed) = transactions.open.get(&id) {
                self.append_marker(id, &producer, committed, epoch).await?;
            }
        }
        Ok(())
    }

    /// The producers that have an open transaction.
    pub(super) async fn open_producers(&self) -> Result<Vec<(ProducerId, Producer)>, RemoteError> {
        let mut producers = self.log.active_producers().await?;
        producers.retain(|(_, producer)| producer.transaction_start.is_some());
        Ok(producers)
    }

    async fn append_marker(
        &self,
        id: ProducerId,
        producer: &Producer,
        committed: bool,
        epoch: LeaderEpoch,
    ) -> Result<(), RemoteError> {
        let marker = Marker { committed, coordinator_epoch: producer.coordinator_epoch.max(0) };
        let batch = BatchBuilder::marker(id, producer.epoch, marker, now_ms());
        self.log.append_leader(batch, epoch, Origin::Coordinator).await?;
        Ok(())
    }
}
