//! Before a damaged range is repaired from another replica, removes the earlier records that this other replica
//! has compacted away.
//!
//! If the other replica is further ahead in compaction, it may have dropped tombstones and transaction markers that
//! still apply to older records in this log. Those older records are removed before the repair, one segment at a time
//! from the start of the log, so that the log is consistent after each step.

use std::collections::HashSet;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use wire::batch::{Batch, BatchHeader};
use wire::ids::Offset;

use super::{Patch, retain};
use crate::FileError;
use crate::log::Log;
use crate::log::read::LogReader;
use crate::log::segment::batches::{BatchIter, Entry, Fault, Hole};
use crate::log::segment::records::INFLATED_BYTES_MAX;
use crate::log::write::filler;

/// Tracks which records in an offset range of one local segment have survived compaction on another replica.
#[derive(Clone, Debug)]
pub(crate) struct Remaining {
    pub(crate) offsets: Range<Offset>,
    /// The offset ranges to keep, sorted and disjoint.
    kept: Vec<Range<Offset>>,
    /// The base offsets of the other replica's transactional batches that compaction has emptied.
    emptied: HashSet<Offset>,
}

impl Remaining {
    pub(crate) fn among(offsets: Range<Offset>) -> Self {
        Self { offsets, kept: Vec::new(), emptied: HashSet::new() }
    }

    /// Processes the replica's next batch.
    pub(crate) fn add(&mut self, batch: &Batch) {
        let header = &batch.header;
        if header.record_count == 0 && header.attributes.is_transactional() {
            self.emptied.insert(header.base_offset);
        }
        // For a compacted batch, keep only the offsets of its surviving records. The first `for_each` checks that all
        // records decode before any is marked. If one is malformed, the batch's whole offset range is kept instead.
        if filler::is_compacted(header)
            && let Ok(records) = batch.scan_keys(INFLATED_BYTES_MAX)
            && records.for_each(|_| {}).is_ok()
            && records.for_each(|record| self.keep(record.offset..record.offset.plus(1))).is_ok()
        {
            return;
        }
        self.keep(header.base_offset..header.next_offset());
    }

    /// Marks `offsets` as to be kept, because the other replica still has those records or may have them. Ranges must
    /// be added in ascending order.
    pub(crate) fn keep(&mut self, offsets: Range<Offset>) {
        match self.kept.last_mut() {
            Some(last) if last.end >= offsets.start => last.end = last.end.max(offsets.end),
            _ => self.kept.push(offsets),
        }
    }

    fn has(&self, offset: Offset) -> bool {
        let next = self.kept.get(self.kept.partition_point(|kept| kept.end <= offset));
        !self.offsets.contains(&offset) || next.is_some_and(|kept| kept.start <= offset)
    }

    /// Returns the batch without the records that the other replica has compacted away, or `None` if nothing changes.
    /// Transaction markers and non-transactional tombstones are always kept, because this log may still hold records
    /// that they apply to.
    fn apply(&self, batch: &Batch) -> Option<Bytes> {
        let header: &BatchHeader = &batch.header;
        let is_transactional = header.attributes.is_transactional();
        if header.attributes.is_control() {
            return None;
        }
        let is_gone = !(header.base_offset.0..header.next_offset().0).any(|offset| self.has(Offset(offset)));
        if is_gone && is_transactional && !self.emptied.contains(&header.base_offset) {
            // The other replica has compacted this batch away entirely, and may have removed its transaction's marker
            // too. Replace it with a non-transactional placeholder, because even an empty transactional batch would
            // open a transaction that might never end.
            return Some(filler::compacted(header));
        }
        retain(batch, |record| self.has(record.offset) || record.value_bytes.is_none() && !is_transactional)
    }
}

impl LogReader {
    /// Whether the local segment has records that the other replica has compacted away, according to `remaining`.
    pub(crate) fn has_more_than(&self, remaining: &Remaining) -> Result<bool, FileError> {
        let Some(view) = self.0.views_from(remaining.offsets.start).next() else { return Ok(false) };
        let found = view.visit(&self.0, view.segment.base_offset, |verified| {
            let changes = verified.is_ok_and(|(_, batch)| remaining.apply(&batch).is_some());
            Ok::<_, FileError>(if changes { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(found.is_some())
    }
}

impl Log {
    /// Starts to rewrite the closed segment that holds `offset`.
    pub(crate) fn begin_pruning(&mut self, offset: Offset) -> Result<Option<Patch>, FileError> {
        self.check_writable()?;
        // Persist the list of damaged ranges first. If the segment file has lost its last batches, the index entries
        // that point past its end may be the only evidence on disk, and the rewrite replaces those indexes.
        self.save_damage()?;
        let old = {
            let view = self.shared.read();
            if !(view.start_offset..view.active.base_offset).contains(&offset) {
                return Ok(None);
            }
            view.view_at(offset)
        };
        let whole = Hole {
            bytes: 0..old.bounds.size_bytes,
            offsets: old.bounds.offsets.clone(),
            fault: Fault::Missing,
        };
        let mut patch = self.new_patch(old, whole)?;
        patch.repairs = false;
        Ok(Some(patch))
    }
}

impl Patch {
    /// Whether the source replica has compacted the range under repair. Tombstones may then be missing, so earlier
    /// local records may have to be removed too.
    pub(crate) fn needs_pruning(&self) -> bool {
        // Attribute a gap in the source replica to compaction only if this log is or was compacted. Otherwise the
        // gap may be data loss.
        let was_compacted = self.config.compact || self.hole.offsets.start < self.shared.read().first_dirty;
        self.has_compacted_batch || self.has_gap && was_compacted
    }

    /// The offset range of each segment before the damaged range.
    pub(crate) fn earlier_segments(&self) -> Vec<Range<Offset>> {
        let start = self.shared.read().start_offset;
        let end = self.hole.offsets.start;
        let views = self.shared.views_from(start).map(|view| view.bounds.offsets);
        let clipped = views.map(|offsets| offsets.start.max(start)..offsets.end.min(end));
        clipped.take_while(|offsets| !offsets.is_empty()).collect()
    }

    /// Copies the segment, keeping only the records that the other replica still has according to `remaining`.
    /// Damaged ranges are copied unchanged.
    pub(crate) fn prune(&mut self, remaining: &Remaining) -> Result<(), FileError> {
        let old = self.old.clone();
        let records = old.segment.log.get()?;
        for entry in BatchIter::new(&records, &old.bounds) {
            match entry? {
                Entry::Batch(_, batch) => self.write_instead(&batch, remaining.apply(&batch))?,
                Entry::Hole(hole) => {
                    self.copy(hole.bytes.clone(), self.position)?;
                    self.position += hole.bytes.end - hole.bytes.start;
                }
            }
        }
        self.next_offset = self.hole.offsets.end;
        Ok(())
    }
}
