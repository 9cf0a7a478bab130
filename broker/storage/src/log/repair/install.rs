//! Starts and installs patches, which replace damaged ranges.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use wire::ids::Offset;

use super::replay::{Doubt, Replay};
use super::{Patch, temporary_file};
use crate::FileError;
use crate::log::names::{Kind, SWAP};
use crate::log::read::segment_view::{SegmentView, first_hole};
use crate::log::read::view::Shared;
use crate::log::segment::batches::Hole;
use crate::log::segment::indexer::Indexer;
use crate::log::segment::truncate::truncate_segment;
use crate::log::segment::{Segment, swap};
use crate::log::state::epoch_rebuild::EpochRuns;
use crate::log::state::producers::Producers;
use crate::log::{FILES_PER_SEGMENT, Log, io};

impl Log {
    /// Starts a patch (a file of replacement batches) for the first unreadable range in `offsets`. If all of
    /// `offsets` is readable, removes it from the damage list instead.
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
            self.roll_to_free_space(now_ms)?;
        }
        let start_offset = self.shared.read().start_offset;
        let Some((old, hole)) = first_hole(&self.shared, &(offsets.start.max(start_offset)..offsets.end))?
        else {
            return self.clear_readable(offsets).map(|()| None);
        };
        self.new_patch(old, hole).map(Some)
    }

    /// The inodes that [`begin_patch`](Self::begin_patch) takes for `offsets`: the patch, the first list of damaged
    /// ranges, and a new segment with its producer snapshot if it must roll.
    pub(crate) fn inodes_to_begin_patch(&self, offsets: &Range<Offset>) -> u64 {
        let must_roll = offsets.end > self.shared.read().active.base_offset;
        let roll_inodes = if must_roll { FILES_PER_SEGMENT + 1 } else { 0 };
        1 + u64::from(self.saved_damage.0.is_empty()) + roll_inodes
    }

    pub(super) fn new_patch(&self, old: SegmentView, hole: Hole) -> Result<Patch, FileError> {
        let is_new_segment = hole.bytes.is_empty();
        let base_offset = if is_new_segment { hole.offsets.start } else { old.segment.base_offset };
        let behind = self.shared.read().damage.end_of_run(hole.offsets.end);
        Ok(Patch {
            gap_end: first_batch(&self.shared, behind)?.unwrap_or(behind),
            file: temporary_file(&self.dir, base_offset)?,
            shared: self.shared.clone(),
            config: self.config.clone(),
            position: if is_new_segment { 0 } else { hole.bytes.start },
            next_offset: hole.offsets.start,
            runs: EpochRuns::default(),
            records: 0,
            aborted: Vec::new(),
            has_gap: false,
            has_compacted_batch: false,
            is_source_confirmed: false,
            has_dropped: false,
            has_transactional_batch: false,
            has_copied_unreadable: false,
            repairs: true,
            indexer: None,
            replay: None,
            base_offset,
            old,
            hole,
        })
    }

    /// Installs the finished replacement batches in the log. Returns false, and does nothing, if the log has changed
    /// since the patch was started.
    pub(crate) fn install_patch(&mut self, patch: &mut Patch) -> Result<bool, FileError> {
        self.check_writable()?;
        let is_current = {
            let view = self.shared.read();
            patch.old.is_current(&view)
                && view.segment_at(patch.old.segment.base_offset).1 == patch.old.bounds.offsets.end
        };
        let Some(indexer) = patch.indexer.take().filter(|_| is_current) else { return Ok(false) };
        patch.replay_log()?;
        self.swap_in(patch, indexer)?;
        if patch.repairs {
            self.clear_damage(patch.hole.offsets.start..patch.next_offset, patch.replay.take())?;
        }
        self.assert_invariants();
        Ok(true)
    }

    fn swap_in(&mut self, patch: &Patch, mut indexer: Indexer) -> Result<(), FileError> {
        let old = &patch.old.segment;
        let base_offset = patch.base_offset;
        let replaces = old.base_offset == base_offset;
        if replaces {
            old.hold_open()?;
        }

        // Remove the indexes first, so that recovery after a crash rebuilds them from whichever `.log` file is in
        // place.
        io::remove(&Kind::OffsetIndex.path(&self.dir, base_offset))?;
        io::remove(&Kind::TimeIndex.path(&self.dir, base_offset))?;
        let mut moved = if replaces { Vec::new() } else { old.transactions.read_file()? };
        moved.retain(|entry| (base_offset..patch.hole.offsets.end).contains(&entry.last_offset));
        if patch.leaves_hole() {
            self.replace_end(patch).inspect_err(|error| self.poison_after(error))?;
        } else {
            io::rename(patch.file.path(), &Kind::Log.path(&self.dir, base_offset))?;
        }

        let new =
            Arc::new(Segment::open(&self.dir, base_offset, replaces && old.transactions.file().is_some())?);
        let indexed = indexer.write(&new);

        let mut view = self.shared.write();
        let at = view.older.partition_point(|segment| segment.base_offset < base_offset);
        view.older.splice(at..at + usize::from(replaces), [new.clone()]);
        self.shared.repair_count.fetch_add(1, Ordering::AcqRel);
        patch.runs.splice(&mut view.epochs);
        view.trim_epochs();
        drop(view);
        if replaces {
            old.close_once_unlinked();
        }
        self.epochs_changed = true;
        indexed?;

        if !replaces {
            new.transactions.append(&moved)?;
            old.transactions.truncate(base_offset)?;
        }
        new.transactions.insert_into_file(&patch.aborted)?;
        new.sync_indexes()?;
        // Saving the leader epochs also syncs the directory, which makes the file changes above durable.
        self.save_epochs()
    }

    /// Renames the patch file into place, and truncates the old segment where the damage begins. After a crash,
    /// opening the log completes both steps.
    fn replace_end(&self, patch: &Patch) -> Result<(), FileError> {
        let old = &patch.old.segment;
        io::rename(patch.file.path(), &Kind::Log.path_with(&self.dir, patch.base_offset, SWAP))?;
        io::sync_dir(&self.dir)?;
        old.withdraw(patch.hole.bytes.start);
        truncate_segment(old, patch.hole.bytes.start, patch.base_offset)?;
        old.set_latest_time(old.read_latest_time()?);
        swap::complete(&self.dir, patch.base_offset)
    }

    /// Removes `offsets` from the damage list, although no patch has just replaced them. A repair may have been
    /// interrupted after its patch was swapped in, so the derived state is checked.
    fn clear_readable(&mut self, offsets: &Range<Offset>) -> Result<(), FileError> {
        let is_tainted = self.shared.read().damage.taints(offsets);
        let doubt = if is_tainted { Doubt::Everything } else { Doubt::Transactions };
        let mut replay = Replay::begin(&self.shared, &self.dir, offsets.start, doubt)?;
        replay.cover(offsets.end);
        replay.advance(|_| {})?;
        self.clear_damage(offsets.clone(), Some(replay))
    }

    /// Marks `offsets` as readable again, after replacing the state that was derived while they were damaged.
    fn clear_damage(&mut self, offsets: Range<Offset>, replay: Option<Replay>) -> Result<(), FileError> {
        let (end_offset, segments) = {
            let view = self.shared.read();
            (view.end_offset, view.segments_from(offsets.start))
        };
        if let Some(replay) = replay {
            self.install_replay(replay).inspect_err(|error| self.poison_after(error))?;
        }

        // Clear the cached aborted transactions that the damage left incomplete, so that the next reader rescans
        // those segments. Include the segment before `offsets`: the damage may have been at its end, with the
        // repaired records now in a segment of their own.
        let before = self.shared.read().segment_at(offsets.start.plus(-1)).0;
        for segment in segments.iter().chain([&before]) {
            // Also clear the cached aborted transactions of a later segment that has no producer snapshot. They were
            // derived by replaying the log from an earlier snapshot, at a time when the damaged records could not be
            // read.
            if !segment.transactions.aborts().is_complete
                || segment.base_offset > offsets.start
                    && Producers::load(&self.dir, segment.base_offset)?.is_none()
            {
                segment.transactions.invalidate();
            }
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

/// The base offset of the first batch from `from` on, or `None` if a damaged range comes first.
fn first_batch(shared: &Shared, from: Offset) -> Result<Option<Offset>, FileError> {
    for view in shared.views_from(from) {
        let found = view.visit(shared, from, |verified| {
            Ok::<_, FileError>(ControlFlow::Break(verified.ok().map(|(_, batch)| batch.header.base_offset)))
        })?;
        if let Some(found) = found {
            return Ok(found);
        }
    }
    Ok(None)
}
