//! Filters the batches fetched for a repair (the patch), removing records that this log had already compacted
//! away.
//!
//! If the source replica is behind in compaction, it may still have records whose tombstones or abort markers this
//! log has already dropped. Copying those records would resurrect them permanently. The fetched batches are therefore
//! compacted against the later records of both replicas, up to the offset to which this log is compacted.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use wire::batch::Batch;
use wire::ids::{Offset, ProducerId};

use super::{Patch, retain};
use crate::FileError;
use crate::log::compaction::Keys;
use crate::log::segment::records::{for_each_decodable, marker};
use crate::log::write::filler;

/// Tracks which of the records fetched for a repair are superseded by later records with the same key.
#[derive(Debug)]
pub(crate) struct Superseded {
    /// The keys of the records fetched for the repair, each with the latest offset at which it was seen.
    keys: Keys,
    /// The offset up to which this log is compacted. A record supersedes earlier ones only if it is committed and
    /// lies before this offset.
    cleaned_end: Offset,
    /// The keys and offsets written by each producer's open transaction. They supersede earlier records only once the
    /// commit marker is read.
    uncommitted: HashMap<ProducerId, Vec<(Bytes, Offset)>>,
    /// The base offsets of the patch's transactional batches whose marker was not read yet.
    undecided: HashMap<ProducerId, Vec<Offset>>,
    /// Maps each transactional batch whose marker has been read to the marker's offset and whether it is a commit.
    decided: HashMap<Offset, (Offset, bool)>,
    /// The offsets of this log's transaction markers after the damaged range, for the producers in the fetched
    /// batches.
    own_markers: HashSet<Offset>,
    producers: HashSet<ProducerId>,
}

impl Superseded {
    /// Whether the batches from `offset` on can still change the result.
    pub(crate) fn wants(&self, offset: Offset) -> bool {
        offset < self.cleaned_end || !self.uncommitted.is_empty() || !self.undecided.is_empty()
    }

    /// Processes the next batch of a replica.
    pub(crate) fn add(&mut self, batch: &Batch) {
        let header = &batch.header;
        if filler::is_dropped(header) {
            return self.interrupt();
        }
        if let Ok(Some(marker)) = marker(batch) {
            let keys = self.uncommitted.remove(&header.producer_id).filter(|_| marker.committed);
            keys.into_iter().flatten().for_each(|(key, offset)| self.keys.raise(&key, offset));
            for base_offset in self.undecided.remove(&header.producer_id).into_iter().flatten() {
                self.decided.insert(base_offset, (header.base_offset, marker.committed));
            }
        }
        if header.attributes.is_control() || header.next_offset() > self.cleaned_end {
            return;
        }

        for_each_decodable(batch, |record| {
            let Some(key) = record.key.filter(|key| self.keys.contains(key)) else { return };
            if header.attributes.is_transactional() {
                let key = Bytes::copy_from_slice(key);
                self.uncommitted.entry(header.producer_id).or_default().push((key, record.offset));
            } else {
                self.keys.raise(key, record.offset);
            }
        });
    }

    /// Forgets all open transactions on reaching an unreadable range, because their markers may be in it.
    pub(crate) fn interrupt(&mut self) {
        self.uncommitted.clear();
        self.undecided.clear();
    }
}

impl Patch {
    /// Scans this log for records that supersede the records fetched for the repair. Returns `None` if local
    /// compaction has not reached the damaged range. `committed` is an offset up to which the partition is known to
    /// be committed.
    pub(crate) fn find_superseded(&self, committed: Offset) -> Result<Option<Superseded>, FileError> {
        let cleaned_end = self.cleaned_end(committed)?;
        if cleaned_end <= self.hole.offsets.start {
            return Ok(None);
        }
        let mut found = Superseded {
            keys: Keys::new(usize::MAX),
            cleaned_end,
            uncommitted: HashMap::new(),
            undecided: HashMap::new(),
            decided: HashMap::new(),
            own_markers: HashSet::new(),
            producers: HashSet::new(),
        };
        self.for_each_batch(|batch| {
            for_each_decodable(batch, |record| {
                record.key.iter().for_each(|key| found.keys.insert(key, Offset(-1)))
            });
            found.producers.insert(batch.header.producer_id);
            Ok(())
        })?;

        self.visit_rest(|batch| {
            let Some(batch) = batch else { return found.interrupt() };
            if found.producers.contains(&batch.header.producer_id) && matches!(marker(batch), Ok(Some(_))) {
                found.own_markers.insert(batch.header.base_offset);
            }
            found.add(batch);
        })?;
        found.interrupt();
        Ok(Some(found))
    }

    /// Feeds the patch's batches to `found`. The caller must then feed the source replica's later batches.
    pub(crate) fn replay_into(&self, found: &mut Superseded) -> Result<(), FileError> {
        found.interrupt();
        self.for_each_batch(|batch| {
            let header = &batch.header;
            if header.attributes.is_transactional() && !header.attributes.is_control() {
                found.undecided.entry(header.producer_id).or_default().push(header.base_offset);
            }
            found.add(batch);
            Ok(())
        })
    }

    /// Rewrites the fetched batches without the records that `found` lists as superseded.
    pub(crate) fn remove_superseded(&mut self, found: &Superseded) -> Result<(), FileError> {
        self.rewrite(|patch, batch| {
            let header = &batch.header;
            if header.attributes.is_control() || header.base_offset >= found.cleaned_end {
                return None;
            }
            match found.decided.get(&header.base_offset) {
                // This log has compacted away the transaction's marker. Replace the batch with a non-transactional
                // placeholder, because even an empty transactional batch would open a transaction that no marker
                // ends.
                Some((marker, _)) if patch.lacks_marker(*marker, found) => {
                    return Some(filler::compacted(header));
                }
                Some((_, false)) => return retain(batch, |_| false),
                _ => {}
            }
            retain(batch, |record| record.key.is_none_or(|key| !found.keys.supersedes(key, record.offset)))
        })
    }

    /// Whether this log has compacted away the marker at `offset`, and therefore all records of its transaction
    /// too.
    fn lacks_marker(&self, offset: Offset, found: &Superseded) -> bool {
        let is_readable = self.shared.read().damage.find(&(offset..offset.plus(1))).is_none();
        is_readable && offset < found.cleaned_end && !found.own_markers.contains(&offset)
    }

    /// The offset up to which this log is compacted. This includes compaction that another replica did before this
    /// log replicated its batches.
    fn cleaned_end(&self, committed: Offset) -> Result<Offset, FileError> {
        let (first_dirty, gaps_until, committed) = {
            let view = self.shared.read();
            (view.first_dirty, view.gaps_until, committed.max(view.high_watermark).min(view.end_offset))
        };
        if !self.old.may_be_compacted && first_dirty <= self.hole.offsets.start {
            return Ok(first_dirty);
        }

        let mut end = if self.config.compact { gaps_until } else { Offset(0) };
        let mut next_offset = None;
        self.visit_rest(|batch| {
            let Some(Batch { header, .. }) = batch else { return next_offset = None };
            let follows_gap = next_offset.is_some_and(|next| next < header.base_offset);
            // Unless the topic is compacted, ignore an offset gap at a segment boundary, because it can have causes
            // other than compaction.
            let begins_segment =
                || self.shared.read().segment_at(header.base_offset).0.base_offset == header.base_offset;
            if filler::is_compacted(header) || header.delete_horizon_ms().is_some() {
                end = end.max(header.next_offset());
            } else if follows_gap && (self.config.compact || !begins_segment()) {
                end = end.max(header.base_offset);
            }
            next_offset = Some(header.next_offset());
        })?;
        Ok(end.min(committed).max(first_dirty))
    }

    /// Calls `visitor` with each of this log's batches after the range under repair, and with `None` for each further
    /// damaged range.
    fn visit_rest(&self, mut visitor: impl FnMut(Option<&Batch>)) -> Result<(), FileError> {
        let from = self.hole.offsets.end;
        for view in self.shared.views_from(from) {
            view.visit(&self.shared, from, |verified| {
                visitor(verified.as_ref().ok().map(|(_, batch)| batch));
                Ok::<_, FileError>(ControlFlow::<()>::Continue(()))
            })?;
        }
        Ok(())
    }
}
