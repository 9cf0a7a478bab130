//! Filters the batches fetched for a repair (the patch), removing records that this log had already compacted
//! away.
//!
//! If the source replica is behind in compaction, it may still have records whose tombstones or abort markers this
//! log has already dropped. Copying those records would resurrect them permanently. The fetched batches are therefore
//! compacted against the later records of both replicas, up to the offset to which this log is compacted.

use std::cell::Cell;
use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use wire::batch::Batch;
use wire::ids::{Offset, ProducerId};

use super::{Patch, Traces, retain};
use crate::FileError;
use crate::log::compaction::Keys;
use crate::log::segment::records::{for_each_decodable, marker};
use crate::log::write::filler;

/// Tracks which of the records fetched for a repair are superseded by later records with the same key.
#[derive(Debug)]
pub(crate) struct Superseded {
    /// The keys of the records fetched for the repair, each with the latest offset at which a source has it.
    keys: Keys,
    /// The first offset after the damaged range at which this log has each of those keys. Unlike the latest one, it
    /// can be collected before `cleaned_end` is known.
    own_keys: Keys,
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

    /// Processes the next batch of a source.
    pub(crate) fn add(&mut self, batch: &Batch) {
        self.read(batch, |found, key, offset| found.keys.raise(key, offset));
    }

    /// Processes this log's next batch, or passes a damaged range if there is none.
    fn add_own(&mut self, batch: Option<&Batch>) {
        let Some(batch) = batch else { return self.interrupt() };
        if self.producers.contains(&batch.header.producer_id) && matches!(marker(batch), Ok(Some(_))) {
            self.own_markers.insert(batch.header.base_offset);
        }
        self.read(batch, |found, key, offset| found.own_keys.lower(key, offset));
    }

    fn supersedes(&self, key: &[u8], offset: Offset) -> bool {
        self.keys.supersedes(key, offset) || self.own_keys.precedes(key, self.cleaned_end)
    }

    /// Calls `note` for each record that has one of the patch's keys, once it is known to be committed.
    fn read(&mut self, batch: &Batch, note: fn(&mut Self, &[u8], Offset)) {
        let header = &batch.header;
        if filler::is_dropped(header) {
            return self.interrupt();
        }
        if let Ok(Some(marker)) = marker(batch) {
            let keys = self.uncommitted.remove(&header.producer_id).filter(|_| marker.committed);
            keys.into_iter().flatten().for_each(|(key, offset)| note(self, &key, offset));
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
                note(self, key, record.offset);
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
    /// be committed. `known` has the traces that the repair's earlier patches found, and gets those of this one.
    pub(crate) fn find_superseded(
        &mut self,
        committed: Offset,
        known: &mut Option<Traces>,
    ) -> Result<Option<Superseded>, FileError> {
        if !self.old.may_be_compacted && self.shared.read().first_dirty <= self.hole.offsets.start {
            return Ok(None);
        }
        let mut found = self.collect_keys()?;
        let traces = match known.take().and_then(|traces| traces.reused_for(self)) {
            Some(traces) => self.scan_compacted(&mut found, traces, committed)?,
            None => self.scan_all(&mut found, committed)?,
        };
        *known = Some(traces);
        found.interrupt();
        Ok((found.cleaned_end > self.hole.offsets.start).then_some(found))
    }

    /// Reads the batches after the damaged range once, for their keys, their traces of compaction and the replay.
    fn scan_all(&mut self, found: &mut Superseded, committed: Offset) -> Result<Traces, FileError> {
        let mut replay = self.take_replay()?;
        let mut traces = Traces::after(self);
        let mut add = |batch: Option<&Batch>| {
            traces.add(self, batch);
            found.add_own(batch);
        };
        let mut from = self.hole.offsets.end;
        if let Some(replay) = replay.as_mut().filter(|replay| replay.end_offset() == from) {
            replay.advance(&mut add)?;
            from = replay.end_offset();
        }
        self.visit_from(from, |batch| {
            add(batch);
            ControlFlow::Continue(())
        })?;
        found.cleaned_end = self.cleaned_end(&traces, committed);
        self.replay = replay;
        Ok(traces)
    }

    /// Reads the batches that were appended since `traces` were found, and the compacted ones for their keys.
    fn scan_compacted(
        &self,
        found: &mut Superseded,
        mut traces: Traces,
        committed: Offset,
    ) -> Result<Traces, FileError> {
        self.visit_from(traces.offsets.end, |batch| {
            traces.add(self, batch);
            ControlFlow::Continue(())
        })?;
        found.cleaned_end = self.cleaned_end(&traces, committed);
        self.visit_from(self.hole.offsets.end, |batch| {
            if batch.is_some_and(|batch| !found.wants(batch.header.base_offset)) {
                return ControlFlow::Break(());
            }
            found.add_own(batch);
            ControlFlow::Continue(())
        })?;
        Ok(traces)
    }

    /// Starts a search for the keys and the producers of the patch, in a log that may be compacted to its end.
    fn collect_keys(&self) -> Result<Superseded, FileError> {
        let mut found = Superseded {
            keys: Keys::new(usize::MAX),
            own_keys: Keys::new(usize::MAX),
            cleaned_end: Offset(i64::MAX),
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
        Ok(found)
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
        let replay = self.replay.take();
        let removes_transaction = Cell::new(false);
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
                    removes_transaction.set(true);
                    return Some(filler::compacted(header));
                }
                Some((_, false)) => return retain(batch, |_| false),
                _ => {}
            }
            retain(batch, |record| record.key.is_none_or(|key| !found.supersedes(key, record.offset)))
        })?;
        // The producer state depends only on the batches' headers and markers.
        if !removes_transaction.get() {
            self.replay = replay;
        }
        Ok(())
    }

    /// Whether this log has compacted away the marker at `offset`, and therefore all records of its transaction
    /// too.
    fn lacks_marker(&self, offset: Offset, found: &Superseded) -> bool {
        let is_readable = self.shared.read().damage.find(&(offset..offset.plus(1))).is_none();
        is_readable && offset < found.cleaned_end && !found.own_markers.contains(&offset)
    }

    /// The offset up to which this log is compacted. This includes compaction that another replica did before this
    /// log replicated its batches.
    fn cleaned_end(&self, traces: &Traces, committed: Offset) -> Offset {
        let view = self.shared.read();
        let committed = committed.max(view.high_watermark).min(view.end_offset);
        let gaps_until = if self.config.compact { view.gaps_until } else { Offset(0) };
        traces.compacted_end.max(gaps_until).min(committed).max(view.first_dirty)
    }

    /// Calls `visitor` with each of this log's batches from `from` on, and with `None` for each damaged range, until
    /// it breaks.
    fn visit_from(
        &self,
        from: Offset,
        mut visitor: impl FnMut(Option<&Batch>) -> ControlFlow<()>,
    ) -> Result<(), FileError> {
        for view in self.shared.views_from(from) {
            let stopped = view.visit(&self.shared, from, |verified| {
                Ok::<_, FileError>(visitor(verified.as_ref().ok().map(|(_, batch)| batch)))
            })?;
            if stopped.is_some() {
                break;
            }
        }
        Ok(())
    }
}
