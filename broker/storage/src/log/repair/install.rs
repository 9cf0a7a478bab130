//! Starts and installs patches, which replace damaged ranges, and recomputes the state that was derived without
//! the damaged records.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use wire::ids::Offset;

use super::{Patch, temporary_file};
use crate::FileError;
use crate::log::names::{Kind, SWAP};
use crate::log::read::aborted;
use crate::log::read::segment_view::{SegmentView, first_hole};
use crate::log::read::view::Shared;
use crate::log::segment::batches::Hole;
use crate::log::segment::indexer::Indexer;
use crate::log::segment::listing::Listing;
use crate::log::segment::truncate::truncate_segment;
use crate::log::segment::{Segment, swap};
use crate::log::state::epoch_rebuild::EpochRuns;
use crate::log::state::producers::{Producers, SMALL_SNAPSHOT_BYTES};
use crate::log::{Log, io};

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
            return self.clear_damage(offsets.clone(), false).map(|()| None);
        };
        self.new_patch(old, hole).map(Some)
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
            repairs: true,
            indexer: None,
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
        let epochs = self.shared.read().epochs.clone();
        self.swap_in(patch, indexer)?;
        if patch.repairs {
            // Rebuild the producer state if the replacement batches may affect a transaction, or if they changed the
            // leader epochs. Changed epochs mean that the damaged records were uncommitted, and have been replaced
            // with a later leader's different records.
            let changes_producers = patch.may_change_transactions() || self.shared.read().epochs != epochs;
            self.clear_damage(patch.hole.offsets.start..patch.next_offset, changes_producers)?;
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

    /// Marks `offsets` as readable again, after recomputing the state that was derived while they were damaged.
    fn clear_damage(&mut self, offsets: Range<Offset>, changes_producers: bool) -> Result<(), FileError> {
        let (cleared, end_offset, segments) = {
            let view = self.shared.read();
            (view.damage.within(offsets.clone()), view.end_offset, view.segments_from(offsets.start))
        };

        let is_reloaded = changes_producers || cleared.0.iter().any(|damage| damage.taints_producers);
        if is_reloaded {
            let snapshots = Listing::read(&self.dir)?.snapshots;
            let transactions = self.reload_producers(offsets.start, end_offset)?;
            self.shared.write().transactions = transactions;
            for segment in &segments {
                segment.transactions.invalidate();
                // Rewrite the segment's producer snapshot if it had one before the repair, or if the snapshot is
                // small. Segments that were split off on a full disk omit large snapshots to save space, so do not
                // add them here.
                if snapshots.contains(&segment.base_offset)
                    || self.producers.snapshot_bytes() <= SMALL_SNAPSHOT_BYTES
                {
                    self.ensure_snapshot(segment.base_offset)?;
                }
            }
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

        if is_reloaded {
            self.rebuild_transaction_indexes(offsets.start)?;
        }
        self.save_damage()
    }

    /// Rebuilds the `.txnindex` files from `from` on. They must be correct, because they are the only record of an
    /// abort if its marker is damaged later.
    fn rebuild_transaction_indexes(&self, from: Offset) -> Result<(), FileError> {
        for view in self.shared.views_from(from).filter(|view| view.segment.transactions.file().is_some()) {
            if self.shared.read().damage.find(&(from..view.bounds.offsets.end)).is_some() {
                break;
            }
            if aborted::recorded(&self.shared, &view)?.is_complete {
                io::unless_full(view.segment.transactions.rebuild_file().map(drop))?;
            }
        }
        Ok(())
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
