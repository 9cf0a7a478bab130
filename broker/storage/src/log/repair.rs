//! Replaces one hole of a log. The segment is rewritten beside the old one and renamed over it once it is
//! synced, so no intact batch is ever at risk.

use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use wire::batch::{Batch, BatchHeader, Batches};
use wire::ids::{LeaderEpoch, Offset};

use super::damage::overlap;
use super::epoch_rebuild::EpochRuns;
use super::indexer::Indexer;
use super::io::{self, DiskFile};
use super::names::Kind;
use super::roll::is_countable;
use super::segment::Segment;
use super::segment_view::SegmentView;
use super::view::Shared;
use super::walk::{Bounds, Entry, Hole, Walk};
use super::{Log, LogConfig, aborted, filler};
use crate::FileError;

const COPY_BYTES: usize = 1 << 20;

/// The replacement of one hole, while it is being written.
#[derive(Debug)]
pub(crate) struct Patch {
    shared: Arc<Shared>,
    config: LogConfig,
    old: SegmentView,
    hole: Hole,
    /// The new segment's: the old one's, or the hole's first offset where whole segments are missing.
    base_offset: Offset,
    file: DiskFile,
    position: u64,
    next_offset: Offset,
    runs: EpochRuns,
    /// The first offsets of the transactions that are open at the end of the log.
    open_transactions: Vec<Offset>,
    /// Set once the file is complete and synced.
    indexer: Option<Indexer>,
}

impl Log {
    /// Starts on the first hole in `offsets`. If none is left, the range no longer counts as damaged.
    pub(crate) fn begin_patch(
        &mut self,
        offsets: &Range<Offset>,
        now_ms: i64,
    ) -> Result<Option<Patch>, FileError> {
        self.check_writable()?;
        if self.shared.read().current_damage().find(offsets).is_none() {
            return Ok(None);
        }
        self.save_damage()?;
        if offsets.end > self.shared.read().active.base_offset {
            self.roll(now_ms)?;
        }
        let start_offset = self.shared.read().start_offset;
        let Some((old, hole)) = first_hole(&self.shared, &(offsets.start.max(start_offset)..offsets.end))?
        else {
            return self.clear_damage(offsets.clone()).map(|()| None);
        };
        let is_new_segment = hole.bytes.is_empty();
        let base_offset = if is_new_segment { hole.offsets.start } else { old.segment.base_offset };
        let suffix = format!(".{:08x}.tmp", rand::random::<u32>());
        Ok(Some(Patch {
            file: DiskFile::create(Kind::Log.path_with(&self.folder, base_offset, &suffix))?,
            shared: self.shared.clone(),
            config: self.config.clone(),
            position: if is_new_segment { 0 } else { hole.bytes.start },
            next_offset: hole.offsets.start,
            runs: EpochRuns::default(),
            open_transactions: self.producers.iter().filter_map(|(_, it)| it.transaction_start).collect(),
            indexer: None,
            base_offset,
            old,
            hole,
        }))
    }

    /// Puts a finished patch into the log. False if the log changed meanwhile, and nothing was done.
    pub(crate) fn install_patch(&mut self, patch: &mut Patch) -> Result<bool, FileError> {
        self.check_writable()?;
        let is_current = {
            let view = self.shared.read();
            patch.old.is_current(&view)
                && view.segment_at(patch.old.segment.base_offset).1 == patch.old.bounds.offsets.end
        };
        let Some(indexer) = patch.indexer.take().filter(|_| is_current) else { return Ok(false) };
        self.swap_in(patch, indexer)?;
        self.clear_damage(patch.hole.offsets.start..patch.next_offset)?;
        self.assert_invariants();
        Ok(true)
    }

    fn swap_in(&mut self, patch: &Patch, mut indexer: Indexer) -> Result<(), FileError> {
        let (old, base_offset) = (&patch.old.segment, patch.base_offset);
        let replaces = old.base_offset == base_offset;
        if replaces {
            old.hold_open()?;
        }
        // After a crash, missing indexes are rebuilt for whichever file has the name.
        io::remove(&Kind::OffsetIndex.path(&self.folder, base_offset))?;
        io::remove(&Kind::TimeIndex.path(&self.folder, base_offset))?;
        io::rename(patch.file.path(), &Kind::Log.path(&self.folder, base_offset))?;
        let new = Arc::new(Segment::open(
            &self.folder,
            base_offset,
            replaces && old.transactions.file().is_some(),
        )?);
        let indexed = indexer.write(&new);
        let mut view = self.shared.write();
        let at = view.older.partition_point(|segment| segment.base_offset < base_offset);
        view.older.splice(at..at + usize::from(replaces), [new.clone()]);
        patch.runs.splice(&mut view.epochs);
        view.trim_epochs();
        drop(view);
        self.epochs_changed = true;
        indexed?;
        if !replaces {
            let mut moved = old.transactions.read_file()?;
            moved.retain(|entry| (base_offset..patch.hole.offsets.end).contains(&entry.last_offset));
            new.transactions.append(&moved)?;
            old.transactions.truncate(base_offset)?;
        }
        new.sync_indexes()?;
        // This also syncs the directory.
        self.save_epochs()
    }

    /// Serves `offsets` again, after recomputing all that was derived without their records.
    fn clear_damage(&mut self, offsets: Range<Offset>) -> Result<(), FileError> {
        let (cleared, end_offset, segments) = {
            let view = self.shared.read();
            (view.damage.within(offsets.clone()), view.end_offset, view.segments_from(offsets.start))
        };
        if cleared.0.iter().any(|damage| damage.taints_producers) {
            let transactions = self.reload_producers(offsets.start, end_offset)?;
            self.shared.write().transactions = transactions;
            segments.iter().for_each(|segment| segment.transactions.invalidate());
        }
        let mut view = self.shared.write();
        let later = view.damage.within(offsets.end..end_offset);
        view.damage = view.damage.within(Offset(0)..offsets.start);
        view.damage.0.extend(later.0);
        drop(view);
        self.shared.note_damage_change();
        self.save_damage()
    }
}

fn first_hole(shared: &Shared, offsets: &Range<Offset>) -> Result<Option<(SegmentView, Hole)>, FileError> {
    for view in shared.views_from(offsets.start).take_while(|view| view.segment.base_offset < offsets.end) {
        for entry in view.segment.walk_from(view.segment.log.get()?, &view.bounds, offsets.start)? {
            match entry? {
                Entry::Hole(hole) if overlap(&hole.offsets, offsets) => {
                    return Ok(Some((view.clone(), hole)));
                }
                Entry::Batch(_, batch) if batch.header.base_offset >= offsets.end => break,
                _ => {}
            }
        }
    }
    Ok(None)
}

impl Patch {
    /// The offsets that are still needed. A hole at the end of a file is patched one segment at a time.
    pub(crate) fn wanted(&self) -> Range<Offset> {
        let from = self.next_offset.max(self.shared.read().start_offset);
        let is_full = self.position >= self.config.segment_bytes && self.is_installable();
        from..if is_full { from } else { self.hole.offsets.end }
    }

    /// Whether the patch is complete, or what it lacks remains visible as missing at the end of the file.
    pub(crate) fn is_installable(&self) -> bool {
        self.next_offset == self.hole.offsets.end
            || self.next_offset > self.hole.offsets.start && self.hole.bytes.end == self.old.bounds.size_bytes
    }

    /// Adds the batches that another replica returned for [`wanted`](Self::wanted), as far as they belong
    /// here.
    pub(crate) fn add(&mut self, batches: Bytes, committed: Offset) -> Result<(), FileError> {
        for batch in Batches::new(batches).map_while(Result::ok) {
            let (header, wanted) = (&batch.header, self.wanted());
            let skips = header.base_offset > wanted.start && !self.old.may_be_compacted;
            if wanted.is_empty() || skips || batch.verify_crc().is_err() || !self.is_ours(header, committed) {
                break;
            }
            if header.base_offset >= wanted.end {
                // The other replica has compacted the rest away.
                return self.fill(wanted.end);
            }
            if header.base_offset < self.next_offset
                || !wanted.contains(&header.last_offset())
                || !is_countable(self.base_offset, header.last_offset())
            {
                break;
            }
            self.write(&batch)?;
        }
        Ok(())
    }

    /// The base offset of the first of `batches`, if it is intact and of this log's history.
    pub(crate) fn usable_from(&self, mut batches: Bytes, committed: Offset) -> Option<Offset> {
        let batch = Batch::split_from(&mut batches).ok()?;
        (batch.verify_crc().is_ok() && self.is_ours(&batch.header, committed))
            .then_some(batch.header.base_offset)
    }

    /// The free space that the copy of the old segment takes.
    pub(crate) fn needed_bytes(&self) -> u64 {
        if self.hole.bytes.is_empty() { 0 } else { self.old.bounds.size_bytes }
    }

    /// Whether a batch is of this log's history: its leader wrote that offset or the record after the hole, or
    /// it is committed and follows committed records. After a power loss, the epochs within the hole and the
    /// high watermark may be unknown here.
    fn is_ours(&self, header: &BatchHeader, committed: Offset) -> bool {
        let view = self.shared.read();
        let epoch_at = |offset| view.epochs.epoch_at(offset);
        let (epoch, end) = (Some(header.leader_epoch), self.hole.offsets.end);
        let is_in_order = epoch >= epoch_at(self.hole.offsets.start.plus(-1))
            && (end == view.end_offset || epoch <= epoch_at(end));
        let has_same_leader = epoch_at(header.last_offset()) == epoch
            || is_in_order && end < view.end_offset && epoch_at(end) == epoch;
        let is_committed =
            header.next_offset() <= committed && self.hole.offsets.start <= view.high_watermark;
        has_same_leader || is_in_order && is_committed
    }

    /// Gives up the records before `offset`. Transactions that ended among them get a new marker.
    pub(crate) fn drop_until(&mut self, offset: Offset) -> Result<(), FileError> {
        let dropped = self.next_offset..offset.min(self.hole.offsets.end);
        let mut state = aborted::state_at(&self.shared, self.hole.offsets.start)?;
        let bounds = Bounds::new(self.base_offset, None, self.position);
        let mut walk = Walk::new(&self.file, &bounds);
        walk.jump(self.prefix_bytes(), self.hole.offsets.start);
        while let Ok((_, batch)) = walk.take_intact()? {
            state.add(&batch);
        }
        let outcomes = filler::Outcomes {
            aborted: aborted::between(&self.shared, dropped.start, dropped.end)?,
            open: &self.open_transactions,
            is_index_present: !self.hole.bytes.is_empty() || self.old.segment.is_indexed(&self.hole)?,
        };
        for (offset, marker) in outcomes.markers(&state.producers, &dropped) {
            self.fill(offset)?;
            self.write_stamped(marker)?;
        }
        self.fill(dropped.end)
    }

    /// Covers the offsets before `end` with empty batches, as compaction does, so that readers move past
    /// them.
    fn fill(&mut self, end: Offset) -> Result<(), FileError> {
        while self.next_offset < end {
            let next_epoch = self.old.bounds.epochs.starts().find(|start| *start > self.next_offset);
            let count = next_epoch.map_or(end, |start| start.min(end)).0 - self.next_offset.0;
            self.write_stamped(filler::empty(i32::try_from(count).unwrap_or(i32::MAX)))?;
        }
        Ok(())
    }

    fn write_stamped(&mut self, mut bytes: Bytes) -> Result<(), FileError> {
        let batch = Batch::split_from(&mut bytes).map_err(std::io::Error::other);
        let mut batch = batch.map_err(FileError::of("write to", self.file.path()))?;
        let epoch = self.old.bounds.epochs.epoch_at(self.wanted().start).max(self.runs.last());
        batch.stamp(self.next_offset, epoch.unwrap_or(LeaderEpoch(0)), None);
        self.write(&Batch { bytes: batch.to_stamped_bytes(), ..batch })
    }

    fn write(&mut self, batch: &Batch) -> Result<(), FileError> {
        debug_assert!(batch.header.base_offset >= self.next_offset, "a patch repeats an offset");
        debug_assert!(batch.header.next_offset() <= self.hole.offsets.end, "a patch overlaps intact records");
        self.file.write_at(&mut [IoSlice::new(&batch.bytes)], self.position)?;
        self.position += batch.bytes.len() as u64;
        self.next_offset = batch.header.next_offset();
        self.runs.add(&batch.header);
        Ok(())
    }

    fn prefix_bytes(&self) -> u64 {
        if self.base_offset == self.old.segment.base_offset { self.hole.bytes.start } else { 0 }
    }

    /// Copies the rest of the old segment around the new batches, and syncs the result.
    pub(crate) fn finish(&mut self) -> Result<(), FileError> {
        if !self.is_installable() {
            return Ok(());
        }
        let suffix = self.hole.bytes.end..self.old.bounds.size_bytes;
        let size_bytes = self.position + (suffix.end - suffix.start);
        self.copy(0..self.prefix_bytes(), 0)?;
        self.copy(suffix, self.position)?;
        self.file.sync()?;
        let bounds = Bounds::new(self.base_offset, Some(self.old.bounds.offsets.end), size_bytes);
        self.indexer = Some(Indexer::of(&self.file, &bounds, &self.config)?);
        Ok(())
    }

    fn copy(&self, from: Range<u64>, to: u64) -> Result<(), FileError> {
        let old = self.old.segment.log.get()?;
        for position in from.clone().step_by(COPY_BYTES) {
            let piece = old.read_at(position, COPY_BYTES.min((from.end - position) as usize))?;
            self.file.write_at(&mut [IoSlice::new(&piece)], to + (position - from.start))?;
        }
        Ok(())
    }
}

impl Drop for Patch {
    fn drop(&mut self) {
        // An installed patch has another name. Opening the log removes a file that stays.
        let _ = io::remove(self.file.path());
    }
}
