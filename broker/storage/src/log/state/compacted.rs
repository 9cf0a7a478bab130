//! Brings a producer snapshot up to date with the compactions since it was written.
//!
//! A snapshot lists the transactions that were open at its offset. Compaction later removes a transaction's batches,
//! and after them its marker. A replay from the snapshot would then never end the transaction. So a transaction counts
//! as open only while one of its batches may still be in the log.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use wire::ids::{Offset, ProducerId};

use super::damage::DamageList;
use super::producers::Producers;
use super::replay::State;
use crate::FileError;
use crate::log::segment::Segment;
use crate::log::segment::batches::{Bounds, Entry, Fault, overlap};
use crate::log::segment::records::is_dropped;

/// The batches that a snapshot is checked against.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Segments<'a> {
    pub(crate) dir: &'a Path,
    /// The log's segments from its first one on. Those after the snapshot may be left out.
    pub(crate) segments: &'a [Arc<Segment>],
    /// The end of the last of `segments`.
    pub(crate) end_offset: Offset,
    /// The offset up to which compaction may have removed batches.
    pub(crate) compacted_end: Offset,
}

impl Segments<'_> {
    /// Reads the snapshot at `offset`, without the transactions that compaction has removed. `None` if it is missing
    /// or damaged.
    pub(crate) fn load_state(&self, offset: Offset, damage: &DamageList) -> Result<Option<State>, FileError> {
        let Some(mut producers) = Producers::load(self.dir, offset)? else { return Ok(None) };
        for (id, producer) in producers.in_transactions().iter() {
            let Some((first, last)) = producer.transaction_start.zip(producer.last_offset()) else {
                continue;
            };
            let offsets = first..last.plus(1);
            if damage.find(&offsets).is_none() && self.is_removed(id, offsets, offset)? {
                producers.forget_transaction(id);
            }
        }
        Ok(Some(State::of(producers, offset)))
    }

    /// Whether compaction has removed the transaction that has `offsets` in the snapshot at `snapshot`.
    fn is_removed(
        &self,
        id: ProducerId,
        offsets: Range<Offset>,
        snapshot: Offset,
    ) -> Result<bool, FileError> {
        let first_offset = self.segments.first().map_or(snapshot, |segment| segment.base_offset);
        if offsets.end <= first_offset {
            // Retention has deleted the batches, so the transaction may still be open. But compaction does not pass an
            // open transaction.
            return Ok(self.compacted_end > snapshot);
        }
        // An open transaction has its last batch, so one lookup usually decides.
        let last = offsets.end.plus(-1)..offsets.end;
        Ok(!self.may_have_batch(id, &last)? && !self.may_have_batch(id, &offsets)?)
    }

    /// Whether `offsets` has a batch of the producer, or has lost records in any other way than by compaction.
    fn may_have_batch(&self, id: ProducerId, offsets: &Range<Offset>) -> Result<bool, FileError> {
        let ends = self.segments.iter().skip(1).map(|segment| segment.base_offset).chain([self.end_offset]);
        for (segment, end) in self.segments.iter().zip(ends) {
            let bounds = Bounds::new(segment.base_offset, Some(end), segment.size_bytes());
            if overlap(&bounds.offsets, offsets) && self.may_have_batch_in(segment, &bounds, id, offsets)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn may_have_batch_in(
        &self,
        segment: &Segment,
        bounds: &Bounds,
        id: ProducerId,
        offsets: &Range<Offset>,
    ) -> Result<bool, FileError> {
        segment.log.with(|file| {
            for entry in segment.batches_from(file, bounds, offsets.start.max(segment.base_offset))? {
                match entry? {
                    Entry::Batch(_, batch) if batch.header.base_offset >= offsets.end => break,
                    Entry::Batch(_, batch) if batch.header.next_offset() <= offsets.start => {}
                    Entry::Batch(_, batch) => {
                        if batch.header.producer_id == id || is_dropped(&batch.header) {
                            return Ok(true);
                        }
                    }
                    Entry::Hole(hole) => {
                        let is_gap = hole.fault == Fault::Missing && hole.offsets.end <= self.compacted_end;
                        if overlap(&hole.offsets, offsets) && (!is_gap || segment.is_indexed(&hole)?) {
                            return Ok(true);
                        }
                    }
                }
            }
            Ok(false)
        })
    }
}
