//! Writes the marker files that let recovery distinguish lost records from intentional offset gaps and truncations.

use std::ops::Range;

use wire::ids::Offset;

use crate::FileError;
use crate::log::Log;
use crate::log::io::{self, DiskFile};
use crate::log::names::{HOLES, ROLLED, TRUNCATED};
use crate::log::state::damage::Damage;

impl Log {
    /// Persists the list of damaged ranges if it has changed. If the disk is full, the write is left to a later call.
    pub(in crate::log) fn save_damage(&mut self) -> Result<(), FileError> {
        // The file leaves out deleted ranges, so this is the last chance to act on them.
        self.end_deleted_transactions()?;
        let damage = self.shared.read().current_damage();
        if damage != self.saved_damage {
            match damage.save(&self.dir) {
                Ok(()) => self.saved_damage = damage,
                result => io::unless_full(result)?,
            }
        }
        Ok(())
    }

    /// Persists the list of damaged ranges if it includes unsynced records lost in a power loss. Unlike
    /// `save_damage`, this fails on a full disk: once the recovery point passes such a range, recovery needs the list
    /// to tell it from corruption of flushed data.
    pub(in crate::log) fn save_unsynced_damage(&mut self) -> Result<(), FileError> {
        let damage = self.shared.read().current_damage();
        if damage != self.saved_damage && damage.0.iter().any(Damage::was_unsynced) {
            damage.save(&self.dir)?;
            self.saved_damage = damage;
        }
        Ok(())
    }

    /// Makes this log, which is new or an old copy, cover the `offsets` of a log of the partition whose files were
    /// lost. Those that it lacks are marked as damaged.
    pub(crate) fn declare_lost(&mut self, offsets: Range<Offset>, now_ms: i64) -> Result<(), FileError> {
        if self.shared.read().end_offset == Offset(0) {
            self.truncate_fully_and_start_at(offsets.start, now_ms)?;
        }
        self.lose_until(offsets.end, now_ms)
    }

    /// Marks the offsets from the log end offset to `end` as damaged, because a lost directory had them.
    pub(crate) fn lose_until(&mut self, end: Offset, now_ms: i64) -> Result<(), FileError> {
        let offsets = self.shared.read().end_offset..end;
        if offsets.is_empty() {
            return Ok(());
        }
        let reason = "the partition's directory is missing".to_owned();
        self.shared.report(Damage { reason, ..Damage::missing(&self.dir, offsets.clone()).tainting() });
        self.skip_to_offset(offsets.end, now_ms)?;
        self.reader().set_high_watermark(offsets.end);
        self.flush().map(drop)
    }

    /// Records that offset gaps between segments before `offset` are intentional, so that they are not reported as
    /// data loss even if `cleanup.policy` changes later.
    pub(in crate::log) fn allow_gaps_until(&self, offset: Offset) -> Result<(), FileError> {
        if offset > self.shared.read().gaps_until {
            io::unless_full(self.save_gaps_until(offset))?;
            self.shared.write().gaps_until = offset;
        }
        Ok(())
    }

    pub(in crate::log) fn save_gaps_until(&self, offset: Offset) -> Result<(), FileError> {
        io::replace(&self.dir.join(HOLES), offset.to_string().as_bytes())
    }

    /// Records that this broker is about to roll a segment at `base_offset`, by renaming the empty
    /// `plimsoll.rolled.N` file. Recovery uses N to tell this broker's segments from those written by Apache Kafka,
    /// which may have harmless offset gaps between them. Storing N in the name needs no disk block, and only the
    /// first call needs an inode.
    pub(in crate::log) fn note_roll(&mut self, base_offset: Offset) -> Result<(), FileError> {
        let path = |offset: Offset| self.dir.join(format!("{ROLLED}{offset}"));
        match self.rolled.map(|old| io::rename(&path(old), &path(base_offset))) {
            Some(Err(error)) if !io::is_not_found(&error) => return Err(error),
            Some(Ok(())) => {}
            _ => drop(DiskFile::create(path(base_offset))?),
        }
        self.rolled = Some(base_offset);
        Ok(())
    }

    /// Writes a marker file if the log is being truncated below its checkpointed recovery point. Without the file,
    /// recovery would find the log shorter than the checkpoint says, and report the truncated records as lost.
    pub(in crate::log) fn note_truncation(&mut self, offset: Offset) -> Result<(), FileError> {
        if offset >= self.checkpointed {
            return Ok(());
        }
        let offset = offset.min(self.recovery_point());
        self.is_truncation_noted = true;
        io::unless_full(io::replace(&self.dir.join(TRUNCATED), offset.to_string().as_bytes()))
    }

    /// Removes the marker file written by `note_truncation`. This waits until the log has been flushed up to the
    /// checkpointed recovery point again, when recovery can no longer mistake the truncation for data loss.
    pub(in crate::log) fn forget_truncation(&mut self) -> Result<(), FileError> {
        if self.is_truncation_noted && self.recovery_point() >= self.checkpointed {
            io::remove(&self.dir.join(TRUNCATED))?;
            self.is_truncation_noted = false;
        }
        Ok(())
    }
}
