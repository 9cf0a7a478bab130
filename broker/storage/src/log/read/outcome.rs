//! Infers whether a transaction committed or aborted when its marker may have been lost in a hole (a damaged range).
//! Finding no abort for the transaction does not prove that it committed, unless the list of aborted transactions is
//! known to be complete.

use std::collections::HashMap;
use std::ops::Range;

use wire::batch::{Batch, BatchHeader, HEADER_BYTES, Marker, NO_SEQUENCE};
use wire::ids::{Offset, ProducerId};

use super::segment_view::SegmentView;
use super::view::Shared;
use crate::FileError;
use crate::log::io::DiskFile;
use crate::log::segment::batches::{Entry, Hole};
use crate::log::segment::records::marker;
use crate::log::segment::transaction_index::Aborts;
use crate::log::state::producers::{Producer, Producers};

/// An upper bound on the size of a transaction marker batch, even one with a delete horizon.
const MARKER_BYTES_MAX: usize = 128;

/// What happened to a transaction that was open at the start of an unreadable offset range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The transaction's marker is not in the unreadable range.
    Continues,
    /// The transaction committed, in the unreadable range or after it.
    Committed,
    /// The transaction was aborted by a marker at this offset.
    Aborted(Offset),
    /// The producer's first marker after the unreadable range is an abort, so consumers skip the records in any
    /// case.
    AbortedLater,
    Unknown,
}

/// A transaction that is open at the start of a damaged range, so its marker may have been lost.
#[derive(Clone, Debug)]
pub(crate) struct Interrupted {
    pub(crate) id: ProducerId,
    pub(crate) producer: Producer,
    pub(crate) first_offset: Offset,
    pub(crate) outcome: Outcome,
}

/// A producer's first data batch and first marker after a damaged range.
#[derive(Debug, Default)]
struct NextBatches {
    records: Option<BatchHeader>,
    marker: Option<BatchHeader>,
}

/// What can still be recognized in the bytes of a damaged range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remains {
    /// One batch of records.
    Records,
    /// One marker, which fails its CRC.
    Marker(ProducerId, Marker),
    Unreadable,
}

/// The transactions that are open where the damaged range `unread` begins, ordered by first offset.
pub(crate) fn interrupted(
    shared: &Shared,
    view: &SegmentView,
    unread: &Range<Offset>,
    producers: &Producers,
    aborts: &Aborts,
) -> Result<Vec<Interrupted>, FileError> {
    let mut open = Vec::new();
    for (id, producer) in producers.iter() {
        if let Some(first_offset) = producer.transaction_start {
            open.push(Interrupted {
                id,
                producer: producer.clone(),
                first_offset,
                outcome: Outcome::Unknown,
            });
        }
    }
    if open.is_empty() {
        return Ok(open);
    }
    open.sort_by_key(|transaction| transaction.first_offset);

    let (remains, next_batches) = view.segment.log.with(|file| examine(view, file, unread.start, &open))?;
    let has_no_marker = remains == Remains::Records
        || open.iter().any(|it| next_batches.get(&it.id).is_some_and(|next| fills_gap(&it.producer, next)));
    let later = Later::read(shared, view, unread)?;

    for transaction in &mut open {
        let id = transaction.id;
        let epoch = transaction.producer.epoch;
        let abort = aborts.entries.iter().find(|abort| {
            abort.producer_id == id && abort.first_offset < unread.start && abort.last_offset >= unread.start
        });
        transaction.outcome = match (abort, remains) {
            _ if has_no_marker => Outcome::Continues,
            (Some(abort), _) if abort.last_offset < unread.end => Outcome::Aborted(abort.last_offset),
            _ if later.is_open(transaction, unread.start) => Outcome::Continues,
            (_, Remains::Marker(owner, _)) if owner != id && producers.get(owner).is_some() => {
                Outcome::Continues
            }
            (_, Remains::Marker(owner, marker)) if owner == id && marker.committed => Outcome::Committed,
            _ if next_batches.get(&id).is_some_and(|next| ends_epoch(epoch.0, next)) => Outcome::Continues,
            (Some(_), _) => Outcome::AbortedLater,
            (None, _) if aborts.is_complete && later.snapshot.is_some() => Outcome::Committed,
            (None, _) => Outcome::Unknown,
        };
    }
    Ok(open)
}

/// Whether the producer's sequence numbers show that its own records filled every offset up to its next readable
/// batch, leaving no offset for a marker.
fn fills_gap(producer: &Producer, next: &NextBatches) -> bool {
    let Some((last_offset, records)) = producer.last_offset().zip(next.records) else { return false };
    let sequences = i64::from(records.base_sequence) - i64::from(producer.last_sequence());
    records.producer_epoch == producer.epoch && sequences == records.base_offset.0 - last_offset.0
}

/// Whether the next marker ends the transaction of producer epoch `epoch`. With KIP-890, each transaction has its
/// own epoch, and its marker has that epoch plus one.
fn ends_epoch(epoch: i16, next: &NextBatches) -> bool {
    next.records.is_none_or(|records| records.producer_epoch.0 == epoch)
        && next.marker.is_some_and(|marker| epoch.checked_add(1) == Some(marker.producer_epoch.0))
}

/// What is known about the producers at offsets after a damaged range. This state was computed while the records were
/// still readable, so it reflects any transaction markers among them.
#[derive(Debug, Default)]
struct Later {
    /// The state at the end of the segment.
    snapshot: Option<Producers>,
    /// The first offsets of the transactions that are open at the end of the log.
    open: Vec<Offset>,
}

impl Later {
    fn read(shared: &Shared, view: &SegmentView, unread: &Range<Offset>) -> Result<Self, FileError> {
        let open = {
            let log = shared.read();
            if log.damage.taints(&(unread.start..log.end_offset)) {
                return Ok(Self::default());
            }
            log.transactions.open().collect()
        };
        Ok(Self { snapshot: Producers::load(view.segment.log.folder(), view.bounds.offsets.end)?, open })
    }

    fn is_open(&self, transaction: &Interrupted, before: Offset) -> bool {
        let producer = self.snapshot.as_ref().and_then(|snapshot| snapshot.get(transaction.id));
        producer.and_then(|producer| producer.transaction_start).is_some_and(|first| first < before)
            || self.open.contains(&transaction.first_offset)
    }
}

/// Classifies the bytes of the damaged range that holds `offset`, and finds the next data batch and marker of each
/// producer in `open`. The search stops at the next damaged range or at the end of the segment.
fn examine(
    view: &SegmentView,
    file: &DiskFile,
    offset: Offset,
    open: &[Interrupted],
) -> Result<(Remains, HashMap<ProducerId, NextBatches>), FileError> {
    let mut remains = None;
    let mut next_batches: HashMap<_, _> = open.iter().map(|it| (it.id, NextBatches::default())).collect();
    for entry in view.segment.batches_from(file, &view.bounds, offset)? {
        match (entry?, remains) {
            (Entry::Hole(hole), None) if hole.offsets.end > offset => {
                remains = Some(read_remains(file, &hole)?)
            }
            (_, None) => {}
            (Entry::Hole(_), Some(_)) => break,
            (Entry::Batch(_, Batch { header, .. }), Some(_)) => {
                let Some(sequel) = next_batches.get_mut(&header.producer_id).filter(|it| it.marker.is_none())
                else {
                    continue;
                };
                if !header.attributes.is_control() {
                    sequel.records.get_or_insert(header);
                    continue;
                }
                sequel.marker = Some(header);
                if next_batches.values().all(|sequel| sequel.marker.is_some()) {
                    break;
                }
            }
        }
    }
    Ok((remains.unwrap_or(Remains::Unreadable), next_batches))
}

/// Determines whether a damaged batch held data records or a transaction marker. Any single header field may be the
/// corrupt one, so two fields must agree on the answer.
fn read_remains(file: &DiskFile, hole: &Hole) -> Result<Remains, FileError> {
    let size_bytes = (hole.bytes.end - hole.bytes.start) as usize;
    let content = file.read_readable(hole.bytes.start, size_bytes.min(MARKER_BYTES_MAX.max(HEADER_BYTES)))?;
    let Ok(header) = BatchHeader::parse(&content) else { return Ok(Remains::Unreadable) };
    if header.size_bytes() != size_bytes {
        return Ok(Remains::Unreadable);
    }

    // If the damaged range reaches the end of the file and covers more offsets than this batch, the other offsets may
    // belong to missing segments. Those could have held any marker, so report the range's content as unknown.
    let first = Some(header.base_offset).filter(|it| hole.offsets.contains(it)).unwrap_or(hole.offsets.start);
    let count = header.record_count.min(header.last_offset_delta.saturating_add(1));
    if first.plus(count.max(1).into()) < hole.offsets.end && hole.bytes.end == file.size_bytes()? {
        return Ok(Remains::Unreadable);
    }

    let has_marker_fields = header.has_producer() && header.base_sequence == NO_SEQUENCE;
    if size_bytes > MARKER_BYTES_MAX || !header.attributes.is_control() && !has_marker_fields {
        return Ok(Remains::Records);
    }
    let batch = Batch::split_from(&mut content.into()).ok().filter(|_| has_marker_fields);
    let found = batch.and_then(|batch| marker(&batch).ok().flatten());
    Ok(found.map_or(Remains::Unreadable, |marker| Remains::Marker(header.producer_id, marker)))
}
