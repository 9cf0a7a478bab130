//! Simulated consumers. Fetching mirrors the broker's `replica/{fetch/read,remote}.rs`, and aborted records are
//! filtered out as in Kafka's clients.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use storage::log::ReadError;
use storage::{AbortedTransaction, PartitionError};
use tiered::RemoteError;
use wire::batch::{Batches, Marker};
use wire::ids::Offset;

use super::Cluster;
use super::fetch::into_bytes;
use super::node::Replica;
use super::produce::content_of;
use crate::model::failure::{Checked, fail, require};
use crate::model::machine::ready;
use crate::model::oracle::Consumed;

/// A fetch response.
pub(super) struct Fetched {
    pub(super) batches: Bytes,
    aborted: Vec<AbortedTransaction>,
}

pub(super) enum FetchError {
    Local(PartitionError),
    Remote(RemoteError),
}

impl Cluster<'_> {
    /// Reads the local or remote batches at the start of `offsets`.
    pub(super) fn read(
        &mut self,
        node: usize,
        offsets: Range<Offset>,
        max_bytes: usize,
        with_aborted: bool,
    ) -> Result<Fetched, FetchError> {
        let Replica { log, remote, .. } = self.replica(node).unwrap();
        let Range { start: mut from, end: upto } = offsets;
        if (log.start_offset()..log.local_start_offset()).contains(&from) {
            let records = self.run_remote(node, remote.read(from, max_bytes)).map_err(FetchError::Remote)?;
            if !records.batches.is_empty() {
                return Ok(Fetched { batches: records.batches, aborted: records.aborted });
            }
            from = records.next_offset;
        }

        let found = match with_aborted {
            true => ready(log.find_decided(from, max_bytes, upto, true)),
            false => ready(log.find(from, max_bytes, upto, true)).map(|records| (records, Vec::new())),
        };
        let (records, aborted) = found.map_err(FetchError::Local)?;
        Ok(Fetched { batches: into_bytes(&records), aborted })
    }

    /// Reads a replica's whole log and checks it. Returns whether it had any records.
    pub(super) fn consume(&mut self, node: usize, max_bytes: usize) -> Checked<bool> {
        let Some(Replica { log, .. }) = self.replica(node) else { return Ok(false) };
        let mut consumed = Consumed {
            offsets: log.start_offset().0..log.high_watermark().0,
            last_stable_offset: log.last_stable_offset().0,
            ..Consumed::default()
        };

        let mut from = consumed.offsets.start;
        while from < consumed.offsets.end {
            let is_stable = from < consumed.last_stable_offset;
            let upto = if is_stable { consumed.last_stable_offset } else { consumed.offsets.end };
            let next = match self.read(node, Offset(from)..Offset(upto), max_bytes, is_stable) {
                Ok(fetched) => take(fetched, from, is_stable, &mut consumed)?.unwrap_or(upto),
                Err(error) => {
                    let next = self.skip_unreadable(node, from, error)?;
                    consumed.unreadable.extend(from..next.min(consumed.offsets.end));
                    next
                }
            };
            require!(next > from, NoProgress, "node {node}: a consumer stays at offset {from}");
            from = next;
        }

        consumed.has_damage = log.has_holes();
        self.oracle.check(&consumed).map_err(|mut failure| {
            failure.detail = format!("node {node}: {}", failure.detail);
            failure
        })?;
        Ok(!consumed.records.is_empty())
    }

    /// The offset at which to resume after a fetch error caused by an injected fault.
    fn skip_unreadable(&self, node: usize, from: i64, error: FetchError) -> Checked<i64> {
        let log = self.replica(node).unwrap().log;
        let error = match error {
            // Skip the corrupt range. `check_replica` verifies after each operation that all reported corruption
            // comes from a fault that the test injected.
            FetchError::Local(PartitionError::Read(ReadError::Damaged(damage))) => {
                return Ok(damage.offsets.end.0);
            }
            FetchError::Local(error) => {
                return self.unless_impaired::<()>(node, Err(error)).map(|_| i64::MAX);
            }
            FetchError::Remote(error) => error,
        };

        let store = self.machine.store();
        let local_start = log.local_start_offset().0;
        if !store.is_mounted() || matches!(error, RemoteError::Local(_)) && self.is_impaired(node) {
            return Ok(local_start);
        }
        // A failed read of records that retention or an operator may have deleted is legitimate, so skip them.
        // Another replica can delete their remote segments before this replica advances its log start offset.
        if from < self.oracle.allowed.deletable {
            return Ok(self.oracle.allowed.deletable.min(local_start));
        }
        if self.nodes[node].harmed.contains(&from) {
            return Ok(from + 1);
        }
        // A read skips ranges that compaction has emptied, so the error may come from a damaged segment after `from`.
        // If compaction may have removed every record up to the next damaged offset, attribute the error to that
        // offset.
        let damaged = (from..local_start).find(|offset| store.has_damage_at(*offset));
        let from = damaged.filter(|damaged| self.oracle.may_lack(from..*damaged)).unwrap_or(from);
        require!(store.has_damage_at(from), RemoteUnreadable, "node {node}, offset {from}: {error}");
        require!(error.is_loss(), WrongStoreHealth, "node {node} takes damage for an outage: {error}");
        Ok((from..local_start).find(|offset| !store.has_damage_at(*offset)).unwrap_or(local_start))
    }
}

/// Adds the fetched records at or after `from` to `consumed`. Returns the offset after the last batch.
fn take(fetched: Fetched, from: i64, is_stable: bool, consumed: &mut Consumed) -> Checked<Option<i64>> {
    let Fetched { batches, mut aborted } = fetched;
    let mut aborting = BTreeSet::new();
    let mut next = None;
    for batch in Batches::new(batches) {
        let checked = batch.and_then(|batch| batch.verify_crc().map(|()| batch));
        let Ok(batch) = checked else { fail!(RecordChanged, "a fetch at {from} returns a corrupt batch") };
        let header = batch.header;
        require!(next <= Some(header.base_offset.0), RecordChanged, "a fetch at {from} goes backwards");
        next = Some(header.next_offset().0);

        let begun = aborted.extract_if(.., |transaction| transaction.first_offset <= header.last_offset());
        aborting.extend(begun.map(|transaction| transaction.producer_id));
        let records = batch.records(1 << 20).unwrap();
        if header.attributes.is_control() {
            if records.first().and_then(Marker::from_record).is_some_and(|marker| !marker.committed) {
                aborting.remove(&header.producer_id);
            }
            continue;
        }

        let is_aborted = header.attributes.is_transactional() && aborting.contains(&header.producer_id);
        for record in records.iter().filter(|record| record.offset.0 >= from) {
            consumed.records.insert(record.offset.0, content_of(record));
            if is_stable && !is_aborted {
                consumed.committed.insert(record.offset.0);
            }
        }
    }
    Ok(next)
}
