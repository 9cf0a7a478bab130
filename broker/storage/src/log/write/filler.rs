//! The batches that stand in for records which a repair leaves out.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use wire::batch::{BatchBuilder, BatchHeader, Batches, Marker};
use wire::ids::Offset;

use crate::log::read::outcome::{Interrupted, Outcome};
pub(crate) use crate::log::segment::records::is_dropped;

/// Builds an empty placeholder batch that spans `offsets` offsets. Pass a real timestamp if it replaces compacted
/// records, and `NO_TIMESTAMP` if it replaces damaged records that were dropped.
pub(crate) fn empty(offsets: i32, timestamp_ms: i64) -> Bytes {
    BatchBuilder::like(&header(offsets, timestamp_ms)).build()
}

/// Builds an empty, non-transactional placeholder for the batch `old`, whose records compaction would have removed.
pub(crate) fn compacted(old: &BatchHeader) -> Bytes {
    let new = header(old.last_offset_delta.saturating_add(1), old.max_timestamp_ms.max(0));
    BatchBuilder::like(&BatchHeader { base_offset: old.base_offset, leader_epoch: old.leader_epoch, ..new })
        .build()
}

/// The remainder of the record-less batch `empty`, starting at `offset`.
pub(crate) fn rest_of(empty: &BatchHeader, offset: Offset) -> Bytes {
    let new = header((empty.next_offset().0 - offset.0) as i32, empty.max_timestamp_ms);
    BatchBuilder::like(&BatchHeader { base_offset: offset, leader_epoch: empty.leader_epoch, ..new }).build()
}

/// Returns the leading `batches`, stopping before the first empty placeholder that stands for damaged records that
/// were dropped. With `takes_first`, the first batch is included even if it is such a placeholder.
pub(crate) fn without_dropped(mut batches: Bytes, takes_first: bool) -> Bytes {
    let headers = Batches::new(batches.clone()).map_while(Result::ok).map(|batch| batch.header);
    let kept =
        headers.enumerate().take_while(|(index, header)| !is_dropped(header) || takes_first && *index == 0);
    batches.split_to(kept.map(|(_, header)| header.size_bytes()).sum())
}

/// Whether compaction has removed records from the batch.
pub(crate) fn is_compacted(header: &BatchHeader) -> bool {
    header.record_count <= header.last_offset_delta && !is_dropped(header)
}

const fn header(offsets: i32, timestamp_ms: i64) -> BatchHeader {
    BatchHeader { last_offset_delta: offsets - 1, max_timestamp_ms: timestamp_ms, ..BatchHeader::EMPTY }
}

impl Interrupted {
    pub(crate) fn marker(&self, committed: bool) -> Bytes {
        let Self { id, producer, .. } = self;
        let marker = Marker { committed, coordinator_epoch: producer.coordinator_epoch.max(0) };
        BatchBuilder::marker(*id, producer.epoch, marker, producer.last_timestamp_ms)
    }
}

/// Replacement markers for the transactions whose original markers may have been in a damaged range that is being
/// dropped. Without a marker, a transaction's surviving records would take the outcome of the producer's next
/// transaction.
#[derive(Debug, Default)]
pub(crate) struct Markers {
    /// Each transaction and whether it commits, by the offset of its marker.
    pub(crate) by_offset: BTreeMap<Offset, (Interrupted, bool)>,
    /// The transactions of unknown outcome that got no marker, because the dropped range has too few offsets.
    pub(crate) without_room: Vec<Interrupted>,
}

impl Markers {
    /// Plans the markers to write into the `dropped` range, aborting transactions of unknown outcome. New markers
    /// take the last offsets, so that a follower whose log ends within the range fetches them too. `open` has the
    /// first offsets of the transactions that no later marker ends.
    pub(crate) fn plan(mut transactions: Vec<Interrupted>, open: &[Offset], dropped: &Range<Offset>) -> Self {
        // The range may have too few offsets for all markers, so sort by priority. A transaction goes last if
        // omitting its marker cannot expose aborted records to consumers.
        transactions.sort_by_key(|it| match it.outcome {
            Outcome::Unknown if open.contains(&it.first_offset) => 2,
            Outcome::Unknown => 1,
            Outcome::Committed => 3,
            _ => 0,
        });
        let mut free = (dropped.start.0..dropped.end.0).rev().map(Offset);
        let mut markers = Self::default();
        for transaction in transactions {
            let offset = match transaction.outcome {
                Outcome::Continues | Outcome::AbortedLater => continue,
                Outcome::Aborted(offset) => Some(offset),
                Outcome::Committed | Outcome::Unknown => free.find(|it| !markers.by_offset.contains_key(it)),
            };
            let commits = transaction.outcome == Outcome::Committed;
            match offset {
                Some(offset) => drop(markers.by_offset.insert(offset, (transaction, commits))),
                None => markers.without_room.extend((!commits).then_some(transaction)),
            }
        }
        markers
    }
}
