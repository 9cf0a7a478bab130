//! Truncates a log's divergent tail, or the whole log.

use std::path::Path;
use std::sync::Arc;

use wire::ids::Offset;

use crate::FileError;
use crate::log::epochs::Epochs;
use crate::log::io::DiskFile;
use crate::log::names::{DELETED, EPOCHS, Kind};
use crate::log::read::segment_view::first_hole;
use crate::log::segment::Segment;
use crate::log::segment::file::SegmentFile;
use crate::log::segment::listing::Listing;
use crate::log::segment::tail::{Tail, read_tail};
use crate::log::state::damage::Damage;
use crate::log::state::producers::Producers;
use crate::log::state::transactions::Transactions;
use crate::log::{Log, io};

impl Log {
    /// Truncates the log to `offset`, or to the start of the batch that contains it, and returns the new log end
    /// offset. If committed records just before `offset` are damaged, they remain listed as damaged. Only that case
    /// needs free disk space.
    ///
    /// # Errors
    /// When a file cannot be truncated. The log then takes no more writes until it is opened again.
    pub fn truncate_to(&mut self, offset: Offset, now_ms: i64) -> Result<Offset, FileError> {
        self.check_writable()?;
        let (end_offset, first_offset) = {
            let view = self.shared.read();
            (view.end_offset, view.segments().next().map(|segment| segment.base_offset))
        };
        if offset >= end_offset {
            // There are no records to remove, but the leader epoch cache may have an entry at the log end offset, if
            // this replica was leader and was replaced before it wrote anything. Drop that entry, because no other
            // replica has it.
            self.epochs_changed |= self.shared.write().epochs.truncate(end_offset);
            return Ok(end_offset);
        }
        if first_offset.is_none_or(|first_offset| offset < first_offset) {
            return self.truncate_fully_and_start_at(offset, now_ms).map(|()| offset);
        }
        self.cut_behind_damage(offset, now_ms).inspect_err(|error| self.poison_after(error))
    }

    /// Truncates the log to `offset`. If the records just before `offset` are damaged, the file is cut back further,
    /// to the last intact batch. Committed offsets removed in this way stay in the log as a damaged range. Otherwise
    /// this replica would look healthy without those records, and could stay in the ISR and be elected leader.
    fn cut_behind_damage(&mut self, offset: Offset, now_ms: i64) -> Result<Offset, FileError> {
        let (committed, start_offset, mut epochs) = {
            let view = self.shared.read();
            (offset.min(view.high_watermark), view.start_offset, view.epochs.clone())
        };
        let last = committed.plus(-1)..committed;
        let is_known = self.shared.read().damage.find(&last).is_some();
        let is_damaged = committed > start_offset
            && (is_known || first_hole(&self.shared, &last)?.is_some_and(|(_, hole)| !hole.bytes.is_empty()));

        let end_offset = self.cut(offset, now_ms)?;
        if !is_damaged || end_offset >= committed {
            return Ok(end_offset);
        }
        self.shared.report(Damage::missing(&self.dir, end_offset..committed).tainting());
        epochs.truncate(committed);
        {
            let mut view = self.shared.write();
            view.epochs = epochs;
            view.active.transactions.invalidate();
            view.active.transactions.track_from(committed);
        }
        self.epochs_changed = true;
        self.skip_to_offset(committed, now_ms)?;
        self.shared.write().high_watermark = committed;
        Ok(committed)
    }

    fn cut(&mut self, offset: Offset, now_ms: i64) -> Result<Offset, FileError> {
        let segment = self.shared.read().segment_at(offset).0;
        let (position, end_offset) = segment.intact_end_before(offset)?;
        debug_assert!(position <= segment.size_bytes(), "a truncation would extend the segment");
        debug_assert!(end_offset <= offset, "a truncation keeps records from {offset} on");

        self.note_truncation(end_offset)?;
        self.shared.write().begin_truncation();
        // Update the readers' view before the files. Delete the newest segment first, so that a crash leaves
        // no gap.
        let dropped = self.shared.write().keep_up_to(offset);
        for segment in dropped.iter().rev() {
            self.discard(segment, now_ms)?;
        }
        if !dropped.is_empty() {
            // Sync the directory, so that a crash cannot bring the deleted segments back.
            io::sync_dir(&self.dir)?;
        }

        let active = self.shared.read().active.clone();
        active.withdraw(position);
        let relative = active.relative(end_offset);
        active.offsets.truncate_where(|entry| entry.relative_offset < relative)?;
        active.times.truncate_where(|entry| entry.relative_offset < relative)?;
        active.transactions.truncate(end_offset)?;
        let file = active.log.get()?;
        file.truncate(position)?;
        // Sync the truncation, or a power loss could leave truncated batches after newly appended ones, and
        // recovery would keep them.
        file.sync()?;

        self.tail = read_tail(&active, &self.config, now_ms)?;
        let transactions = self.reload_producers(end_offset, end_offset)?;
        self.shared.write().transactions = transactions;
        self.end_deleted_transactions()?;
        self.epochs_changed |= self.shared.write().end_at(end_offset);
        self.save_local_start()?;
        self.save_damage()?;
        self.assert_invariants();
        Ok(end_offset)
    }

    /// Deletes all records and their derived state, and restarts the log at `offset`. This needs no free disk space.
    /// If `offset` lies in the range held by remote storage, the remote records before it remain part of the log.
    ///
    /// # Errors
    /// When a file cannot be renamed or truncated. The log then takes no more writes until it is opened
    /// again.
    pub fn truncate_fully_and_start_at(&mut self, offset: Offset, now_ms: i64) -> Result<(), FileError> {
        self.check_writable()?;
        let (log_start, offloaded_end) = {
            let view = self.shared.read();
            (view.log_start(), view.offloaded_end())
        };
        let keeps_remote = offloaded_end.is_some_and(|end| log_start < offset && offset <= end);

        // Never raise the start on the way down. After a crash it would stay, and a leader deletes what is below it.
        if let Some(end) = offloaded_end
            && offset > end
        {
            self.save_start_offset(end)?;
        }
        if !keeps_remote {
            // Delete the leader epoch checkpoint, which recovery can rebuild. After a crash, a stale one would
            // suggest that earlier segments were lost.
            io::remove(&self.dir.join(EPOCHS))?;
            self.epochs_changed = true;
        }

        self.drop_segments(offset, now_ms)?;
        self.producers = Producers::default();
        let mut view = self.shared.write();
        if keeps_remote {
            view.epochs.truncate(offset);
        } else {
            view.epochs = Epochs::default();
            view.remote_start = None;
        }
        view.transactions = Transactions::default();
        drop(view);
        self.epochs_changed = true;
        self.assert_invariants();
        self.save_local_start().inspect_err(|error| self.poison_after(error))
    }

    /// Drops all segments and continues at `offset`. It reuses the active segment's files, so it needs no
    /// free space, and an inode only if a backup links to the segment.
    pub(in crate::log) fn drop_segments(&mut self, offset: Offset, now_ms: i64) -> Result<(), FileError> {
        self.drop_segments_keeping(None, offset, now_ms).inspect_err(|error| self.poison_after(error))
    }

    /// Like `drop_segments`, but keeps the producer snapshot at `snapshot`, if given. After an error the caller must
    /// call `poison_after`, so that the log rejects further writes.
    pub(in crate::log) fn drop_segments_keeping(
        &mut self,
        snapshot: Option<Offset>,
        offset: Offset,
        now_ms: i64,
    ) -> Result<(), FileError> {
        self.try_sync_topic_id()?;
        let (older, active) = {
            let view = self.shared.read();
            (view.older.clone(), view.active.clone())
        };

        let old_log = Kind::Log.path(&self.dir, active.base_offset);
        let substitute = Kind::Log.path_with(&self.dir, offset, ".tmp");
        let is_linked = io::is_linked(&old_log)?;
        if is_linked {
            DiskFile::create(substitute.clone())?;
        }
        let empty = |path: &Path| if is_linked { io::rename(&substitute, path) } else { io::truncate(path) };

        self.note_truncation(offset)?;
        self.shared.write().begin_truncation();
        for segment in &older {
            self.discard(segment, now_ms)?;
        }

        active.hold_open()?;
        for other in Listing::read(&self.dir)?.snapshots.into_iter().filter(|it| Some(*it) != snapshot) {
            io::remove(&Kind::Snapshot.path(&self.dir, other))?;
        }
        io::remove(&Kind::TransactionIndex.path(&self.dir, active.base_offset))?;
        active.withdraw(0);
        // Empty the indexes first: after a crash, a non-empty orphaned index would look like a lost segment.
        if is_linked {
            for path in [active.offsets.file().path(), active.times.file().path()] {
                io::remove(&path)?;
                io::unless_full(DiskFile::create(path).map(drop))?;
            }
        } else {
            active.offsets.truncate(0)?;
            active.times.truncate(0)?;
        }

        let log = Kind::Log.path(&self.dir, offset);
        if offset > active.base_offset {
            // Rename the `.log` file before emptying it. If the broker crashes between the two steps, the file name
            // already gives the new base offset, and recovery discards the old batches because they lie below it.
            io::rename(&old_log, &log)?;
            empty(&log)?;
        } else {
            empty(&old_log)?;
            if offset < active.base_offset {
                io::rename(&old_log, &log)?;
            }
        }
        for kind in [Kind::OffsetIndex, Kind::TimeIndex] {
            let from = kind.path(&self.dir, active.base_offset);
            let to = kind.path(&self.dir, offset);
            let moved = if from == to { Ok(()) } else { io::rename(&from, &to) };
            match moved {
                // Ignore a missing index: the disk may have been too full to create it.
                Err(error) if io::is_not_found(&error) => {}
                result => result?,
            }
        }
        io::sync_dir(&self.dir)?;

        let segment = Arc::new(Segment::open(&self.dir, offset, false)?);
        // Otherwise a power loss could bring the old batches back after later appends.
        segment.log.get()?.sync()?;
        self.snapshot = None;
        self.tail = Tail::new(&self.config, now_ms);
        segment.transactions.track_from(offset);
        self.shared.write().restart(segment);
        self.save_damage()
    }

    /// Renames a segment's files and its producer snapshot for delayed deletion.
    pub(in crate::log) fn discard(&mut self, segment: &Segment, now_ms: i64) -> Result<(), FileError> {
        self.discard_segment(segment, now_ms)?;
        self.discard_file(Kind::Snapshot, segment.base_offset, now_ms)
    }

    /// Renames a segment's files for delayed deletion.
    pub(in crate::log) fn discard_segment(
        &mut self,
        segment: &Segment,
        now_ms: i64,
    ) -> Result<(), FileError> {
        segment.hold_open()?;
        // Remove what compaction has left of an earlier segment with this base offset. After a crash within the
        // renames below, it would make this one look lost.
        for kind in Kind::SEGMENT.into_iter().rev().filter(|_| self.config.compact) {
            io::remove_to_free(&kind.path_with(&self.dir, segment.base_offset, DELETED))?;
        }
        Kind::SEGMENT
            .into_iter()
            .try_for_each(|kind| self.discard_file(kind, segment.base_offset, now_ms))?;
        segment.indexes().chain([&segment.log]).for_each(SegmentFile::set_removed);
        segment.close_once_unlinked();
        Ok(())
    }

    pub(in crate::log) fn discard_file(
        &mut self,
        kind: Kind,
        offset: Offset,
        now_ms: i64,
    ) -> Result<(), FileError> {
        let deleted = kind.path_with(&self.dir, offset, DELETED);
        match io::rename(&kind.path(&self.dir, offset), &deleted) {
            Err(error) if io::is_not_found(&error) => {}
            // Delete the file at once if the rename fails for lack of space, as it can on a copy-on-write
            // filesystem.
            Err(error) if io::is_full(&error) => io::remove_to_free(&kind.path(&self.dir, offset))?,
            result => {
                result?;
                self.deleted.push((deleted, now_ms));
            }
        }
        Ok(())
    }

    /// Removes the files of segments that were deleted up to `before_ms`, and so frees their space.
    ///
    /// # Errors
    /// When a file cannot be removed; it is tried again next time.
    pub fn remove_deleted(&mut self, before_ms: i64) -> Result<(), FileError> {
        // A deletion time in the future means that the clock was set back. Treat the file as due, so that its
        // space is freed.
        let is_due = |deleted_ms: i64| deleted_ms <= before_ms || deleted_ms > crate::clock::now_ms();
        while let Some((path, _)) = self.deleted.first().filter(|(_, deleted_ms)| is_due(*deleted_ms)) {
            io::remove_to_free(path)?;
            self.deleted.remove(0);
        }
        Ok(())
    }
}
