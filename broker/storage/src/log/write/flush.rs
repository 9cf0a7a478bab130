//! Syncs the log to disk, and closes it.

use std::sync::Arc;

use wire::ids::Offset;

use crate::FileError;
use crate::log::Log;
use crate::log::io::{self, DiskFile, account};
use crate::log::names::{self, Kind};
use crate::log::segment::Segment;

/// What a closed log has on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Closed {
    /// Its records. Opening it derives the rest.
    Synced,
    /// Also its indexes, leader epochs and producer snapshot.
    Complete,
}

impl Log {
    /// Whether `flush.messages` or `flush.ms` requires a flush.
    #[must_use]
    pub fn is_flush_due(&self, now_ms: i64) -> bool {
        let unsynced = self.unsynced_records();
        // Treat a negative elapsed time as overdue, so that setting the clock back does not postpone the flush.
        let is_late = !(0..self.config.flush_ms).contains(&now_ms.saturating_sub(self.unsynced_ms));
        unsynced >= self.config.flush_messages || self.has_timed_flush() && is_late
    }

    /// Whether `flush.ms` is set and there are unsynced records, so that a flush will become due even without further
    /// appends.
    pub(crate) fn has_timed_flush(&self) -> bool {
        self.config.flush_ms < i64::MAX && self.unsynced_records() > 0
    }

    fn unsynced_records(&self) -> i64 {
        let view = self.shared.read();
        view.end_offset.0 - view.recovery_point.0
    }

    /// Syncs the log, and returns the new recovery point.
    ///
    /// # Errors
    /// When a sync fails. It is not tried again: the log takes no more writes.
    pub fn flush(&mut self) -> Result<Offset, FileError> {
        self.check_writable()?;
        let (segments, recovery_point, end_offset) = {
            let view = self.shared.read();
            // Include a segment that ends exactly at the recovery point: its indexes were written later, when it
            // was rolled.
            (view.segments_from(view.recovery_point.plus(-1)), view.recovery_point, view.end_offset)
        };
        if end_offset > recovery_point {
            // Save the leader epochs first, because recovery rebuilds only those after the recovery point.
            self.update_epochs()?;
            self.save_unsynced_damage()?;
            self.sync_topic_id().inspect_err(|error| self.poison_after(error))?;
            self.is_new = false;
            self.sync(&segments, recovery_point).inspect_err(|error| self.poison_after(error))?;
            self.shared.write().recovery_point = end_offset;
            self.checkpointed = self.checkpointed.max(end_offset);
        }
        self.forget_truncation()?;
        self.save_damage()?;
        self.write_deferred_indexes()?;
        Ok(end_offset)
    }

    /// Writes the indexes of closed segments that stayed in memory while the directory was saturated.
    fn write_deferred_indexes(&mut self) -> Result<(), FileError> {
        if account::is_saturated() {
            self.has_deferred_indexes = true;
        } else if self.has_deferred_indexes {
            let older = self.shared.read().older.clone();
            for segment in older.iter().filter(|segment| segment.has_unwritten_indexes()) {
                segment.offsets.write_pending()?;
                segment.times.write_pending()?;
                segment.sync_indexes()?;
            }
            self.has_deferred_indexes = false;
        }
        Ok(())
    }

    fn sync(&self, segments: &[Arc<Segment>], recovery_point: Offset) -> Result<(), FileError> {
        let Some((active, older)) = segments.split_last() else { return Ok(()) };
        older.iter().try_for_each(|segment| segment.sync())?;
        segments.iter().skip(1).try_for_each(|segment| self.sync_snapshot(segment.base_offset))?;
        // The active segment's indexes need no sync, because recovery rebuilds them.
        active.log.get()?.sync()?;
        if active.base_offset >= recovery_point { io::sync_dir(&self.dir) } else { Ok(()) }
    }

    /// Syncs a producer snapshot. A roll defers this to the next flush, so that appends do not wait for it.
    pub(in crate::log) fn sync_snapshot(&self, offset: Offset) -> Result<(), FileError> {
        match DiskFile::open(Kind::Snapshot.path(&self.dir, offset)).and_then(|file| file.sync()) {
            Err(error) if io::is_not_found(&error) => Ok(()),
            result => result,
        }
    }

    /// Flushes the log, and writes the indexes and producer snapshot that let the next [`open`](Self::open) skip
    /// recovery. The shutdown is clean only if this succeeds.
    ///
    /// # Errors
    /// When something cannot be written; the log is still consistent, and is recovered when it is opened.
    pub fn close(mut self) -> Result<Offset, FileError> {
        self.finish()?;
        Ok(self.shared.read().end_offset)
    }

    /// Does the work of [`close`](Self::close), and can be repeated after an error. A saturated directory gets only
    /// what cannot be derived from the records.
    pub(crate) fn finish(&mut self) -> Result<Closed, FileError> {
        let end_offset = self.flush()?;
        self.save_local_start()?;
        if self.is_new {
            return Ok(Closed::Complete);
        }
        self.update_epochs()?;
        if account::is_saturated() {
            if self.producers.len() > 0 && self.reader().size_bytes() == 0 {
                // No record is left to derive the producers from.
                io::unless_full(account::optional(|| self.save_producers(end_offset)))?;
                self.sync_snapshot(end_offset)?;
            }
            return Ok(Closed::Synced);
        }
        let active = self.shared.read().active.clone();
        let is_indexed = !active.has_unwritten_indexes()
            && self.tail.latest.is_none_or(|latest| latest.timestamp_ms <= self.tail.indexed_timestamp_ms);
        // With complete indexes and a producer snapshot at the end, nothing has changed since the last clean shutdown.
        if self.snapshot != Some(end_offset) || !is_indexed {
            self.finish_indexes()?;
            active.sync_indexes()?;
            self.save_producers(end_offset)?;
            self.sync_snapshot(end_offset)?;
            io::sync_dir(&self.dir)?;
        }
        Ok(Closed::Complete)
    }

    /// Whether `leader-epoch-checkpoint` is yet to be created.
    pub(in crate::log) fn lacks_epochs_file(&self) -> bool {
        self.epochs_changed && !self.dir.join(names::EPOCHS).exists()
    }

    /// Like [`save_epochs`](Self::save_epochs), but a saturated directory only replaces an outdated file. Opening the
    /// log rebuilds a missing one from the batches.
    fn update_epochs(&mut self) -> Result<(), FileError> {
        if account::is_saturated() && self.lacks_epochs_file() { Ok(()) } else { self.save_epochs() }
    }

    /// Writes `leader-epoch-checkpoint` if the leader epochs have changed.
    pub(in crate::log) fn save_epochs(&mut self) -> Result<(), FileError> {
        if self.epochs_changed {
            let epochs = self.shared.read().epochs.clone();
            epochs.save(&self.dir)?;
            self.epochs_changed = false;
        }
        Ok(())
    }

    /// Like [`save_epochs`](Self::save_epochs), but if the disk is full, overwrites the outdated checkpoint file, or
    /// else deletes it. Opening the log rebuilds a missing checkpoint from the batches that compaction has left.
    pub(in crate::log) fn save_or_remove_epochs(&mut self) -> Result<(), FileError> {
        let is_optional = account::is_saturated() && self.lacks_epochs_file();
        let saved = if is_optional { account::optional(|| self.save_epochs()) } else { self.save_epochs() };
        if let Err(error) = saved {
            io::unless_full(Err(error))?;
            let epochs = self.shared.read().epochs.clone();
            if epochs.overwrite(&self.dir)? {
                self.epochs_changed = false;
            } else {
                io::remove(&self.dir.join(names::EPOCHS))?;
            }
        }
        Ok(())
    }
}
