//! Logs whose oldest records are only in remote storage.
//!
//! A tiered log has two start offsets. The log start offset is stored as for any log: in its checkpoint file, and as
//! the start of the first leader epoch. The local log start offset is stored in the name of a file, so writing
//! it needs no free block. If that file is lost, the offloaded segments are treated as damaged rather than as
//! deleted.

use std::path::Path;

use wire::ids::{LeaderEpoch, Offset};

use super::epochs::Epochs;
use super::io::DiskFile;
use super::names::{Kind, REPLACEMENT, parse_local_start};
use super::read::LogReader;
use super::read::history::History;
use super::state::damage::Damage;
use super::state::producers::Producers;
use super::state::replay::State;
use super::write::start_offset::write_local_start;
use super::{Log, io};
use crate::FileError;

/// Whether the log in `directory` has records that are only in remote storage.
pub(crate) fn has_remote_records(directory: &Path) -> Result<bool, FileError> {
    Ok(io::list(directory)?.iter().any(|name| parse_local_start(name).is_some()))
}

impl LogReader {
    /// The local log start offset, if the producer snapshot at that offset may be missing.
    pub(crate) fn offset_without_snapshot(&self) -> Option<Offset> {
        let view = self.0.read();
        view.offloaded_end().filter(|_| view.lacks_start_snapshot)
    }
}

impl Log {
    /// Advances the log start offset to the first local record, which removes the remote-only records from the log.
    pub(crate) fn forget_remote_records(&mut self) -> Result<(), FileError> {
        let local_start = self.shared.read().start_offset;
        self.save_start_offset(local_start).map(drop)
    }

    /// Makes the records that are only in remote storage a damaged range of the local log.
    pub(crate) fn lose_remote_records(&mut self, now_ms: i64) -> Result<(), FileError> {
        self.check_writable()?;
        let History { start, local_start, .. } = self.reader().history();
        if start >= local_start {
            return Ok(());
        }
        self.flush()?;
        self.save_epochs()?;
        let first = self.shared.read().segments().next().map_or(local_start, |segment| segment.base_offset);
        let mut lose = || -> Result<(), FileError> {
            // Recovery ignores these two files while the local start offset is saved, so a crash changes nothing.
            if start < first {
                DiskFile::create(Kind::Log.path(&self.dir, start))?;
                let mut damage = self.shared.read().current_damage();
                let reason = "tiering was disabled after they were offloaded".to_owned();
                damage.add(Damage { reason, ..Damage::missing(&self.dir, start..first) });
                damage.save(&self.dir)?;
            }
            write_local_start(&self.dir, None)?;
            Ok(self.load_again(now_ms)?)
        };
        let lost = lose();
        lost.inspect_err(|error| self.poison_after(error))
    }

    pub(crate) fn is_replacement(&self) -> Result<bool, FileError> {
        Ok(io::list(&self.dir)?.iter().any(|name| name == REPLACEMENT))
    }

    pub(crate) fn set_replacement(&self, is_replacement: bool) -> Result<(), FileError> {
        let path = self.dir.join(REPLACEMENT);
        if !is_replacement {
            return io::remove(&path);
        }
        DiskFile::create(path)?;
        io::sync_dir(&self.dir)
    }

    /// Drops the local records before `offset`, which are in remote storage. Does nothing unless the record just
    /// before `offset` has leader epoch `epoch`. The next [`reclaim`](Self::reclaim) deletes the segments.
    pub(crate) fn offload(&mut self, offset: Offset, epoch: LeaderEpoch) -> Result<(), FileError> {
        self.check_writable()?;
        let history = self.reader().history();
        if offset <= history.local_start || !history.ends_with(offset, epoch) {
            return Ok(());
        }
        // Save the leader epochs first, because they cannot be rebuilt once the local records are gone.
        io::unless_full(self.save_epochs())?;
        self.save_or_remove_epochs()?;
        // Make sure that the first remaining segment has a producer snapshot. Once the earlier records are only in
        // remote storage, the producer state can no longer be rebuilt by replaying them.
        let first_kept = self.shared.read().segment_at(offset).0.base_offset;
        self.ensure_snapshot(first_kept)?;
        io::unless_full(self.flush().map(drop))?;

        // If the offloaded range includes damaged records, the local producer snapshot was computed without them, and
        // no repair will correct it now. Remove it; remote storage has the correct snapshot.
        if self.shared.read().damage.taints(&(history.local_start..offset)) {
            io::remove(&Kind::Snapshot.path(&self.dir, offset))?;
            self.has_forgotten_producers = true;
        }
        let lacks_snapshot = self.has_forgotten_producers || Producers::load(&self.dir, offset)?.is_none();
        self.move_local_start(offset)?;
        self.shared.write().lacks_start_snapshot = lacks_snapshot;
        Ok(())
    }

    /// Replaces the producer snapshot at `offset`, the local log start offset, with the copy from remote storage. The
    /// snapshot is needed to rebuild producer state when the first local records are repaired.
    pub(crate) fn restore_snapshot(
        &mut self,
        offset: Offset,
        producers: &Producers,
    ) -> Result<(), FileError> {
        self.check_writable()?;
        if self.shared.read().offloaded_end() != Some(offset) {
            return Ok(());
        }
        producers.save(&self.dir, offset)?;
        self.sync_local_start()?;

        // If the producer state is missing the effects of offloaded records, rebuild it by replaying the local log
        // from the restored snapshot. Postpone that while the log is damaged, because the replay would miss the
        // unreadable records.
        if self.has_forgotten_producers && self.reader().damage().is_empty() {
            let end = self.shared.read().end_offset;
            let transactions = self.reload_producers(offset, end)?;
            self.shared.write().transactions = transactions;
            self.has_forgotten_producers = false;
        }
        self.shared.write().lacks_start_snapshot = self.has_forgotten_producers;
        Ok(())
    }

    /// Resets the log to its log start offset if all its records are in remote storage and its producer snapshot is
    /// lost. This makes the follower download the producer state from remote storage again.
    pub(crate) fn restart_without_snapshot(&mut self, now_ms: i64) -> Result<(), FileError> {
        let History { start, local_start, end, .. } = self.reader().history();
        if start < local_start && local_start == end && Producers::load(&self.dir, end)?.is_none() {
            self.truncate_fully_and_start_at(start, now_ms)?;
        }
        Ok(())
    }

    /// Discards all local records and restarts the log at the end offset of `history`, which describes the records in
    /// remote storage.
    pub(crate) fn continue_after(
        &mut self,
        history: &History,
        producers: &Producers,
        now_ms: i64,
    ) -> Result<(), FileError> {
        // Delete the newest records first. If the oldest went first, recovery after a crash would mistake that for
        // an advanced log start offset.
        let local_start = self.shared.read().start_offset;
        self.truncate_to(local_start, now_ms)?;
        // First make this an empty log at the first offset in remote storage. That state is safe if the broker
        // crashes before the local log start offset is saved below: the follower then fetches from an offloaded
        // offset again, and repeats this restart.
        if self.shared.read().offloaded_end().is_none() {
            self.truncate_fully_and_start_at(history.start, now_ms)?;
        }

        // Fail if the producer snapshot cannot be written, because it cannot be rebuilt from local records.
        producers.save(&self.dir, history.end)?;

        let mut restore = || {
            self.sync_snapshot(history.end)?;
            {
                let mut view = self.shared.write();
                // The leader's start is the lower one if an unclean election has undone a trim.
                let start = view.log_start().min(history.start);
                view.epochs = Epochs::from_starts(&history.epochs);
                view.epochs.advance_start(start);
            }
            self.epochs_changed = true;
            self.save_or_remove_epochs()?;
            self.may_have_local_start = true;
            write_local_start(&self.dir, Some(history.end))?;
            self.shared.write().remote_start = Some(history.start);
            self.drop_segments_keeping(Some(history.end), history.end, now_ms)?;
            self.snapshot = Some(history.end);
            self.shared.write().set_remote_start(history.start);
            // The first epoch stores the log start offset, which may rise only now that the old records are gone.
            self.epochs_changed |= self.shared.write().trim_epochs();
            self.save_or_remove_epochs()?;
            self.producers = producers.clone();
            self.shared.write().transactions = State::of(producers.clone(), history.end).transactions;
            io::sync_dir(&self.dir)
        };

        let restored = restore();
        restored.inspect_err(|error| self.poison_after(error))
    }

    /// Restores leader epochs after the epoch checkpoint was lost, by prepending those of `earlier` that precede
    /// this log's first epoch.
    pub(crate) fn prepend_epochs(&mut self, earlier: &[(LeaderEpoch, Offset)]) -> Result<(), FileError> {
        {
            let mut view = self.shared.write();
            let end_offset = view.end_offset;
            view.epochs.prepend(earlier, end_offset);
            view.trim_epochs();
        }
        self.epochs_changed = true;
        io::unless_full(self.save_epochs())
    }

    /// Takes over the leader epochs and the remote offset range of `source`, of which this log is a complete copy.
    pub(crate) fn inherit_history(&mut self, source: &History) -> Result<(), FileError> {
        // Use the source's epochs rather than those of the copied batches: compaction may have removed an epoch's
        // first records, and followers need its true start offset to detect divergence.
        self.shared.write().epochs = Epochs::from_starts(&source.epochs);
        self.epochs_changed = true;

        if source.start >= source.local_start {
            self.shared.write().start_at(source.start);
            return self.save_start_offset(source.start).map(drop);
        }
        {
            let mut view = self.shared.write();
            view.start_at(source.local_start);
            view.set_remote_start(source.start);
        }
        self.save_epochs()?;
        self.save_local_start()
    }
}
