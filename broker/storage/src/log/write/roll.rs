//! Decides when to roll the active segment, and rolls it.

use std::sync::Arc;

use wire::batch::BatchHeader;
use wire::ids::Offset;

use crate::FileError;
use crate::log::io::{self, account};
use crate::log::segment::Segment;
use crate::log::segment::tail::Tail;
use crate::log::state::producers::SMALL_SNAPSHOT_BYTES;
use crate::log::{Log, ReadError};

impl Log {
    /// Whether the log must roll before appending batches that total `size_bytes`. `last` is the header of the final
    /// batch.
    pub(in crate::log) fn must_roll(
        &self,
        size_bytes: u64,
        last: &BatchHeader,
        now_ms: i64,
    ) -> Result<bool, FileError> {
        let active = self.shared.read().active.clone();
        let present_bytes = active.size_bytes();
        if present_bytes == 0 {
            return Ok(false);
        }
        let age_max_ms = self.config.segment_ms_max() - self.tail.jitter_ms;
        let index_bytes = active.offsets.size_bytes()?.max(active.times.size_bytes()?);
        let is_old = self.tail.age_ms(now_ms, last.max_timestamp_ms) > age_max_ms;
        // In a saturated directory, a transaction marker would otherwise cost each old segment a roll.
        Ok(present_bytes + size_bytes > self.config.segment_bytes
            || (is_old && !account::is_saturated())
            || index_bytes + 12 > self.config.segment_index_bytes)
    }

    /// Closes the active segment, unless it is empty, and starts a new one at the log end offset.
    ///
    /// # Errors
    /// When a file cannot be made; the log continues in the old segment.
    pub fn roll(&mut self, now_ms: i64) -> Result<(), FileError> {
        self.check_writable()?;
        let end_offset = self.shared.read().end_offset;
        self.roll_at(end_offset, now_ms)
    }

    /// Goes on in a new segment, because a file of the active one ends in a page that cannot be read, and so cannot
    /// grow. Any records on that page are listed as damaged.
    pub(in crate::log) fn leave_unreadable_end(
        &mut self,
        error: &FileError,
        now_ms: i64,
    ) -> Result<(), FileError> {
        tracing::warn!(%error, "rolling a segment that cannot be appended to");
        self.roll(now_ms)?;
        let end_offset = self.reader().end_offset();
        match self.reader().read(end_offset.plus(-1), 1, end_offset) {
            Err(ReadError::File(error)) => Err(error),
            _ => Ok(()),
        }
    }

    /// As [`roll`](Self::roll), but omits a large producer snapshot, which could take more space than the caller
    /// will free. Recovery can use an earlier snapshot.
    pub(in crate::log) fn roll_to_free_space(&mut self, now_ms: i64) -> Result<(), FileError> {
        self.check_writable()?;
        let end_offset = self.shared.read().end_offset;
        self.begin_segment(end_offset, self.producers.snapshot_bytes() <= SMALL_SNAPSHOT_BYTES, now_ms)
    }

    /// Like [`roll`](Self::roll), but starts the new segment at `base_offset`, which may leave an offset gap after
    /// the current log end.
    pub(in crate::log) fn roll_at(&mut self, base_offset: Offset, now_ms: i64) -> Result<(), FileError> {
        self.begin_segment(base_offset, true, now_ms)
    }

    fn begin_segment(
        &mut self,
        base_offset: Offset,
        has_snapshot: bool,
        now_ms: i64,
    ) -> Result<(), FileError> {
        let (active, end_offset) = {
            let view = self.shared.read();
            (view.active.clone(), view.end_offset)
        };
        debug_assert!(base_offset >= end_offset, "a new segment overlaps the active one");
        if active.size_bytes() == 0 && active.base_offset == base_offset {
            return Ok(());
        }

        if end_offset <= self.checkpointed {
            self.flush()?;
        }
        self.finish_indexes()?;
        if has_snapshot {
            self.save_producers(base_offset)?;
        }
        if self.config.preallocate {
            // Release the space that the previous segment reserved but did not use.
            active.log.get()?.truncate(active.size_bytes())?;
        }

        self.note_roll(base_offset)?;
        let segment = Arc::new(Segment::create(&self.dir, base_offset, &self.config)?);
        let mut view = self.shared.write();
        view.push(segment);
        view.end_offset = base_offset;
        drop(view);
        self.tail = Tail::new(&self.config, now_ms);
        self.assert_invariants();
        Ok(())
    }

    /// Frees the space that the active segment has allocated in advance.
    pub(crate) fn release_preallocation(&self) -> Result<(), FileError> {
        let path = self.shared.read().active.log.path();
        io::release_preallocation(&path)
    }

    /// Appends the segment's largest timestamp to the time index, for retention and lookups, and writes the
    /// buffered entries of both indexes.
    pub(in crate::log) fn finish_indexes(&mut self) -> Result<(), FileError> {
        let active = self.shared.read().active.clone();
        let mut tail = self.tail;
        let entries = active.times.len()?;
        let last = tail.time_entry();
        let finish = || {
            active.transactions.write_deferred()?;
            active.times.append(last.as_slice())?;
            active.times.write_pending()?;
            active.offsets.write_pending()
        };
        if let Err(error) = finish() {
            if let Err(worse) = active.times.truncate(entries) {
                self.poison_after(&worse);
            }
            return Err(error);
        }
        self.tail = tail;
        Ok(())
    }

    /// Advances the log end offset to `end_offset`, so that the offsets of records lost from the end of the log are
    /// not reused.
    pub(in crate::log) fn skip_to_offset(
        &mut self,
        end_offset: Offset,
        now_ms: i64,
    ) -> Result<(), FileError> {
        if self.shared.read().end_offset < end_offset {
            self.try_sync_topic_id()?;
            self.shared.write().end_offset = end_offset;
            self.save_damage()?;
            self.roll(now_ms)?;
        }
        Ok(())
    }
}
